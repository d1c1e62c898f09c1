//! A simulated network with latency, packet loss and network partitions.
//!
//! All machines share one address space. The seed determines the latency between two machines. Over
//! a cut link datagrams are lost, streams stall until it is healed, and connecting times out. When
//! a program is killed, its ports refuse connections and its streams are reset; a machine without
//! power does not respond at all.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::SocketAddr,
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::{FutureExt, future::BoxFuture};
use parking_lot::{Mutex, MutexGuard};
use tokio::{sync::mpsc, time::sleep};

use super::datagram::{Inbox, SimSocket};
use super::pipe::{Pipe, SimStream};

use crate::net::watch::{Modelled, Watch};
use crate::real::RealClock;
use crate::{Conn, Datagram, Entropy, Listener, Net, sim::SimEntropy};

/// The maximum number of connections that wait to be accepted; further ones are refused, and watched
/// ones wait.
const BACKLOG: usize = 128;

/// The range of one-way latencies between two machines, in microseconds.
const LATENCY_US: std::ops::Range<u64> = 100..900;

pub(super) type Machine = Arc<str>;

/// The network of all machines. Clones share it.
#[derive(Clone)]
pub struct SimNetwork {
    state: Arc<Mutex<State>>,
    entropy: Arc<SimEntropy>,
    seed: u64,
}

#[derive(Default)]
struct State {
    listeners: BTreeMap<SocketAddr, (Machine, mpsc::Sender<(Conn, SocketAddr)>)>,
    sockets: BTreeMap<SocketAddr, (Machine, Weak<Inbox>)>,
    /// Cut links, as (from, to).
    cut: BTreeSet<(Machine, Machine)>,
    /// Machines without power.
    off: BTreeSet<Machine>,
    /// Machines that receive no datagrams from others.
    udp_blocked: BTreeSet<Machine>,
    /// Added to the latency of every link: a fixed delay, and a random one of up to `jitter`.
    delay: Duration,
    jitter: Duration,
    pipes: Vec<(Machine, Machine, Weak<Mutex<Pipe>>)>,
    loss_percent: u64,
    duplicate_percent: u64,
    next_port: u16,
}

impl SimNetwork {
    pub fn new(seed: u64) -> Self {
        let state = State {
            next_port: 40_000,
            ..State::default()
        };
        let entropy = Arc::new(SimEntropy::named(seed, "network"));
        Self {
            state: Arc::new(Mutex::new(state)),
            entropy,
            seed,
        }
    }

    /// Cuts the link between two machines in both directions.
    pub fn cut(&self, a: &str, b: &str) {
        self.cut_one_way(a, b);
        self.cut_one_way(b, a);
    }

    /// Cuts the link from one machine to another in this direction only.
    pub fn cut_one_way(&self, from: &str, to: &str) {
        self.lock().cut.insert((from.into(), to.into()));
    }

    /// Heals the link between two machines; stalled streams resume.
    pub fn heal(&self, a: &str, b: &str) {
        let mut state = self.lock();
        state.cut.remove(&(a.into(), b.into()));
        state.cut.remove(&(b.into(), a.into()));
        state.wake_all();
    }

    /// Removes all faults of the network; machines without power stay off.
    pub fn heal_all(&self) {
        let mut state = self.lock();
        state.cut.clear();
        state.udp_blocked.clear();
        state.loss_percent = 0;
        state.duplicate_percent = 0;
        (state.delay, state.jitter) = (Duration::ZERO, Duration::ZERO);
        state.wake_all();
    }

    /// Sets the share of datagrams that are lost.
    pub fn lose(&self, percent: u64) {
        self.lock().loss_percent = percent.min(100);
    }

    /// Sets the share of datagrams that are delivered twice.
    pub fn duplicate(&self, percent: u64) {
        self.lock().duplicate_percent = percent.min(100);
    }

    /// Drops all datagrams from others to the machine, as a firewall may; streams still work.
    pub fn block_udp(&self, machine: &str) {
        self.lock().udp_blocked.insert(machine.into());
    }

    /// Adds a delay between all machines, and a random one of up to `jitter`, which reorders
    /// datagrams.
    pub fn slow(&self, delay: Duration, jitter: Duration) {
        let mut state = self.lock();
        (state.delay, state.jitter) = (delay, jitter);
    }

    /// Switches a machine off: it does not even refuse connections.
    pub fn power_off(&self, machine: &str) {
        self.lock().off.insert(machine.into());
    }

    /// Switches a machine on again; the streams that it had are reset.
    pub fn power_on(&self, machine: &str) {
        self.lock().off.remove(machine);
        self.crash(machine);
    }

    /// Kills the programs of a machine: its ports refuse connections, its streams are reset.
    pub fn crash(&self, machine: &str) {
        let mut state = self.lock();
        state.listeners.retain(|_, (owner, _)| **owner != *machine);
        state.sockets.retain(|_, (owner, _)| **owner != *machine);
        for (from, to, pipe) in &state.pipes {
            if (**from == *machine || **to == *machine)
                && let Some(pipe) = pipe.upgrade()
            {
                pipe.lock().reset();
            }
        }
        state.pipes.retain(|(_, _, pipe)| pipe.strong_count() > 0);
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Whether the link is cut in this direction, or one of the machines is off.
    pub(super) fn is_cut(&self, from: &str, to: &str) -> bool {
        self.lock().is_cut(from, to)
    }

    /// The current additional delay between two machines.
    pub(super) fn delay(&self, from: &str, to: &str) -> Duration {
        let (delay, jitter) = {
            let state = self.lock();
            (state.delay, state.jitter)
        };
        if from == to {
            return Duration::ZERO;
        }
        delay + self.entropy.jitter(jitter)
    }

    /// Sends a datagram, which may be lost or duplicated.
    pub(super) fn send(&self, from: (&str, SocketAddr), to: SocketAddr, bytes: &[u8]) {
        let found = self.lock().sockets.get(&to).cloned();
        let Some((owner, inbox)) = found else {
            return;
        };
        let Some(inbox) = inbox.upgrade() else {
            return;
        };
        let copies = if *owner == *from.0 {
            1
        } else {
            self.copies(from.0, &owner)
        };
        for _ in 0..copies {
            let delay = self.latency(from.0, &owner) + self.delay(from.0, &owner);
            inbox.put(delay, from.1, bytes);
        }
    }

    /// How many copies of a datagram arrive.
    fn copies(&self, from: &str, to: &str) -> usize {
        let chance = self.entropy.range(0..100);
        let state = self.lock();
        if chance < state.loss_percent || state.udp_blocked.contains(to) || state.is_cut(from, to) {
            return 0;
        }
        // The same random number decides both: the lowest values are lost, the highest duplicated.
        1 + usize::from(chance >= 100 - state.duplicate_percent)
    }

    /// The latency between two machines, which depends only on the seed and their names.
    fn latency(&self, a: &str, b: &str) -> Duration {
        if a == b {
            return Duration::from_micros(20);
        }
        let (a, b) = (a.min(b), a.max(b));
        let link = SimEntropy::named(self.seed, &format!("link {a} {b}"));
        Duration::from_micros(link.range(LATENCY_US))
    }

    fn pair(&self, client: &Machine, server: &Machine) -> (SimStream, SimStream) {
        let latency = self.latency(client, server);
        let mut state = self.lock();
        state.pipes.retain(|(_, _, pipe)| pipe.strong_count() > 0);
        let mut make = |from: &Machine, to: &Machine| {
            let pipe = Pipe::new(latency);
            state
                .pipes
                .push((from.clone(), to.clone(), Arc::downgrade(&pipe)));
            pipe
        };
        let (up, down) = (make(client, server), make(server, client));
        let (here, there) = (client.clone(), server.clone());
        let near = SimStream::new(self.clone(), [here, there], down.clone(), up.clone());
        let (here, there) = (server.clone(), client.clone());
        (near, SimStream::new(self.clone(), [here, there], up, down))
    }
}

impl State {
    fn is_cut(&self, from: &str, to: &str) -> bool {
        let off = from != to && (self.off.contains(from) || self.off.contains(to));
        off || self.cut.contains(&(from.into(), to.into()))
    }

    fn wake_all(&self) {
        for (_, _, pipe) in &self.pipes {
            if let Some(pipe) = pipe.upgrade() {
                pipe.lock().wake();
            }
        }
    }

    /// Replaces port 0 by a free port.
    fn assign_port(&mut self, mut addr: SocketAddr) -> SocketAddr {
        while addr.port() == 0 {
            addr.set_port(self.next_port);
            self.next_port = self.next_port.checked_add(1).unwrap_or(40_000);
            if self.listeners.contains_key(&addr) || self.sockets.contains_key(&addr) {
                addr.set_port(0);
            }
        }
        addr
    }
}

/// The network as one machine sees it.
pub struct SimNet {
    network: SimNetwork,
    machine: Machine,
}

impl SimNet {
    pub fn new(network: SimNetwork, machine: &str) -> Self {
        Self {
            network,
            machine: machine.into(),
        }
    }

    /// Repeats a handshake that is dropped, by a cut link or a full backlog. Returns who answers it.
    async fn until_admitted(&self, addr: SocketAddr) -> Machine {
        let (network, here) = (&self.network, &self.machine);
        loop {
            let Some((owner, backlog)) = network.lock().listeners.get(&addr).cloned() else {
                return here.clone();
            };
            let is_full = backlog.capacity() == 0 && !backlog.is_closed();
            if !(is_full || network.is_cut(here, &owner) || network.is_cut(&owner, here)) {
                return owner;
            }
            sleep(Duration::from_secs(1)).await;
        }
    }

    async fn dial(&self, addr: SocketAddr, limit: Duration) -> io::Result<Conn> {
        let target = self.network.lock().listeners.get(&addr).cloned();
        let owner = target
            .as_ref()
            .map_or(&self.machine, |(owner, _)| owner)
            .clone();
        let here = &self.machine;
        if self.network.is_cut(here, &owner) || self.network.is_cut(&owner, here) {
            sleep(limit).await;
            return Err(io::ErrorKind::TimedOut.into());
        }
        let latency = self.network.latency(&self.machine, &owner);
        sleep((latency + self.network.delay(&self.machine, &owner)) * 2).await;
        let Some((_, backlog)) = target else {
            return Err(io::ErrorKind::ConnectionRefused.into());
        };
        let (ours, theirs) = self.network.pair(&self.machine, &owner);
        let from = self
            .network
            .lock()
            .assign_port(SocketAddr::new(addr.ip(), 0));
        match backlog.try_send((Box::new(theirs), from)) {
            Ok(()) => Ok(Box::new(ours)),
            Err(_) => Err(io::ErrorKind::ConnectionRefused.into()),
        }
    }
}

impl Net for SimNet {
    fn listen(&self, addr: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        let mut state = self.network.lock();
        let addr = state.assign_port(addr);
        let taken = state
            .listeners
            .get(&addr)
            .is_some_and(|(_, sender)| !sender.is_closed());
        if taken {
            return std::future::ready(Err(io::ErrorKind::AddrInUse.into())).boxed();
        }
        let (sender, inbox) = mpsc::channel(BACKLOG);
        state.listeners.insert(addr, (self.machine.clone(), sender));
        let listener = SimListener {
            addr,
            inbox: tokio::sync::Mutex::new(inbox),
        };
        std::future::ready(Ok(Box::new(listener) as Box<dyn Listener>)).boxed()
    }

    fn connect(&self, addr: SocketAddr, limit: Duration) -> BoxFuture<'_, io::Result<Conn>> {
        self.dial(addr, limit).boxed()
    }

    fn connect_watched(
        &self,
        addr: SocketAddr,
        limit: Duration,
        watch: Watch,
    ) -> BoxFuture<'_, io::Result<Conn>> {
        async move {
            let dialled = tokio::time::timeout(limit, self.until_admitted(addr)).await;
            let owner = dialled.map_err(|_| io::ErrorKind::TimedOut)?;
            let conn = self.dial(addr, limit).await?;
            let (network, here) = (self.network.clone(), self.machine.clone());
            let is_cut = move || network.is_cut(&here, &owner) || network.is_cut(&owner, &here);
            Ok(Box::new(Modelled::new(conn, Arc::new(RealClock), watch, is_cut)) as Conn)
        }
        .boxed()
    }

    fn bind_udp(&self, addr: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Datagram>>> {
        let mut state = self.network.lock();
        let addr = state.assign_port(addr);
        let bound = state.sockets.get(&addr);
        if bound.is_some_and(|(_, inbox)| inbox.strong_count() > 0) {
            return std::future::ready(Err(io::ErrorKind::AddrInUse.into())).boxed();
        }
        let inbox = Arc::new(Inbox::default());
        let known = (self.machine.clone(), Arc::downgrade(&inbox));
        state.sockets.insert(addr, known);
        let socket = SimSocket {
            network: self.network.clone(),
            machine: self.machine.clone(),
            addr,
            inbox,
        };
        std::future::ready(Ok(Box::new(socket) as Box<dyn Datagram>)).boxed()
    }

    fn resolve<'a>(&'a self, target: &'a str) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        let local = target.replace("localhost", "127.0.0.1");
        let found = local.parse().map(|addr| vec![addr]);
        let found = found.map_err(|_| io::Error::new(io::ErrorKind::NotFound, "no such host"));
        std::future::ready(found).boxed()
    }
}

struct SimListener {
    addr: SocketAddr,
    inbox: tokio::sync::Mutex<mpsc::Receiver<(Conn, SocketAddr)>>,
}

impl Listener for SimListener {
    fn accept(&self) -> BoxFuture<'_, io::Result<(Conn, SocketAddr)>> {
        async move {
            let next = self.inbox.lock().await.recv().await;
            next.ok_or_else(|| io::ErrorKind::ConnectionAborted.into())
        }
        .boxed()
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.addr)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::time::Instant;

    use super::*;
    use crate::sim::SimWorld;

    const SERVER: &str = "10.0.0.1:4647";
    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn a_stream_has_latency() {
        let world = SimWorld::new(1);
        let (a, b) = (world.env("a"), world.env("b"));
        let listener = a.net.listen(SERVER.parse().unwrap()).await.unwrap();
        let mut ours = b
            .net
            .connect(SERVER.parse().unwrap(), SECOND)
            .await
            .unwrap();
        let (mut theirs, _) = listener.accept().await.unwrap();

        let start = Instant::now();
        ours.write_all(b"ping").await.unwrap();
        let mut got = [0; 4];
        theirs.read_exact(&mut got).await.unwrap();
        assert_eq!(&got, b"ping");
        assert!(start.elapsed() >= Duration::from_micros(LATENCY_US.start));

        theirs.write_all(b"pong").await.unwrap();
        drop(theirs);
        let mut rest = Vec::new();
        ours.read_to_end(&mut rest).await.unwrap();
        assert_eq!(rest, b"pong");
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_over_a_cut_link_resumes_when_healed() {
        let world = SimWorld::new(1);
        let (a, b) = (world.env("a"), world.env("b"));
        let listener = a.net.listen(SERVER.parse().unwrap()).await.unwrap();
        let mut ours = b
            .net
            .connect(SERVER.parse().unwrap(), SECOND)
            .await
            .unwrap();
        let (mut theirs, _) = listener.accept().await.unwrap();
        world.network().cut("b", "a");
        ours.write_all(b"x").await.unwrap();
        let mut got = [0; 1];
        tokio::time::timeout(SECOND, theirs.read_exact(&mut got))
            .await
            .unwrap_err();
        let late = b.net.connect(SERVER.parse().unwrap(), SECOND).await;
        assert_eq!(late.err().unwrap().kind(), io::ErrorKind::TimedOut);
        world.network().heal("a", "b");
        theirs.read_exact(&mut got).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_crash_resets_streams_and_refuses_new_ones() {
        let world = SimWorld::new(1);
        let (a, b) = (world.env("a"), world.env("b"));
        let listener = a.net.listen(SERVER.parse().unwrap()).await.unwrap();
        let mut ours = b
            .net
            .connect(SERVER.parse().unwrap(), SECOND)
            .await
            .unwrap();
        let _theirs = listener.accept().await.unwrap();
        world.network().crash("a");
        let error = ours.read_u8().await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionReset);
        let late = b.net.connect(SERVER.parse().unwrap(), SECOND).await;
        assert_eq!(late.err().unwrap().kind(), io::ErrorKind::ConnectionRefused);
    }

    #[tokio::test(start_paused = true)]
    async fn a_machine_without_power_does_not_respond_and_loses_its_streams() {
        let world = SimWorld::new(1);
        let (a, b) = (world.env("a"), world.env("b"));
        let at: SocketAddr = SERVER.parse().unwrap();
        let listener = a.net.listen(at).await.unwrap();
        let mut ours = b.net.connect(at, SECOND).await.unwrap();
        let theirs = listener.accept().await.unwrap();
        world.network().power_off("a");
        drop((theirs, listener));
        let mut got = [0; 1];
        tokio::time::timeout(SECOND, ours.read_exact(&mut got))
            .await
            .unwrap_err();
        let late = b.net.connect(at, SECOND).await;
        assert_eq!(late.err().unwrap().kind(), io::ErrorKind::TimedOut);
        world.network().power_on("a");
        let error = ours.read_u8().await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionReset);
        let _again = a.net.listen(at).await.unwrap();
        b.net.connect(at, SECOND).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_network_delays_streams_and_datagrams() {
        let world = SimWorld::new(1);
        let (a, b) = (world.env("a"), world.env("b"));
        let at: SocketAddr = SERVER.parse().unwrap();
        let listener = a.net.listen(at).await.unwrap();
        let inbox = a.net.bind_udp(at).await.unwrap();
        let mut ours = b.net.connect(at, SECOND).await.unwrap();
        let (mut theirs, _) = listener.accept().await.unwrap();
        world.network().slow(SECOND, Duration::ZERO);
        let start = Instant::now();
        ours.write_all(b"x").await.unwrap();
        theirs.read_u8().await.unwrap();
        assert!(start.elapsed() >= SECOND);
        let start = Instant::now();
        let out = b.net.bind_udp("10.0.0.2:0".parse().unwrap()).await.unwrap();
        out.send_to(b"y", at).await.unwrap();
        inbox.recv_from(&mut [0; 1]).await.unwrap();
        assert!(start.elapsed() >= SECOND);
    }

    #[tokio::test(start_paused = true)]
    async fn datagrams_arrive_or_are_lost() {
        let world = SimWorld::new(1);
        let (a, b) = (world.env("a"), world.env("b"));
        let at: SocketAddr = SERVER.parse().unwrap();
        let inbox = a.net.bind_udp(at).await.unwrap();
        let out = b.net.bind_udp("10.0.0.2:0".parse().unwrap()).await.unwrap();
        world.network().lose(100);
        out.send_to(b"lost", at).await.unwrap();
        world.network().heal_all();
        out.send_to(b"kept", at).await.unwrap();
        let mut buffer = [0; 16];
        let (length, from) = inbox.recv_from(&mut buffer).await.unwrap();
        assert_eq!(
            (&buffer[..length], from),
            (&b"kept"[..], out.local_addr().unwrap())
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_link_can_be_cut_in_one_direction() {
        let world = SimWorld::new(1);
        let (a, b) = (world.env("a"), world.env("b"));
        let at: SocketAddr = SERVER.parse().unwrap();
        let listener = a.net.listen(at).await.unwrap();
        let mut ours = b.net.connect(at, SECOND).await.unwrap();
        let (mut theirs, _) = listener.accept().await.unwrap();
        world.network().cut_one_way("a", "b");
        ours.write_all(b"x").await.unwrap();
        assert_eq!(theirs.read_u8().await.unwrap(), b'x');
        theirs.write_all(b"y").await.unwrap();
        let stalled = tokio::time::timeout(SECOND, ours.read_u8()).await;
        stalled.unwrap_err();
        world.network().heal_all();
        assert_eq!(ours.read_u8().await.unwrap(), b'y');
    }

    #[tokio::test(start_paused = true)]
    async fn datagrams_are_reordered_and_duplicated() {
        let world = SimWorld::new(1);
        let (a, b) = (world.env("a"), world.env("b"));
        let at: SocketAddr = SERVER.parse().unwrap();
        let inbox = a.net.bind_udp(at).await.unwrap();
        let out = b.net.bind_udp("10.0.0.2:0".parse().unwrap()).await.unwrap();
        world.network().slow(Duration::ZERO, SECOND);
        world.network().duplicate(100);
        for n in 0..20 {
            out.send_to(&[n], at).await.unwrap();
        }
        let mut got = Vec::new();
        for _ in 0..40 {
            let mut buffer = [0; 1];
            inbox.recv_from(&mut buffer).await.unwrap();
            got.push(buffer[0]);
        }
        assert!(!got.is_sorted(), "{got:?}");
        got.sort_unstable();
        assert_eq!(got, (0..40).map(|n| n / 2).collect::<Vec<_>>());
    }

    #[tokio::test(start_paused = true)]
    async fn an_address_is_bound_once() {
        let net = SimWorld::new(1).env("a").net;
        let first = net.listen(SERVER.parse().unwrap()).await.unwrap();
        let second = net.listen(SERVER.parse().unwrap()).await;
        assert_eq!(second.err().unwrap().kind(), io::ErrorKind::AddrInUse);
        drop(first);
        net.listen(SERVER.parse().unwrap()).await.unwrap();
    }
}
