//! Whether the machine's firewall lets in what the agent needs, and the commands that open it.

mod rules;

use std::fmt;

pub(super) use self::rules::{Rules, manager};
use super::interface::Interface;
use super::peers::Peer;
use super::{Check, list, or};
use crate::config::Config;
use tumen_drivers::network::firewall::Blocked;
use tumen_dto::doctor::Finding;
use tumen_model::Node;
use tumen_rpc::reach::{AgentPorts, Firewall};

const FIREWALL: Check = Check("firewall");

/// A port or a range of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Port {
    first: u16,
    last: u16,
    protocol: &'static str,
}

impl Port {
    pub(super) fn tcp(port: u16) -> Self {
        Self::range((port, port), "tcp")
    }

    pub(super) fn udp(port: u16) -> Self {
        Self::range((port, port), "udp")
    }

    fn range((first, last): (u16, u16), protocol: &'static str) -> Self {
        Self {
            first,
            last,
            protocol,
        }
    }

    fn contains(self, other: Self) -> bool {
        self.protocol == other.protocol && self.first <= other.first && other.last <= self.last
    }

    fn numbers(self, separator: char) -> String {
        if self.first == self.last {
            self.first.to_string()
        } else {
            format!("{}{separator}{}", self.first, self.last)
        }
    }
}

impl fmt::Display for Port {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.numbers('-'), self.protocol)
    }
}

/// Ports that others connect to.
pub(super) struct Need {
    ports: Vec<Port>,
    /// Who does.
    users: &'static str,
    /// From where; `None`: from anywhere.
    source: Option<String>,
}

/// What the agent needs, except the ports that `peers` have tried.
pub(super) fn needs(
    config: &Config,
    own: AgentPorts,
    interface: Option<&Interface>,
    peers: &[Peer],
) -> Vec<Need> {
    let subnet = interface.and_then(Interface::private_subnet);
    let members = Some(subnet.unwrap_or_else(|| "MEMBER_ADDRESS".to_owned()));
    let mut needs = Vec::new();
    let mut need = |ports, users, source| {
        needs.push(Need {
            ports,
            users,
            source,
        });
    };
    let is_reachable = !own.rpc.ip().is_loopback();
    if is_reachable && peers.iter().all(|peer| peer.back.is_none()) {
        let (rpc, serf) = (own.rpc.port(), own.serf.port());
        let ports = vec![Port::tcp(rpc), Port::tcp(serf), Port::udp(serf)];
        need(ports, "other agents", members.clone());
    }
    if let Some(client) = &config.client {
        if is_reachable {
            let ports = vec![Port::range(client.dynamic_ports, "tcp")];
            need(ports, "users of tasks that are processes", members);
        }
        let entries = client.ingress.entry_points.iter();
        let public = entries.filter(|entry| !entry.addr.ip().is_loopback());
        let ports = public.map(|entry| {
            if entry.is_udp {
                Port::udp(entry.addr.port())
            } else {
                Port::tcp(entry.addr.port())
            }
        });
        need(ports.collect(), "users of the ingress", None);
    }
    needs
}

pub(super) fn findings(rules: &Rules, needs: &[Need], node: Option<&Node>) -> Vec<Finding> {
    let bridges = node
        .into_iter()
        .flat_map(|n| Blocked::of_node(&n.attributes));
    let bridges = bridges.map(|bridge| FIREWALL.problem(bridge.to_string()).fix(bridge.command));
    let mut findings: Vec<_> = bridges.collect();
    let name = match rules.manager {
        Firewall::Ufw => "ufw",
        Firewall::Firewalld => "firewalld",
        Firewall::Unknown => {
            return or(findings, FIREWALL.ok("neither ufw nor firewalld is active"));
        }
    };
    let Some(open) = &rules.open else {
        let text = format!("{name} is active, and this user may not read its rules");
        return or(findings, FIREWALL.skipped(text));
    };
    for need in needs {
        let mut closed = need.ports.clone();
        closed.retain(|port| !open.iter().any(|open| open.contains(*port)));
        if !closed.is_empty() {
            let text = format!(
                "{name} has no rule for {}, which {} need",
                list(&closed),
                need.users
            );
            let commands = allow(rules, need.source.as_deref(), &closed);
            findings.push(FIREWALL.warning(text).fixes(commands));
        }
    }
    or(findings, FIREWALL.ok(format!("{name} is active")))
}

/// The commands that let `source`, or everybody, reach these ports.
pub(super) fn allow(rules: &Rules, source: Option<&str>, ports: &[Port]) -> Vec<String> {
    let manager = rules.manager;
    let is_ipv6 = source.is_some_and(|source| source.contains(':'));
    let family = if is_ipv6 { "ip6" } else { "ip" };
    let mut chains = rules.chains.iter().collect::<Vec<_>>();
    chains.retain(|chain| chain.starts_with("inet ") || chain.starts_with(&format!("{family} ")));
    if !chains.is_empty() {
        let from = source
            .map(|s| format!(" {family} saddr {s}"))
            .unwrap_or_default();
        let rule = |chain, port: &Port| {
            let (protocol, numbers) = (port.protocol, port.numbers('-'));
            format!("nft insert rule {chain}{from} {protocol} dport {numbers} accept")
        };
        let each = chains
            .iter()
            .flat_map(|c| ports.iter().map(move |p| (c, p)));
        return each.map(|(chain, port)| rule(chain, port)).collect();
    }
    let command = |port: &Port| {
        let (protocol, numbers) = (port.protocol, port.numbers(':'));
        match (manager, source) {
            (Firewall::Ufw, None) => format!("ufw allow {numbers}/{protocol}"),
            (Firewall::Ufw, Some(source)) => {
                format!("ufw allow from {source} to any port {numbers} proto {protocol}")
            }
            (Firewall::Firewalld, None) => format!("firewall-cmd --permanent --add-port={port}"),
            (Firewall::Firewalld, Some(source)) => format!(
                "firewall-cmd --permanent --add-rich-rule='rule family=ipv{} source address={source} \
                 port port={} protocol={protocol} accept'",
                if is_ipv6 { 6 } else { 4 },
                port.numbers('-'),
            ),
            (Firewall::Unknown, _) => format!(
                "ip{}tables -I INPUT{} -p {protocol} --dport {numbers} -j ACCEPT",
                if is_ipv6 { "6" } else { "" },
                source.map(|s| format!(" -s {s}")).unwrap_or_default(),
            ),
        }
    };
    let reload = (manager == Firewall::Firewalld).then(|| "firewall-cmd --reload".to_owned());
    ports.iter().map(command).chain(reload).collect()
}
