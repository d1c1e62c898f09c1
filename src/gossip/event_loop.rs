//! The task that owns the [`Core`]: it receives datagrams, delivers timers and carries out requests.
//!
//! Each iteration handles received datagrams first, then due timers, then requests from a bounded
//! queue. Exchanges over TCP run in tasks of their own and reach the core only through the
//! [`Handle`].

use std::{net::SocketAddr, time::Duration};

use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;

use super::{
    core::{Actions, Core},
    echo,
    handle::{Handle, Request},
    keyring::{Keyring, SEAL},
    push_pull,
    swim::{DATAGRAM_MAX, REGION_PREFIX},
    tcp,
};
use tumen_env::{Datagram, Env, Listener, TaskSet};
use tumen_model::{MemberStatus, Members};

/// The maximum number of queued requests; further senders wait.
const QUEUE_MAX: usize = 256;

/// The maximum number of datagrams that are received before due timers are handled.
const BURST_MAX: usize = 64;

/// The time between the announcement of a leave and the leave itself.
const LEAVE_NOTICE: Duration = Duration::from_millis(300);
/// The leave is gossiped this many times more, with these pauses.
const LEAVE_REPEATS: usize = 4;
const LEAVE_PAUSE: Duration = Duration::from_millis(200);

/// Sends the result of a request. The caller may have stopped waiting.
fn respond<T>(to: oneshot::Sender<T>, value: T) {
    drop(to.send(value));
}

pub(super) struct EventLoop {
    env: Env,
    core: Core,
    socket: Box<dyn Datagram>,
    requests: mpsc::Receiver<Request>,
    handle: Handle,
    members: watch::Sender<Members>,
    udp_blocked: watch::Sender<bool>,
    /// The tasks of the exchanges over TCP.
    exchanges: TaskSet,
    stop: CancellationToken,
}

pub(super) struct Parts {
    pub(super) env: Env,
    pub(super) core: Core,
    pub(super) keys: Keyring,
    pub(super) socket: Box<dyn Datagram>,
    pub(super) listener: Box<dyn Listener>,
    pub(super) members: watch::Sender<Members>,
    pub(super) udp_blocked: watch::Sender<bool>,
    pub(super) stop: CancellationToken,
}

impl EventLoop {
    /// Creates the loop, which does not run yet, and its handle. Starts to accept TCP connections.
    pub(super) fn new(parts: Parts) -> (Self, Handle) {
        let (sender, requests) = mpsc::channel(QUEUE_MAX);
        let handle = Handle {
            requests: sender,
            keys: parts.keys,
            metrics: parts.env.metrics.clone(),
        };
        let exchanges = TaskSet::new(parts.stop.child_token()).on(&parts.env.network_runtime);
        let server = tcp::Server::new(parts.env.clone(), handle.clone(), exchanges.clone());
        exchanges.spawn("gossip exchanges", server.run(parts.listener));
        let event_loop = Self {
            env: parts.env,
            core: parts.core,
            socket: parts.socket,
            requests,
            handle: handle.clone(),
            members: parts.members,
            udp_blocked: parts.udp_blocked,
            exchanges,
            stop: parts.stop,
        };
        (event_loop, handle)
    }

    /// Runs until cancelled or until the agent has left; returns when all exchanges have ended.
    pub(super) async fn run(mut self, first: Actions) {
        self.perform(first).await;
        let mut buffer = vec![0; DATAGRAM_MAX + REGION_PREFIX + SEAL + 1];
        let mut burst = 0;
        loop {
            let due = self.core.next_due();
            let late = due <= self.env.clock.now();
            tokio::select! {
                biased;
                () = self.stop.cancelled() => break,
                received = self.socket.recv_from(&mut buffer), if burst < BURST_MAX || !late => {
                    burst += 1;
                    match received {
                        Ok((length, from)) => self.datagram(&buffer[..length], from).await,
                        Err(error) => self.receive_failed(&error).await,
                    }
                }
                () = self.env.clock.sleep_until(due) => {
                    burst = 0;
                    self.tick().await;
                }
                Some(request) = self.requests.recv() => {
                    if self.handle_request(request).await {
                        break;
                    }
                }
            }
        }
        self.exchanges.shutdown().await;
    }

    async fn datagram(&mut self, bytes: &[u8], from: SocketAddr) {
        self.count("in", bytes.len());
        let actions = match echo::reply(bytes) {
            Some(reply) => Actions {
                datagrams: vec![(from, reply.to_vec())],
                ..Actions::default()
            },
            None => self.core.datagram(bytes, from, false, self.env.clock.now()),
        };
        self.perform(actions).await;
    }

    async fn tick(&mut self) {
        let actions = self.core.tick(self.env.clock.now());
        self.perform(actions).await;
        let score = self.core.health_score();
        self.env
            .metrics
            .gauge("tumen.gossip.health", &[], score.into());
        let blocked = self.core.udp_blocked();
        self.udp_blocked
            .send_if_modified(|known| std::mem::replace(known, blocked) != blocked);
    }

    fn count(&self, direction: &str, bytes: usize) {
        let metrics = &self.env.metrics;
        metrics.incr("tumen.gossip.datagrams", &[("direction", direction)]);
        push_pull::count_bytes(metrics, "udp", direction, bytes);
    }

    /// A socket may report that an earlier datagram was not delivered, so an error does not end the
    /// loop.
    async fn receive_failed(&self, error: &std::io::Error) {
        tracing::debug!(target: "gossip", %error, "could not receive a datagram");
        self.env.metrics.incr("tumen.gossip.receive_error", &[]);
        self.env.clock.sleep(Duration::from_millis(10)).await;
    }

    async fn perform(&mut self, actions: Actions) {
        for (to, bytes) in actions.datagrams {
            self.count("out", bytes.len());
            if let Err(error) = self.socket.send_to(&bytes, to).await {
                tracing::debug!(target: "gossip", %to, %error, "could not send a datagram");
                self.env.metrics.incr("tumen.gossip.send_error", &[]);
            }
        }
        for addr in actions.exchanges {
            let (env, handle) = (self.env.clone(), self.handle.clone());
            self.spawn(format!("gossip exchange with {addr}"), async move {
                // The result is counted and logged there.
                drop(tcp::push_pull(&env, &handle, addr, false).await);
            });
        }
        for (addr, datagram) in actions.tcp_probes {
            let (env, handle) = (self.env.clone(), self.handle.clone());
            self.spawn(format!("gossip probe of {addr}"), async move {
                tcp::probe(&env, &handle, addr, datagram).await;
            });
        }
        if let Some(members) = actions.members {
            self.publish_metrics(&members);
            self.members.send_replace(members);
        }
    }

    /// Spawns a task that ends with the loop at the latest.
    fn spawn(&self, name: String, work: impl Future<Output = ()> + Send + 'static) {
        let token = self.exchanges.token().clone();
        self.exchanges.spawn(name, async move {
            tokio::select! {
                biased;
                () = token.cancelled() => {}
                () = work => {}
            }
        });
    }

    fn publish_metrics(&self, members: &Members) {
        for status in MemberStatus::ALL {
            let count = members.values().filter(|m| m.status == status).count();
            let labels = [("status", status.as_str())];
            self.env
                .metrics
                .gauge("tumen.gossip.members", &labels, count as f64);
        }
    }

    /// Carries out a request; returns `true` after a leave.
    async fn handle_request(&mut self, request: Request) -> bool {
        let now = self.env.clock.now();
        match request {
            Request::Info(reply) => respond(reply, (self.core.info(), self.core.digest)),
            Request::CheckJoin(remote, reply) => respond(reply, self.core.check_join(&remote)),
            Request::Summary(reply) => respond(reply, self.core.summary()),
            Request::Compare(remote, reply) => respond(reply, self.core.compare(&remote)),
            Request::Records(ids, reply) => respond(reply, self.core.records_of(&ids)),
            Request::Merge(remote, reply) => {
                let actions = self.core.merge(remote, now);
                self.perform(actions).await;
                respond(reply, ());
            }
            Request::TcpDatagram(from, datagram, reply) => {
                let (replies, actions) = self.core.tcp_datagram(&datagram, from, now);
                self.perform(actions).await;
                respond(reply, replies);
            }
            Request::PortRefused(addr, reply) => {
                self.core.port_refused(addr);
                respond(reply, ());
            }
            Request::Update(change, reply) => match self.core.update(change, now) {
                Ok(actions) => {
                    self.perform(actions).await;
                    respond(reply, Ok(()));
                }
                Err(error) => respond(reply, Err(error)),
            },
            Request::ForceLeave(name, prune, reply) => {
                let (found, actions) = self.core.force_leave(&name, prune, now);
                self.perform(actions).await;
                respond(reply, found);
            }
            Request::Leave(reply) => {
                self.leave().await;
                respond(reply, ());
                return true;
            }
        }
        false
    }

    /// Announces the leave, leaves, and repeats it, since datagrams may be lost.
    async fn leave(&mut self) {
        match self.core.announce_leave(self.env.clock.now()) {
            Ok(actions) => self.perform(actions).await,
            Err(error) => tracing::warn!(target: "gossip", %error, "could not announce the leave"),
        }
        self.env.clock.sleep(LEAVE_NOTICE).await;
        let actions = self.core.leave(self.env.clock.now());
        self.perform(actions).await;
        for _ in 0..LEAVE_REPEATS {
            self.env.clock.sleep(LEAVE_PAUSE).await;
            let actions = self.core.gossip(self.env.clock.now());
            self.perform(actions).await;
        }
    }
}
