//! Accepts the connections of a listener: only so many, and not all from one address.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio_util::io::InspectReader;

use tumen_env::{Conn, Ends, Env, Listener, Metrics};
use tumen_model::text::address::IpRange;
use tumen_rpc::ConnLimiter;

/// How long to wait after a connection could not be accepted: there are too many open files.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);
/// How many connections any address may have by default, if that is at most a tenth of all.
const SHARE: u32 = 100;
/// The counter of connections and sessions that were beyond a limit.
pub(crate) const TOO_MANY: &str = "tumen.proxy.too_many_connections";

/// How many connections a listener has at once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnLimits {
    /// Others wait.
    pub all: u32,
    /// Others are closed; 0: no limit. `None`: each address has a small share, and those that need
    /// more, such as a load balancer, divide four fifths of `all` among them.
    pub per_address: Option<u32>,
    /// They speak for many clients, and have no limit of their own.
    pub trusted_proxies: Vec<IpRange>,
}

impl Default for ConnLimits {
    fn default() -> Self {
        Self::of(10_000)
    }
}

impl ConnLimits {
    pub(crate) fn of(all: u32) -> Self {
        Self {
            all,
            per_address: None,
            trusted_proxies: Vec::new(),
        }
    }

    fn trusts(&self, ip: IpAddr) -> bool {
        let mut ranges = self.trusted_proxies.iter();
        ranges.any(|range| range.contains(ip.to_canonical()))
    }
}

/// Counts the connections or sessions of each address.
pub(crate) struct Shares {
    metrics: Metrics,
    limits: ConnLimits,
    shares: ConnLimiter,
    /// For the connections beyond the share of their address.
    spare: Arc<Semaphore>,
}

impl Shares {
    pub(crate) fn new(env: &Env, limits: ConnLimits) -> Self {
        let (share, spare) = match limits.per_address {
            Some(limit) => (limit, 0),
            None => ((limits.all / 10).clamp(1, SHARE), limits.all / 5 * 4),
        };
        Self {
            metrics: env.metrics.clone(),
            shares: ConnLimiter::new(share),
            spare: Arc::new(Semaphore::new(spare as usize)),
            limits,
        }
    }

    /// Counts one until the result is dropped. `None`: the address has too many.
    pub(crate) fn take(&self, from: IpAddr) -> Option<impl Send + Unpin + use<>> {
        if self.limits.trusts(from) {
            return Some((None, None));
        }
        if let Some(share) = self.shares.acquire(subscriber(from)) {
            return Some((Some(share), None));
        }
        let spare = self.spare.clone().try_acquire_owned().ok();
        if spare.is_none() {
            self.metrics.incr(TOO_MANY, &[]);
            tracing::debug!(target: "proxy", %from, "an address has too many connections");
        }
        Some((None, Some(spare?)))
    }
}

/// A listener with limits.
pub(crate) struct Gate {
    env: Env,
    listener: Box<dyn Listener>,
    all: Arc<Semaphore>,
    shares: Shares,
}

impl Gate {
    pub(crate) fn new(env: &Env, listener: Box<dyn Listener>, limits: ConnLimits) -> Self {
        Self {
            env: env.clone(),
            listener,
            all: Arc::new(Semaphore::new(limits.all as usize)),
            shares: Shares::new(env, limits),
        }
    }

    /// The next connection within the limits, which counts until it is dropped. Cancel-safe.
    pub(crate) async fn accept(&self) -> (Conn, SocketAddr) {
        let (conn, ends) = self.accept_for(|_| false).await;
        (conn, ends.peer)
    }

    /// The same with peers that relay the connections of others. Those count for no address until they
    /// are [admitted](Self::admit).
    pub(crate) async fn accept_for(&self, is_relay: impl Fn(IpAddr) -> bool) -> (Conn, Ends) {
        loop {
            let place = self.all.clone().acquire_owned().await;
            let (conn, ends) = match self.listener.accept_ends().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::warn!(target: "proxy", %error, "could not accept a connection");
                    self.env.clock.sleep(ACCEPT_RETRY).await;
                    continue;
                }
            };
            if is_relay(ends.peer.ip()) {
                return (holding(conn, place), ends);
            }
            if let Some(share) = self.shares.take(ends.peer.ip()) {
                return (holding(conn, (place, share)), ends);
            }
        }
    }

    /// Counts a relayed connection for its client. `None`: that has too many.
    pub(crate) fn admit(&self, conn: Conn, client: IpAddr) -> Option<Conn> {
        Some(holding(conn, self.shares.take(client)?))
    }
}

/// A connection owns its permits, since it outlives its task after a change of the protocol.
fn holding(conn: Conn, permits: impl Send + Unpin + 'static) -> Conn {
    Box::new(InspectReader::new(conn, move |_: &[u8]| {
        let _held = &permits;
    }))
}

/// What counts as one client: with IPv6, each has a whole network of 64 bits.
fn subscriber(ip: IpAddr) -> IpAddr {
    match ip.to_canonical() {
        IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64).into(),
        ip => ip,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::io;

    use futures_util::FutureExt;
    use futures_util::future::BoxFuture;
    use parking_lot::Mutex;

    use super::*;

    /// The addresses whose connections wait.
    #[derive(Clone, Default)]
    struct Waiting(Arc<Mutex<VecDeque<IpAddr>>>);

    impl Listener for Waiting {
        fn accept(&self) -> BoxFuture<'_, io::Result<(Conn, SocketAddr)>> {
            let Some(ip) = self.0.lock().pop_front() else {
                return std::future::pending().boxed();
            };
            let conn: Conn = Box::new(tokio::io::empty());
            std::future::ready(Ok((conn, SocketAddr::new(ip, 1)))).boxed()
        }

        fn local_addr(&self) -> io::Result<SocketAddr> {
            Ok(([10, 0, 0, 9], 80).into())
        }
    }

    /// Opens so many connections from an address, and returns those that are accepted.
    fn opener(limits: ConnLimits) -> impl Fn(&str, usize) -> Vec<Conn> {
        let waiting = Waiting::default();
        let gate = Gate::new(&Env::sim(1), Box::new(waiting.clone()), limits);
        move |ip, count| {
            *waiting.0.lock() = vec![ip.parse().unwrap(); count].into();
            let accept = || tokio::task::unconstrained(gate.accept()).now_or_never();
            std::iter::from_fn(accept).map(|(conn, _)| conn).collect()
        }
    }

    /// Threat: slow-peer
    #[tokio::test]
    async fn one_address_cannot_take_all_connections() {
        let open = opener(ConnLimits::default());
        let many = open("10.0.0.1", 10_000);
        assert_eq!(many.len(), 8100);
        assert_eq!(open("10.0.0.2", 200).len(), 100);
        drop(many);
        assert_eq!(open("10.0.0.2", 200).len(), 200);
    }

    #[tokio::test]
    async fn a_limit_per_address_spares_trusted_proxies() {
        let open = opener(ConnLimits {
            all: 10,
            per_address: Some(2),
            trusted_proxies: vec!["10.1.0.0/16".parse().unwrap()],
        });
        let first = open("2001:db8::1", 5);
        assert_eq!(first.len(), 2);
        assert_eq!(open("2001:db8::2", 5).len(), 0);
        assert_eq!(open("10.1.0.1", 20).len(), 8);
    }
}
