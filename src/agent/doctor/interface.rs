//! The network interface that has an address.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};

use if_addrs::IfAddr;
use rustix::net::sockopt::{ip_mtu, ipv6_mtu};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Interface {
    pub name: String,
    pub mtu: Option<u16>,
    /// The first address of its subnet, and the length of the prefix.
    pub subnet: (IpAddr, u8),
}

impl Interface {
    /// `None`: no interface has the address, as behind NAT.
    pub(super) fn with(ip: IpAddr) -> Option<Self> {
        let all = if_addrs::get_if_addrs().ok()?;
        let has_it = |one: &if_addrs::Interface| {
            one.ip() == ip || (ip.is_ipv4() && ip.is_loopback() && one.is_loopback())
        };
        let found = all.into_iter().find(has_it)?;
        Some(Self {
            name: found.name,
            mtu: mtu_towards(neighbour(ip)),
            subnet: match found.addr {
                IfAddr::V4(addr) => ((addr.ip & addr.netmask).into(), addr.prefixlen),
                IfAddr::V6(addr) => ((addr.ip & addr.netmask).into(), addr.prefixlen),
            },
        })
    }

    /// Its subnet as a firewall names it, if that is a private one. A public subnet has other people's
    /// machines.
    pub(super) fn private_subnet(&self) -> Option<String> {
        let (base, length) = self.subnet;
        let is_private = match base {
            // The second range is that of carriers' NAT, and of VPNs.
            IpAddr::V4(ip) => (ip.is_private() || ip.to_bits() >> 22 == 0x191) && length < 32,
            IpAddr::V6(ip) => ip.is_unique_local() && length < 128,
        };
        is_private.then(|| format!("{base}/{length}"))
    }

    pub(super) fn is_in_subnet(&self, ip: IpAddr) -> bool {
        tumen_model::text::address::in_network(ip, self.subnet.0, self.subnet.1.into())
    }
}

/// The MTU of the route to an address; `None` without one. Nothing is sent. `/sys` would not do: it may be
/// that of another network namespace.
pub(super) fn mtu_towards(ip: IpAddr) -> Option<u16> {
    let any: IpAddr = match ip {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.set_broadcast(true).ok()?;
    socket.connect((ip, 9)).ok()?;
    let mtu = if ip.is_ipv4() {
        ip_mtu(&socket)
    } else {
        ipv6_mtu(&socket)
    };
    Some(mtu.ok()?.try_into().unwrap_or(u16::MAX))
}

/// An address whose route leaves through the interface that has `ip`.
fn neighbour(ip: IpAddr) -> IpAddr {
    match ip {
        IpAddr::V4(ip) => Ipv4Addr::from_bits(ip.to_bits() ^ 1).into(),
        IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() ^ 1).into(),
    }
}

#[cfg(test)]
impl Interface {
    /// `eth0` in 10.0.0.0/24.
    pub(super) fn example(mtu: u16) -> Self {
        Self {
            name: "eth0".to_owned(),
            mtu: Some(mtu),
            subnet: ([10, 0, 0, 0].into(), 24),
        }
    }
}
