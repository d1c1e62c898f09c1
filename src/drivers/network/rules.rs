//! The nftables rules of the agent's bridge.
//!
//! Pure. A script replaces its whole table at once, so no rule outlives its allocation.

use std::net::SocketAddr;

use super::bridge::{GATEWAY, Member};
use tumen_model::text::address::IpRange;

/// Deletes a table, whether it exists or not.
pub(super) fn delete(table: &str) -> String {
    format!("add table inet {table}\ndelete table inet {table}\n")
}

/// The keyword for the addresses in a range.
pub(super) fn family(range: &IpRange) -> &'static str {
    if range.is_ipv4() { "ip" } else { "ip6" }
}

/// Publishes the ports of the members, lets them reach the outside, and keeps the outside from their
/// other ports. Loopback addresses of the machine stay closed to everybody else.
pub(super) fn of_bridge<'a>(
    name: &str,
    subnets: &[IpRange],
    members: impl Iterator<Item = &'a Member>,
) -> String {
    let ports =
        members.flat_map(|member| subnets.iter().filter_map(|subnet| publish(member, subnet)));
    let ports: String = ports.collect();
    let masquerade = |subnet| {
        let from = format!("{} saddr {subnet}", family(subnet));
        format!(
            "{from} {} daddr != {subnet} oifname != {name} masquerade\n{from} ct status dnat masquerade\n",
            family(subnet)
        )
    };
    let masquerade: String = subnets.iter().map(masquerade).collect();
    delete(name)
        + &format!(
            "table inet {name} {{
            chain ports {{
                {ports}
            }}
            chain loopback {{
                type filter hook prerouting priority -300
                iifname {name} ip daddr 127.0.0.0/8 drop
                iifname {name} ip saddr 127.0.0.0/8 drop
            }}
            chain prerouting {{
                type nat hook prerouting priority -100
                ip daddr 127.0.0.0/8 return
                fib daddr type local jump ports
            }}
            chain output {{
                type nat hook output priority -100
                fib daddr type local jump ports
            }}
            chain forward {{
                type filter hook forward priority 0
                ct state established,related accept
                ct status dnat accept
                oifname {name} iifname != {name} drop
            }}
            chain postrouting {{
                type nat hook postrouting priority 100
                oifname {name} ip saddr 127.0.0.0/8 masquerade
                {masquerade}
            }}
        }}"
        )
}

/// The rules for the ports of a member in one address family.
fn publish(member: &Member, subnet: &IpRange) -> Option<String> {
    let (own, family) = (subnet.nth(member.position)?, family(subnet));
    let gateway = subnet.nth(GATEWAY).filter(|_| member.on_gateway);
    let mut rules = String::new();
    for published in &member.ports {
        let (port, to) = (published.port, SocketAddr::new(own, published.to));
        let addresses = [published.address].into_iter().chain(gateway);
        for address in addresses.filter(|address| address.is_ipv4() == own.is_ipv4()) {
            if !address.is_unspecified() {
                rules += &format!("{family} daddr {address} ");
            }
            rules +=
                &format!("meta l4proto {{ tcp, udp }} th dport {port} dnat {family} to {to}\n");
        }
    }
    Some(rules)
}
