//! Addresses as text, and ranges of them.

use std::fmt::{self, Display};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

/// `host:port`, with an IPv6 address in brackets.
pub fn join_host_port(host: &str, port: impl Display) -> String {
    if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

/// Whether an address is in the network that shares the first `length` bits of `base`.
pub fn in_network(ip: IpAddr, base: IpAddr, length: u32) -> bool {
    match (ip, base) {
        (IpAddr::V4(ip), IpAddr::V4(base)) => {
            let host = 32_u32.saturating_sub(length);
            u64::from(ip.to_bits()) >> host == u64::from(base.to_bits()) >> host
        }
        (IpAddr::V6(ip), IpAddr::V6(base)) => {
            let bits = |ip: Ipv6Addr| {
                ip.to_bits()
                    .checked_shr(128_u32.saturating_sub(length))
                    .unwrap_or(0)
            };
            bits(ip) == bits(base)
        }
        (IpAddr::V4(_) | IpAddr::V6(_), _) => false,
    }
}

/// A range of IP addresses, such as `10.0.0.0/8`, or a single one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IpRange {
    base: IpAddr,
    length: u32,
}

impl IpRange {
    /// Every IPv4 and IPv6 address.
    pub const ALL: [Self; 2] = [
        Self {
            base: IpAddr::V4(Ipv4Addr::UNSPECIFIED),
            length: 0,
        },
        Self {
            base: IpAddr::V6(Ipv6Addr::UNSPECIFIED),
            length: 0,
        },
    ];

    /// The length of the prefix.
    pub fn length(&self) -> u32 {
        self.length
    }

    pub fn is_ipv4(&self) -> bool {
        self.base.is_ipv4()
    }

    /// The address at this position, if the range has that many.
    pub fn nth(&self, position: u32) -> Option<IpAddr> {
        let ip = match self.base {
            IpAddr::V4(base) => {
                let host = u32::MAX.checked_shr(self.length).unwrap_or(0);
                Ipv4Addr::from_bits((base.to_bits() & !host).checked_add(position)?).into()
            }
            IpAddr::V6(base) => {
                let host = u128::MAX.checked_shr(self.length).unwrap_or(0);
                Ipv6Addr::from_bits((base.to_bits() & !host).checked_add(position.into())?).into()
            }
        };
        self.contains(ip).then_some(ip)
    }

    pub fn overlaps(&self, other: &Self) -> bool {
        self.contains(other.base) || other.contains(self.base)
    }

    pub fn contains(&self, ip: IpAddr) -> bool {
        in_network(ip.to_canonical(), self.base, self.length)
    }
}

impl Display for IpRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.nth(0).unwrap_or(self.base), self.length)
    }
}

impl FromStr for IpRange {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (base, length) = text.split_once('/').unwrap_or((text, ""));
        let wrong = || format!("\"{text}\" is neither an IP address nor a range of them");
        let base: IpAddr = base.parse().map_err(|_| wrong())?;
        let max = if base.is_ipv4() { 32 } else { 128 };
        let length = match length {
            "" if !text.ends_with('/') => Some(max),
            length => length.parse().ok().filter(|length| *length <= max),
        };
        let length = length.ok_or_else(wrong)?;
        Ok(Self { base, length })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ipv6_addresses_are_in_brackets() {
        assert_eq!(join_host_port("::1", 80), "[::1]:80");
        assert_eq!(join_host_port("10.0.0.1", 80), "10.0.0.1:80");
        assert_eq!(join_host_port("s1.example", 80), "s1.example:80");
    }

    #[test]
    fn ranges_contain_addresses() {
        for (range, ip, contained) in [
            ("10.0.0.0/8", "10.1.2.3", true),
            ("10.0.0.0/8", "11.0.0.1", false),
            ("10.0.0.1", "10.0.0.1", true),
            ("10.0.0.1", "10.0.0.2", false),
            ("10.0.0.1", "::ffff:10.0.0.1", true),
            ("2001:db8::/32", "2001:db8:1::1", true),
            ("2001:db8::/32", "10.0.0.1", false),
            ("0.0.0.0/0", "192.0.2.1", true),
        ] {
            let range: IpRange = range.parse().unwrap();
            assert_eq!(
                range.contains(ip.parse().unwrap()),
                contained,
                "{range:?} {ip}"
            );
        }
        for wrong in ["", "proxy", "10.0.0.0/", "10.0.0.0/33", "10.0.0.0/a"] {
            assert!(wrong.parse::<IpRange>().is_err(), "{wrong}");
        }
    }
}
