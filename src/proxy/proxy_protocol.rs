//! HAProxy's PROXY protocol, versions 1 and 2: a header before the data of a connection, with which a
//! load balancer names its client.
//!
//! Pure.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use tumen_env::Ends;

const START_1: &[u8] = b"PROXY ";
/// The length of the longest header of version 1.
const LINE_MAX: usize = 107;
const START_2: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";
/// The commands of version 2: a connection of the sender itself, and one of a client.
const LOCAL: u8 = 0x20;
const PROXY: u8 = 0x21;
/// Its protocols.
const UNSPECIFIED: u8 = 0x00;
const TCP_4: u8 = 0x11;
const TCP_6: u8 = 0x21;

/// The format of a header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    Text,
    Binary,
}

/// What a connection starts with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// More bytes will tell. A header has at most 65,551.
    Incomplete,
    /// A header of this length. `None`: it names no client, as in a health check.
    Header(usize, Option<Ends>),
    Other,
}

/// Why a header is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HeaderError {
    #[error("the line of the PROXY protocol is too long")]
    TooLong,
    #[error("the header of the PROXY protocol has invalid addresses")]
    Addresses,
    #[error("the header of the PROXY protocol has an unknown version, command or protocol")]
    Unknown,
}

/// Reads the first bytes of a connection.
pub fn parse(bytes: &[u8]) -> Result<Start, HeaderError> {
    if bytes.starts_with(START_1) {
        parse_text(&bytes[..bytes.len().min(LINE_MAX)])
    } else if let Some(rest) = bytes.strip_prefix(START_2) {
        parse_binary(rest)
    } else if START_1.starts_with(bytes) || START_2.starts_with(bytes) {
        Ok(Start::Incomplete)
    } else {
        Ok(Start::Other)
    }
}

fn parse_text(bytes: &[u8]) -> Result<Start, HeaderError> {
    let end = match bytes.windows(2).position(|pair| pair == b"\r\n") {
        Some(end) => end,
        None if bytes.len() < LINE_MAX => return Ok(Start::Incomplete),
        None => return Err(HeaderError::TooLong),
    };
    let line = String::from_utf8_lossy(&bytes[..end]);
    let ends = match line.split(' ').collect::<Vec<_>>()[1..] {
        ["UNKNOWN", ..] => None,
        [family @ ("TCP4" | "TCP6"), peer, local, from, to] => {
            let address = |ip: &str, port: &str| {
                let ip = ip.parse::<IpAddr>().ok();
                let ip = ip.filter(|ip| ip.is_ipv4() == (family == "TCP4"));
                let port = port.parse().ok().filter(|_| !port.starts_with('+'));
                let found = ip.map(|ip| ip.to_canonical()).zip(port);
                found.map(SocketAddr::from).ok_or(HeaderError::Addresses)
            };
            let (peer, local) = (address(peer, from)?, address(local, to)?);
            Some(Ends { peer, local })
        }
        ["TCP4" | "TCP6", ..] => return Err(HeaderError::Addresses),
        _ => return Err(HeaderError::Unknown),
    };
    Ok(Start::Header(end + 2, ends))
}

/// `bytes`: those after the signature.
fn parse_binary(bytes: &[u8]) -> Result<Start, HeaderError> {
    let Some((&[command, protocol, high, low], rest)) = bytes.split_first_chunk() else {
        return Ok(Start::Incomplete);
    };
    let addresses = match (command, protocol) {
        (LOCAL, _) | (PROXY, UNSPECIFIED) => None,
        (PROXY, TCP_4) => Some(binary_ends::<4> as fn(&[u8]) -> Option<Ends>),
        (PROXY, TCP_6) => Some(binary_ends::<16> as fn(&[u8]) -> Option<Ends>),
        _ => return Err(HeaderError::Unknown),
    };
    let Some(content) = rest.get(..usize::from(u16::from_be_bytes([high, low]))) else {
        return Ok(Start::Incomplete);
    };
    let ends = addresses.map(|read| read(content).ok_or(HeaderError::Addresses));
    let length = START_2.len() + 4 + content.len();
    Ok(Start::Header(length, ends.transpose()?))
}

/// Two addresses of `N` bytes, and two ports. The extensions after them are skipped.
fn binary_ends<const N: usize>(bytes: &[u8]) -> Option<Ends>
where
    IpAddr: From<[u8; N]>,
{
    let (peer, rest) = bytes.split_first_chunk::<N>()?;
    let (local, rest) = rest.split_first_chunk::<N>()?;
    let (from, rest) = rest.split_first_chunk()?;
    let address = |ip: &[u8; N], port: &[u8; 2]| {
        SocketAddr::new(IpAddr::from(*ip).to_canonical(), u16::from_be_bytes(*port))
    };
    Some(Ends {
        peer: address(peer, from),
        local: address(local, rest.first_chunk()?),
    })
}

/// The header for a connection with these ends.
pub fn header(version: Version, ends: Ends) -> Vec<u8> {
    let mut ips = [ends.peer.ip(), ends.local.ip()];
    let is_ipv4 = ips.iter().all(IpAddr::is_ipv4);
    if !is_ipv4 {
        ips = ips.map(|ip| as_ipv6(ip).into());
    }
    let (from, to) = (ends.peer.port(), ends.local.port());
    if version == Version::Text {
        let (family, [peer, local]) = (if is_ipv4 { "TCP4" } else { "TCP6" }, ips);
        return format!("PROXY {family} {peer} {local} {from} {to}\r\n").into_bytes();
    }
    let (protocol, length) = if is_ipv4 { (TCP_4, 12) } else { (TCP_6, 36) };
    let mut header = [START_2, &[PROXY, protocol, 0, length]].concat();
    for ip in ips {
        match ip {
            IpAddr::V4(ip) => header.extend(ip.octets()),
            IpAddr::V6(ip) => header.extend(ip.octets()),
        }
    }
    header.extend([from, to].into_iter().flat_map(u16::to_be_bytes));
    header
}

fn as_ipv6(ip: IpAddr) -> Ipv6Addr {
    match ip {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ends(peer: &str, local: &str) -> Ends {
        let (peer, local) = (peer.parse().unwrap(), local.parse().unwrap());
        Ends { peer, local }
    }

    /// The expected bytes are those that Traefik 3.7 sends.
    #[test]
    fn headers_are_written_as_by_traefik() {
        let text = header(Version::Text, ends("127.0.0.1:46234", "127.0.0.1:26003"));
        assert_eq!(text, b"PROXY TCP4 127.0.0.1 127.0.0.1 46234 26003\r\n");
        let binary = header(Version::Binary, ends("127.0.0.1:49822", "127.0.0.1:26007"));
        let expected = b"\r\n\r\n\0\r\nQUIT\n!\x11\0\x0c\x7f\0\0\x01\x7f\0\0\x01\xc2\x9ee\x97";
        assert_eq!(binary, expected);
    }

    #[test]
    fn a_header_may_arrive_in_pieces() {
        for ends in [
            ends("192.0.2.1:1", "192.0.2.2:65535"),
            ends("[2001:db8::1]:1", "[::1]:2"),
            ends("192.0.2.1:1", "[::1]:2"),
        ] {
            for version in [Version::Text, Version::Binary] {
                let mut bytes = header(version, ends);
                let length = bytes.len();
                for part in 0..length {
                    assert_eq!(parse(&bytes[..part]), Ok(Start::Incomplete));
                }
                bytes.extend(b"GET /\r\n");
                assert_eq!(parse(&bytes), Ok(Start::Header(length, Some(ends))));
            }
        }
    }

    #[test]
    fn other_starts_are_told_apart() {
        let binary = |rest: &[u8]| [START_2, rest].concat();
        let text = |line: &str| line.as_bytes().to_vec();
        let extended =
            binary(b"\x21\x11\0\x10\xc0\0\x02\x01\xc0\0\x02\x02\0\x01\0\x02\x04\0\x01\0");
        let named = Some(ends("192.0.2.1:1", "192.0.2.2:2"));
        for (bytes, expected) in [
            (text("PROPFIND / HTTP/1.1"), Ok(Start::Other)),
            (text("PROXY UNKNOWN a b\r\n"), Ok(Start::Header(19, None))),
            (binary(b"\x20\0\0\0"), Ok(Start::Header(16, None))),
            (extended, Ok(Start::Header(32, named))),
            (text("PROXY TCP4 x\r\n"), Err(HeaderError::Addresses)),
            (
                text("PROXY TCP4 ::1 ::1 1 2\r\n"),
                Err(HeaderError::Addresses),
            ),
            (
                text("PROXY TCP6 ::1 ::1 1 65536\r\n"),
                Err(HeaderError::Addresses),
            ),
            (text("PROXY \r\n"), Err(HeaderError::Unknown)),
            (text(&"PROXY ".repeat(18)), Err(HeaderError::TooLong)),
            (binary(b"\x21\x11\0\x01x"), Err(HeaderError::Addresses)),
            (binary(b"\x31\x11\0\0"), Err(HeaderError::Unknown)),
        ] {
            assert_eq!(parse(&bytes), expected, "{}", bytes.escape_ascii());
        }
    }
}
