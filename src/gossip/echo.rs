//! Echoes on the serf port: they show whether UDP reaches a member, and up to which size.
//!
//! A request is `3 | nonce u64 | size u16 | padding`, and its reply the same without the padding and
//! with a first byte of 4. They need no key: a reply tells less than a connection to the port does, is
//! never larger than its request, and is never answered.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tumen_env::{Datagram, Env, timeout_at};

const REQUEST: u8 = 3;
const REPLY: u8 = 4;
const HEADER: usize = 11;

/// The MTUs that are tried below that of the interface: those of common links and tunnels.
const COMMON_MTUS: [u16; 12] = [
    1500, 1492, 1476, 1460, 1450, 1440, 1420, 1400, 1380, 1350, 1280, 576,
];

/// So many, that a link which loses a fifth of its packets is not taken for a narrow one.
const ROUNDS: usize = 6;
const ROUND: Duration = Duration::from_millis(400);

/// The reply to a datagram, if that is an echo request.
pub(super) fn reply(datagram: &[u8]) -> Option<[u8; HEADER]> {
    let mut header = *datagram.first_chunk::<HEADER>()?;
    (std::mem::replace(&mut header[0], REPLY) == REQUEST).then_some(header)
}

/// The size of the largest IP packet, up to `mtu`, that arrives at `to`; `None`: none does.
///
/// The requests come from a new port: a firewall would take those from the serf port for replies to
/// the other member's gossip.
pub(super) async fn largest_packet(
    env: &Env,
    from: IpAddr,
    to: SocketAddr,
    mtu: u16,
) -> io::Result<Option<u16>> {
    let socket = env.net.bind_udp(SocketAddr::new(from, 0)).await?;
    let nonce = env.entropy.u64();
    let mut largest = None;
    for round in 0..ROUNDS {
        // Usually the first request settles it.
        let smaller = COMMON_MTUS
            .into_iter()
            .filter(|size| round > 0 && *size < mtu);
        for size in smaller.chain([mtu]).filter(|size| Some(*size) > largest) {
            socket.send_to(&request(nonce, size, to), to).await?;
        }
        let end = env.clock.now() + ROUND;
        while let Ok(size) = timeout_at(&*env.clock, end, next_reply(&*socket, nonce)).await {
            largest = largest.max(Some(size?));
            if largest >= Some(mtu) {
                return Ok(Some(mtu));
            }
        }
    }
    Ok(largest)
}

/// The payload of an IP packet of `size` bytes.
fn request(nonce: u64, size: u16, to: SocketAddr) -> Vec<u8> {
    let ip_and_udp = if to.is_ipv4() { 28 } else { 48 };
    let mut request = [&[REQUEST][..], &nonce.to_le_bytes(), &size.to_le_bytes()].concat();
    request.resize(usize::from(size).saturating_sub(ip_and_udp).max(HEADER), 0);
    request
}

async fn next_reply(socket: &dyn Datagram, nonce: u64) -> io::Result<u16> {
    let mut reply = [0; HEADER];
    loop {
        let (length, _) = socket.recv_from(&mut reply).await?;
        if length == HEADER && reply[0] == REPLY && reply[1..9] == nonce.to_le_bytes() {
            return Ok(u16::from_le_bytes([reply[9], reply[10]]));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Threat: echo
    #[test]
    fn a_reply_is_no_larger_than_its_request_and_gets_no_reply() {
        let smallest = request(7, 0, "10.0.0.1:4648".parse().unwrap());
        let answer = reply(&smallest).unwrap();
        assert_eq!(answer.len(), smallest.len());
        assert_eq!(reply(&smallest[..HEADER - 1]), None);
        assert_eq!(reply(&answer), None);
    }

    /// The sizes of `ping -M do -s`, whose header is as long as that of UDP.
    #[test]
    fn a_request_fills_the_packet() {
        assert_eq!(request(7, 1500, "10.0.0.1:1".parse().unwrap()).len(), 1472);
        assert_eq!(request(7, 1500, "[fd00::1]:1".parse().unwrap()).len(), 1452);
    }
}
