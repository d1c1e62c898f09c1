//! The network interface that has an address.

use std::net::IpAddr;

use if_addrs::IfAddr;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Interface {
    pub name: String,
    pub mtu: u16,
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
        let mtu = std::fs::read_to_string(format!("/sys/class/net/{}/mtu", found.name)).ok()?;
        Some(Self {
            name: found.name,
            mtu: mtu
                .trim()
                .parse::<u32>()
                .ok()?
                .try_into()
                .unwrap_or(u16::MAX),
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

#[cfg(test)]
impl Interface {
    /// `eth0` in 10.0.0.0/24.
    pub(super) fn example(mtu: u16) -> Self {
        Self {
            name: "eth0".to_owned(),
            mtu,
            subnet: ([10, 0, 0, 0].into(), 24),
        }
    }
}
