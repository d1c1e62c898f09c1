//! Forwards datagrams. Each client has a session with one instance, until both are silent.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use super::{Entrance, Ingress};
use crate::connector::resolve;
use crate::gate::{Shares, TOO_MANY};
use crate::routes::udp::UdpRoute;
use crate::routes::{Entry, Routes};
use tumen_env::{Datagram, Ends};
use tumen_model::traffic;

/// How many datagrams of one client may wait to be sent, and how many bytes of all. Others are lost.
const WAITING_MAX: usize = 256;
const WAITING_BYTES: usize = 16 << 20;
/// How long to wait after a datagram could not be received.
const RECEIVE_RETRY: Duration = Duration::from_millis(10);

/// A datagram, which counts for [`WAITING_BYTES`].
type Waiting = (Vec<u8>, OwnedSemaphorePermit);

struct UdpPort {
    entry: Entry,
    socket: Box<dyn Datagram>,
    idle_max: Duration,
    /// By the client, and the address that it has asked.
    sessions: Mutex<BTreeMap<(SocketAddr, IpAddr), mpsc::Sender<Waiting>>>,
}

/// Its entry in [`UdpPort::sessions`] lasts as long as it does.
struct Session {
    port: Arc<UdpPort>,
    ends: Ends,
    inbox: mpsc::Receiver<Waiting>,
}

impl Session {
    /// Takes no more datagrams, unless some wait.
    fn close_if_empty(&mut self) -> bool {
        let _sessions = self.port.sessions.lock();
        let is_empty = self.inbox.is_empty();
        if is_empty {
            self.inbox.close();
        }
        is_empty
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.inbox.close();
        let (key, mut sessions) = (key(self.ends), self.port.sessions.lock());
        // The client may have its next session already.
        if sessions.get(&key).is_some_and(mpsc::Sender::is_closed) {
            sessions.remove(&key);
        }
    }
}

fn key(ends: Ends) -> (SocketAddr, IpAddr) {
    (ends.peer, ends.local.ip())
}

impl Ingress {
    pub(super) async fn receive(self: Arc<Self>, config: Entrance, socket: Box<dyn Datagram>) {
        let shares = Shares::new(&self.env, self.limits_at(&config));
        let room = Arc::new(Semaphore::new(WAITING_BYTES));
        let port = Arc::new(UdpPort {
            entry: config.entry(),
            socket,
            idle_max: config.udp_timeout,
            sessions: Mutex::default(),
        });
        loop {
            let (bytes, ends) = match port.socket.receive().await {
                Ok(received) => received,
                Err(error) => {
                    tracing::debug!(target: "ingress", %error, "could not receive a datagram");
                    self.env.clock.sleep(RECEIVE_RETRY).await;
                    continue;
                }
            };
            let length = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
            let Ok(permit) = room.clone().try_acquire_many_owned(length) else {
                continue;
            };
            let first = match port.sessions.lock().get(&key(ends)) {
                None => (bytes, permit),
                Some(session) => match session.try_send((bytes, permit)) {
                    Err(mpsc::error::TrySendError::Closed(first)) => first,
                    Ok(()) | Err(mpsc::error::TrySendError::Full(_)) => continue,
                },
            };
            self.start_session(&port, &shares, ends, first);
        }
    }

    fn start_session(
        self: &Arc<Self>,
        port: &Arc<UdpPort>,
        shares: &Shares,
        ends: Ends,
        first: Waiting,
    ) {
        let Some(route) = self.routes.borrow().find_udp(&port.entry).cloned() else {
            return;
        };
        if port.sessions.lock().len() >= self.limits.all as usize {
            return self.env.metrics.incr(TOO_MANY, &[]);
        }
        let Some(share) = shares.take(ends.peer.ip()) else {
            return;
        };
        let (sender, inbox) = mpsc::channel(WAITING_MAX);
        drop(sender.try_send(first));
        port.sessions.lock().insert(key(ends), sender);
        let (ingress, port) = (self.clone(), port.clone());
        let session = Session { port, ends, inbox };
        self.tasks.spawn_cancellable("ingress session", async move {
            let _share = share;
            if let Err(error) = ingress.relay(&route, session).await {
                tracing::debug!(target: "ingress", client = %ends.peer, %error, "UDP session failed");
            }
        });
    }

    async fn relay(&self, route: &UdpRoute, mut session: Session) -> io::Result<()> {
        let (clock, port) = (&self.env.clock, session.port.clone());
        let mut routes = self.routes.subscribe();
        // They may have changed since the route was found.
        routes.mark_changed();
        let opened = self.open_to_instance(route).await;
        let result = opened.as_ref().map_or(traffic::FAILED, |_| "connected");
        self.count_connection(&route.backend, &route.name, result);
        let (address, instance, socket) = opened?;
        let has_instance = |routes: &Routes| {
            let route = routes.find_udp(&port.entry);
            route.is_some_and(|route| route.backend.targets.iter().any(|t| t.address == address))
        };
        let mut active = clock.now();
        let mut idle = clock.sleep_until(active + port.idle_max);
        loop {
            tokio::select! {
                biased;
                Ok(()) = routes.changed() => {
                    if !has_instance(&routes.borrow_and_update()) {
                        return Ok(());
                    }
                    continue;
                }
                () = &mut idle => {
                    if clock.now() >= active + port.idle_max {
                        if session.close_if_empty() {
                            return Ok(());
                        }
                        active = clock.now();
                    }
                    idle = clock.sleep_until(active + port.idle_max);
                    continue;
                }
                received = socket.receive() => {
                    let (bytes, from) = received?;
                    if from.peer != instance {
                        continue;
                    }
                    // A datagram that cannot be sent is lost, as anywhere on its way.
                    drop(port.socket.reply(&bytes, session.ends).await);
                }
                Some((bytes, _permit)) = session.inbox.recv() => {
                    drop(socket.send_to(&bytes, instance).await);
                }
            }
            active = clock.now();
        }
    }

    /// The next instance as it is registered, its address, and a socket to reach it.
    async fn open_to_instance(
        &self,
        route: &UdpRoute,
    ) -> io::Result<(String, SocketAddr, Box<dyn Datagram>)> {
        let order = self
            .balancer
            .order(&route.backend.targets, None, self.env.clock.now());
        // The mesh carries no datagrams.
        let target = order.into_iter().find(|target| target.mesh.is_none());
        let address = target.map(|target| target.address.clone());
        let address = address.ok_or_else(|| io::Error::other("there is no instance"))?;
        let instance = resolve(&self.env, &address).await?;
        let own: IpAddr = match instance.ip() {
            IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
        let socket = self.env.net.bind_udp(SocketAddr::new(own, 0)).await?;
        Ok((address, instance, socket))
    }
}
