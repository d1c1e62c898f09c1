//! Finds out who has sent a request that came through reverse proxies.

use std::net::{IpAddr, SocketAddr};

use axum::http::HeaderMap;

use tumen_model::text::address::IpRange;

pub(super) const FORWARDED_FOR: &str = "x-forwarded-for";

/// The address of the client. Each proxy appends the address from which it got the request, so they
/// are read from the last one on, as long as the one before is that of a trusted proxy: what comes
/// earlier may be invented.
pub(super) fn client_address(
    peer: SocketAddr,
    headers: &HeaderMap,
    trusted: &[IpRange],
) -> SocketAddr {
    let is_trusted = |ip: IpAddr| trusted.iter().any(|range| range.contains(ip));
    if !is_trusted(peer.ip()) {
        return peer;
    }
    let lines = headers.get_all(FORWARDED_FOR).iter().rev();
    let hops = lines.flat_map(|line| line.to_str().unwrap_or("?").rsplit(','));
    let mut client = peer;
    for hop in hops {
        match parse(hop.trim()) {
            Some(hop) => client = hop,
            None => break,
        }
        if !is_trusted(client.ip()) {
            break;
        }
    }
    client
}

/// Some proxies add the port.
fn parse(hop: &str) -> Option<SocketAddr> {
    let without_port = hop.trim_matches(['[', ']']).parse::<IpAddr>();
    let without_port = without_port.map(|ip| SocketAddr::new(ip, 0));
    without_port.or_else(|_| hop.parse()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_trusted_proxies_are_believed() {
        let trusted = ["10.0.0.0/8", "::1"].map(|range| range.parse().unwrap());
        for (peer, header, client) in [
            // Without a proxy, the header is that of the client.
            ("192.0.2.7:900", &["198.51.100.1"][..], "192.0.2.7:900"),
            ("10.0.0.2:900", &["198.51.100.1"], "198.51.100.1:0"),
            ("[::1]:900", &["198.51.100.1:70"], "198.51.100.1:70"),
            ("10.0.0.2:900", &["[2001:db8::1]"], "[2001:db8::1]:0"),
            // The client has invented the first address.
            ("10.0.0.2:900", &["1.1.1.1, 198.51.100.1"], "198.51.100.1:0"),
            (
                "10.0.0.2:900",
                &["198.51.100.1, 10.0.0.9"],
                "198.51.100.1:0",
            ),
            (
                "10.0.0.2:900",
                &["198.51.100.1", "10.0.0.9"],
                "198.51.100.1:0",
            ),
            ("10.0.0.2:900", &["10.0.0.5"], "10.0.0.5:0"),
            ("10.0.0.2:900", &["unknown"], "10.0.0.2:900"),
            ("10.0.0.2:900", &[], "10.0.0.2:900"),
        ] {
            let mut headers = HeaderMap::new();
            for line in header {
                headers.append(FORWARDED_FOR, line.parse().unwrap());
            }
            let found = client_address(peer.parse().unwrap(), &headers, &trusted);
            assert_eq!(found, client.parse().unwrap(), "{peer} {header:?}");
        }
    }
}
