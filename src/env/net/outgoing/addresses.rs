//! Connects to the first address of a host that responds (RFC 8305).

use std::collections::VecDeque;
use std::io;
use std::net::{IpAddr, SocketAddr};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::Instant;

use super::{ATTEMPT_DELAY, DialError, Dialer};
use crate::{Conn, timeout_at};
use tumen_model::text::address::{in_network, join_host_port};

/// Tries the `allowed` addresses. An attempt begins when the last one has failed or has had its
/// time, and the earlier ones go on.
pub(super) async fn dial(
    dialer: &Dialer<'_>,
    (host, port): (&str, u16),
    allowed: impl Fn(IpAddr) -> bool,
    deadline: Instant,
) -> Result<Conn, DialError> {
    let Dialer { net, clock, .. } = *dialer;
    let found = timeout_at(clock, deadline, net.resolve(&join_host_port(host, port))).await;
    let found = found.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    let mut found = found.map_err(|error| DialError::Resolve {
        host: host.to_owned(),
        error,
    })?;
    found.retain(|address| allowed(address.ip()));
    if found.is_empty() {
        return Err(DialError::NoAddress(host.to_owned()));
    }
    let mut waiting = alternating(found);
    let (mut attempts, mut failures) = (FuturesUnordered::new(), Vec::new());
    loop {
        if let Some(address) = waiting.pop_front() {
            let limit = deadline.saturating_duration_since(clock.now());
            attempts.push(async move { (address, net.connect(address, limit).await) });
        }
        tokio::select! {
            biased;
            ended = attempts.next() => match ended {
                Some((_, Ok(conn))) => return Ok(conn),
                Some((address, Err(error))) => failures.push((address, error)),
                None => return Err(DialError::Connect(failures)),
            },
            () = clock.sleep(ATTEMPT_DELAY), if !waiting.is_empty() => {}
        }
    }
}

/// The two families in turns, each in the resolver's order, beginning with the one that it prefers.
fn alternating(found: Vec<SocketAddr>) -> VecDeque<SocketAddr> {
    let preferred = found.first().map(SocketAddr::is_ipv4);
    let is_preferred = |address: &SocketAddr| Some(address.is_ipv4()) == preferred;
    let (first, second): (Vec<_>, Vec<_>) = found.into_iter().partition(is_preferred);
    let turns = 0..first.len().max(second.len());
    let pairs = turns.flat_map(|turn| [first.get(turn), second.get(turn)]);
    pairs.flatten().copied().collect()
}

/// Whether the internet has no route to an address: RFC 1918, 3927, 4193 and 6598, and this machine.
pub(super) fn is_private(ip: IpAddr) -> bool {
    let ip = ip.to_canonical();
    let is_reserved = match ip {
        IpAddr::V4(v4) => {
            v4.is_private() || v4.is_link_local() || in_network(ip, [100, 64, 0, 0].into(), 10)
        }
        IpAddr::V6(v6) => v6.is_unique_local() || v6.is_unicast_link_local(),
    };
    is_reserved || ip.is_loopback() || ip.is_unspecified()
}
