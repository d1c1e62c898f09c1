//! Network faults: delayed and refused connections, lost and delayed datagrams.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::FaultContext;
use super::stream::FaultStream;
use crate::net::watch::{Modelled, Watch};
use crate::{Conn, Datagram, Listener, Net, timeout_at};

/// The maximum number of delayed datagrams; further ones are lost.
const DELAYED_MAX: usize = 4096;

pub(super) struct FaultNet {
    inner: Arc<dyn Net>,
    context: FaultContext,
}

impl FaultNet {
    pub(super) fn new(inner: Arc<dyn Net>, context: FaultContext) -> Self {
        Self { inner, context }
    }

    /// Returns what the handshake leaves of `limit`.
    async fn handshake_within(&self, addr: SocketAddr, limit: Duration) -> io::Result<Duration> {
        let clock = &*self.context.clock;
        let deadline = clock.now() + limit;
        let arrived = timeout_at(clock, deadline, self.handshake(addr)).await;
        arrived.map_err(|_| io::ErrorKind::TimedOut)?;
        Ok(deadline.saturating_duration_since(clock.now()))
    }

    /// Waits for the duration of a TCP handshake with `addr`.
    async fn handshake(&self, addr: SocketAddr) {
        let FaultContext {
            injector,
            clock,
            entropy,
        } = &self.context;
        let peer = addr.ip();
        injector.wait_for(|faults| !faults.is_cut(peer)).await;
        let (to, from) = injector.read(|faults| (faults.to(peer), faults.from(peer)));
        let late = to.stream_delay(&**entropy) + from.stream_delay(&**entropy);
        if !late.is_zero() {
            clock.sleep(late).await;
        }
    }
}

impl Net for FaultNet {
    fn listen(&self, addr: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        async move {
            let inner = self.inner.listen(addr).await?;
            let context = self.context.clone();
            Ok(Box::new(FaultListener { inner, context }) as Box<dyn Listener>)
        }
        .boxed()
    }

    fn connect(&self, addr: SocketAddr, limit: Duration) -> BoxFuture<'_, io::Result<Conn>> {
        async move {
            let left = self.handshake_within(addr, limit).await?;
            let inner = self.inner.connect(addr, left).await?;
            let stream = FaultStream::new(inner, addr.ip(), self.context.clone());
            Ok(Box::new(stream) as Conn)
        }
        .boxed()
    }

    fn connect_watched(
        &self,
        addr: SocketAddr,
        limit: Duration,
        watch: Watch,
    ) -> BoxFuture<'_, io::Result<Conn>> {
        async move {
            let left = self.handshake_within(addr, limit).await?;
            let inner = self
                .inner
                .connect_watched(addr, left, watch.clone())
                .await?;
            let stream = Box::new(FaultStream::new(inner, addr.ip(), self.context.clone()));
            let (injector, clock) = (self.context.injector.clone(), self.context.clock.clone());
            let is_cut = move || injector.read(|faults| faults.is_cut(addr.ip()));
            Ok(Box::new(Modelled::new(stream, clock, watch, is_cut)) as Conn)
        }
        .boxed()
    }

    fn bind_udp(&self, addr: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Datagram>>> {
        async move {
            let socket = FaultSocket {
                inner: self.inner.bind_udp(addr).await?,
                context: self.context.clone(),
                delayed: Mutex::default(),
            };
            Ok(Box::new(socket) as Box<dyn Datagram>)
        }
        .boxed()
    }

    fn resolve<'a>(&'a self, target: &'a str) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        self.inner.resolve(target)
    }
}

struct FaultListener {
    inner: Box<dyn Listener>,
    context: FaultContext,
}

impl Listener for FaultListener {
    fn accept(&self) -> BoxFuture<'_, io::Result<(Conn, SocketAddr)>> {
        async move {
            let (inner, from) = self.inner.accept().await?;
            let stream = FaultStream::new(inner, from.ip(), self.context.clone());
            Ok((Box::new(stream) as Conn, from))
        }
        .boxed()
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.inner.local_addr()
    }
}

/// Datagrams that are not due yet.
#[derive(Default)]
struct Delayed {
    received: u64,
    /// By the time when they are due, then in the order in which they were received.
    datagrams: BTreeMap<(Instant, u64), (Vec<u8>, SocketAddr)>,
}

struct FaultSocket {
    inner: Box<dyn Datagram>,
    context: FaultContext,
    delayed: Mutex<Delayed>,
}

impl FaultSocket {
    /// Waits until the first delayed datagram is due.
    async fn due(&self) {
        let due = {
            let delayed = self.delayed.lock();
            delayed
                .datagrams
                .first_key_value()
                .map(|((due, _), _)| *due)
        };
        match due {
            Some(due) => self.context.clock.sleep_until(due).await,
            None => std::future::pending().await,
        }
    }

    /// Applies the faults to a received datagram. Returns whether it can be delivered at once; if
    /// not, it is lost or delayed.
    fn apply_faults(&self, bytes: &[u8], from: SocketAddr) -> bool {
        let link = self.context.injector.read(|faults| faults.from(from.ip()));
        if link.is_healthy() {
            return true;
        }
        let now = self.context.clock.now();
        let mut delayed = self.delayed.lock();
        for delay in link.datagram_delays(&*self.context.entropy) {
            delayed.received += 1;
            let key = (now + delay, delayed.received);
            if delayed.datagrams.len() < DELAYED_MAX {
                delayed.datagrams.insert(key, (bytes.to_vec(), from));
            }
        }
        false
    }
}

impl Datagram for FaultSocket {
    fn send_to<'a>(&'a self, bytes: &'a [u8], to: SocketAddr) -> BoxFuture<'a, io::Result<()>> {
        self.inner.send_to(bytes, to)
    }

    fn recv_from<'a>(
        &'a self,
        buffer: &'a mut [u8],
    ) -> BoxFuture<'a, io::Result<(usize, SocketAddr)>> {
        async move {
            loop {
                tokio::select! {
                    biased;
                    () = self.due() => {
                        let first = self.delayed.lock().datagrams.pop_first();
                        let Some((_, (bytes, from))) = first else {
                            continue; // another reader took it
                        };
                        let length = bytes.len().min(buffer.len());
                        buffer[..length].copy_from_slice(&bytes[..length]);
                        return Ok((length, from));
                    }
                    received = self.inner.recv_from(buffer) => {
                        let (length, from) = received?;
                        if self.apply_faults(&buffer[..length], from) {
                            return Ok((length, from));
                        }
                    }
                }
            }
        }
        .boxed()
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.inner.local_addr()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::{FaultInjector, Faults, Link};
    use crate::sim::SimWorld;

    const SECOND: Duration = Duration::from_secs(1);

    /// Two machines, `b` with a fault injector.
    struct Pair {
        a: Box<dyn Datagram>,
        b: Box<dyn Datagram>,
        injector: FaultInjector,
    }

    impl Pair {
        async fn new() -> Self {
            let world = SimWorld::new(1);
            let injector = FaultInjector::default();
            let (a, b) = (world.env("a"), injector.wrap(world.env("b")));
            let bound = |addr: &str| addr.parse().unwrap();
            Self {
                a: a.net.bind_udp(bound("10.0.0.1:1")).await.unwrap(),
                b: b.net.bind_udp(bound("10.0.0.2:1")).await.unwrap(),
                injector,
            }
        }

        fn set(&self, link: Link) {
            let from = BTreeMap::from([(self.a.local_addr().unwrap().ip(), link)]);
            self.injector.set(Faults {
                from,
                ..Faults::default()
            });
        }

        async fn send(&self, bytes: &[u8]) {
            let to = self.b.local_addr().unwrap();
            self.a.send_to(bytes, to).await.unwrap();
        }

        /// The datagram that arrives within a second.
        async fn receive(&self) -> Option<Vec<u8>> {
            let mut buffer = [0; 16];
            let got = tokio::time::timeout(SECOND, self.b.recv_from(&mut buffer)).await;
            let (length, from) = got.ok()?.unwrap();
            assert_eq!(from, self.a.local_addr().unwrap());
            Some(buffer[..length].to_vec())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn datagrams_are_lost_duplicated_and_delayed() {
        let pair = Pair::new().await;
        pair.send(b"good").await;
        assert_eq!(pair.receive().await.as_deref(), Some(&b"good"[..]));

        pair.set(Link {
            cut: true,
            ..Link::default()
        });
        pair.send(b"cut").await;
        assert_eq!(pair.receive().await, None);

        pair.set(Link {
            duplicate: 1.0,
            ..Link::default()
        });
        pair.send(b"twice").await;
        assert_eq!(pair.receive().await.as_deref(), Some(&b"twice"[..]));
        assert_eq!(pair.receive().await.as_deref(), Some(&b"twice"[..]));

        pair.set(Link {
            delay: 2 * SECOND,
            ..Link::default()
        });
        let start = Instant::now();
        pair.send(b"late").await;
        assert_eq!(pair.receive().await, None);
        pair.set(Link::default());
        pair.send(b"new").await;
        // A datagram sent later over a healthy link overtakes it; receiving was cancelled
        // meanwhile.
        assert_eq!(pair.receive().await.as_deref(), Some(&b"new"[..]));
        assert_eq!(pair.receive().await.as_deref(), Some(&b"late"[..]));
        assert!(start.elapsed() >= 2 * SECOND);
    }

    #[tokio::test(start_paused = true)]
    async fn connecting_needs_both_directions() {
        let world = SimWorld::new(1);
        let injector = FaultInjector::default();
        let (a, b) = (world.env("a"), injector.wrap(world.env("b")));
        let at: SocketAddr = "10.0.0.1:1".parse().unwrap();
        let _listener = a.net.listen(at).await.unwrap();
        let cut = Link {
            cut: true,
            ..Link::default()
        };
        let way = || BTreeMap::from([(at.ip(), cut)]);
        let none = Faults::default;
        for faults in [
            Faults {
                from: way(),
                ..none()
            },
            Faults {
                to: way(),
                ..none()
            },
        ] {
            injector.set(faults);
            let late = b.net.connect(at, SECOND).await.err().unwrap();
            assert_eq!(late.kind(), io::ErrorKind::TimedOut);
        }
        // A link that is healed in time lets the connection through.
        let connecting = b.net.connect(at, 10 * SECOND);
        let healing = async {
            tokio::time::sleep(SECOND).await;
            injector.set(none());
        };
        let (connected, ()) = tokio::join!(connecting, healing);
        connected.unwrap();
        let nobody = b.net.connect("10.0.0.1:2".parse().unwrap(), SECOND).await;
        assert_eq!(
            nobody.err().unwrap().kind(),
            io::ErrorKind::ConnectionRefused
        );
    }
}
