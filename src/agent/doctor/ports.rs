//! Whether agents reach each other's ports, in both directions.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::firewall::{self, Port, Rules};
use super::interface::Interface;
use super::peers::Peer;
use super::{Check, list, or};
use tumen_dto::doctor::{Finding, Status};
use tumen_model::text::shell_word;
use tumen_rpc::reach::{AgentPorts, Firewall, Probe, Reach};

pub(super) const PORTS: Check = Check("ports");
pub(super) const ADVERTISE: &str =
    "editor /etc/tumen.d/tumen.hcl  # correct advertise, and restart the agent";

pub(super) fn findings(
    own: AgentPorts,
    interface: Option<&Interface>,
    rules: &Rules,
    peers: &[Peer],
) -> Vec<Finding> {
    if peers.is_empty() {
        return vec![PORTS.skipped("this agent knows no other")];
    }
    let mut findings = inbound(own, interface, rules, peers);
    match cut_off(peers) {
        Some(finding) => findings.push(finding),
        None => findings.extend(peers.iter().filter_map(|peer| outbound(own, peer))),
    }
    let (both, one): (Vec<_>, Vec<_>) = peers.iter().partition(|peer| peer.back.is_some());
    let said = [(both, "to and from"), (one, "in one direction, to")];
    let said = said.iter().filter(|(peers, _)| !peers.is_empty());
    let said: Vec<_> = said
        .map(|(peers, how)| format!("{how} {}", list(peers.iter().map(|peer| &peer.name))))
        .collect();
    or(findings, PORTS.ok(format!("open {}", said.join("; "))))
}

/// The ports that did not answer.
fn closed(ports: AgentPorts, reach: &Reach) -> Vec<Port> {
    let is_closed = |probe: &Probe| matches!(probe, Probe::Refused | Probe::Blocked);
    let no_udp = reach.udp.is_some_and(|udp| udp.arrived.is_none());
    let all = [
        (is_closed(&reach.rpc), Port::tcp(ports.rpc.port())),
        (is_closed(&reach.serf), Port::tcp(ports.serf.port())),
        (no_udp, Port::udp(ports.serf.port())),
    ];
    let closed = all.into_iter().filter(|(is_closed, _)| *is_closed);
    closed.map(|(_, port)| port).collect()
}

/// What the agents said to each other, where they did not get along.
fn failure(reach: &Reach) -> Option<&str> {
    [&reach.rpc, &reach.serf]
        .iter()
        .find_map(|probe| match probe {
            Probe::Failed(reason) => Some(reason.as_str()),
            Probe::Open | Probe::Refused | Probe::Blocked => None,
        })
}

/// How bad it is that these ports of an agent are closed, and what follows.
fn consequence(ports: AgentPorts, closed: &[Port]) -> (Status, &'static str) {
    if closed.contains(&Port::tcp(ports.rpc.port())) {
        (Status::Problem, "requests between them fail")
    } else {
        (Status::Warning, "failures are found later")
    }
}

/// If several agents that run have the same ports closed, and no other has them open, the cause may be here.
fn cut_off(peers: &[Peer]) -> Option<Finding> {
    let [first, _, ..] = peers else { return None };
    let ports = closed(first.ports, &first.there);
    let is_same = |peer: &Peer| !peer.has_failed && closed(peer.ports, &peer.there) == ports;
    let are_stopped = first.there.rpc == Probe::Refused && first.there.serf == Probe::Refused;
    if ports.is_empty() || are_stopped || !peers.iter().all(is_same) {
        return None;
    }
    let (status, result) = consequence(first.ports, &ports);
    let text = format!(
        "this agent reaches {} of no other agent, so {result}: its own firewall keeps it in, or \
         theirs keep it out",
        list(&ports)
    );
    let finding = PORTS.finding(status, text);
    let own = "nft list ruleset | grep -A 20 'hook output'";
    Some(finding.fix(own).fix(on(&first.name, "tumen doctor")))
}

fn outbound(own: AgentPorts, peer: &Peer) -> Option<Finding> {
    let (name, ip) = (&peer.name, peer.ports.rpc.ip());
    if let Some(reason) = failure(&peer.there) {
        let finding = PORTS.problem(format!("this agent cannot talk to {name}: {reason}"));
        return Some(finding.fix(on(name, "tumen doctor")));
    }
    let closed = closed(peer.ports, &peer.there);
    let is_gone = peer.there.rpc != Probe::Open && peer.there.serf != Probe::Open;
    if is_gone && peer.there.rpc == Probe::Refused {
        let text = format!("no agent listens on {name} ({ip}), or a firewall rejects this one");
        let status = status_of_loss(peer);
        return Some(
            PORTS
                .finding(status, text)
                .fix(on(name, "systemctl start tumen")),
        );
    }
    if is_gone && peer.has_failed {
        let text = format!("{name} ({ip}) has failed: its machine is down or cut off");
        let forget = format!("tumen server force-leave {}", shell_word(name));
        let forget = format!("{forget}  # if it will not return");
        return Some(PORTS.finding(status_of_loss(peer), text).fix(forget));
    }
    if closed.is_empty() {
        return None;
    }
    let (status, result) = consequence(peer.ports, &closed);
    let text = format!(
        "this agent does not reach {} of {name} ({ip}), so {result}: a firewall is in the way, \
         or that address is not its own",
        list(&closed)
    );
    let back = peer.back.as_ref().and_then(|back| back.as_ref().ok());
    // The doctor there knows its firewall, and whether the address is its own.
    let commands = match back.map_or(Firewall::Unknown, |back| back.firewall) {
        Firewall::Unknown => vec!["tumen doctor".to_owned()],
        known => firewall::allow(&Rules::of(known), Some(&own.rpc.ip().to_string()), &closed),
    };
    let commands = commands.iter().map(|command| on(name, command));
    Some(PORTS.finding(status, text).fixes(commands))
}

fn status_of_loss(peer: &Peer) -> Status {
    if peer.is_server {
        Status::Problem
    } else {
        Status::Warning
    }
}

/// A command for another machine. Its name comes from there, and must not end the comment.
pub(super) fn on(name: &str, command: &str) -> String {
    format!("{command}  # on {}", name.escape_debug())
}

/// One finding for all agents that miss the same ports of this one.
fn inbound(
    own: AgentPorts,
    interface: Option<&Interface>,
    rules: &Rules,
    peers: &[Peer],
) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut missing = BTreeMap::<Vec<Port>, Vec<&Peer>>::new();
    for peer in peers {
        let reason = match &peer.back {
            None => continue,
            Some(Err(error)) => error.to_string(),
            Some(Ok(reach)) => {
                let Some(reason) = failure(reach) else {
                    missing.entry(closed(own, reach)).or_default().push(peer);
                    continue;
                };
                reason.to_owned()
            }
        };
        let text = format!("{} cannot talk to this agent: {reason}", peer.name);
        findings.push(PORTS.problem(text).fix(ADVERTISE));
    }
    let others_do = missing.remove(&Vec::new()).is_some();
    for (closed, peers) in missing {
        let (status, result) = consequence(own, &closed);
        let (names, ip) = (list(peers.iter().map(|peer| &peer.name)), own.rpc.ip());
        let cause = match interface {
            None => "no interface has that address",
            Some(_) if others_do => "others can, so look at both ends",
            Some(_) => "look at the firewall here, and at those in between",
        };
        let text = format!(
            "{names} cannot reach {} of this agent ({ip}), so {result}: {cause}",
            list(&closed)
        );
        let mut finding = PORTS.finding(status, text);
        if interface.is_none() {
            finding = finding.fix(ADVERTISE);
        }
        // Behind NAT the address is right, and at least one port shows that.
        if interface.is_some() || closed.len() < 3 {
            for source in sources(interface, peers.iter().map(|peer| peer.ports.rpc.ip())) {
                finding = finding.fixes(firewall::allow(rules, Some(&source), &closed));
            }
        }
        if others_do {
            finding = finding.fix(on(&peers[0].name, "tumen doctor"));
        }
        findings.push(finding);
    }
    findings
}

/// These addresses for a firewall: neighbours as their subnet, so that new members are let in, too.
fn sources(interface: Option<&Interface>, ips: impl Iterator<Item = IpAddr>) -> Vec<String> {
    let source = |ip: IpAddr| {
        let own = interface.filter(|interface| interface.is_in_subnet(ip));
        let subnet = own.and_then(Interface::private_subnet);
        subnet.unwrap_or_else(|| ip.to_string())
    };
    let mut sources: Vec<_> = ips.map(source).collect();
    sources.sort();
    sources.dedup();
    sources
}

#[cfg(test)]
mod tests {
    use super::super::peers::tests::{open, peer, ports};
    use super::*;
    use tumen_rpc::reach::PacketSizes;

    const NO_UDP: Option<PacketSizes> = Some(PacketSizes {
        sent: 1500,
        arrived: None,
    });

    fn found(peers: &[Peer]) -> Finding {
        let mut all = findings(
            ports(9),
            Some(&Interface::example(1500)),
            &Rules::of(Firewall::Ufw),
            peers,
        );
        assert_eq!(all.len(), 1, "{all:?}");
        all.remove(0)
    }

    #[test]
    fn a_direction_that_was_not_probed_is_not_called_open() {
        let old = Peer {
            back: None,
            ..peer(3)
        };
        let text = "open to and from s1 and s2; in one direction, to s3";
        assert_eq!(found(&[peer(1), peer(2), old]).message, text);
    }

    #[test]
    fn the_own_firewall_is_opened_for_the_subnet_and_for_members_beyond_it() {
        let mut peers = [peer(1), peer(2), peer(3)];
        peers[2].ports.rpc.set_ip([192, 0, 2, 7].into());
        for peer in &mut peers {
            let rpc = Probe::Blocked;
            peer.back = Some(Ok(Reach { rpc, ..open() }));
        }
        let finding = found(&peers);
        assert_eq!(finding.status, Status::Problem);
        assert!(
            finding
                .message
                .starts_with("s1, s2 and s3 cannot reach 4647/tcp of")
        );
        let expected = [
            "ufw allow from 10.0.0.0/24 to any port 4647 proto tcp",
            "ufw allow from 192.0.2.7 to any port 4647 proto tcp",
        ];
        assert_eq!(finding.fix, expected);
    }

    #[test]
    fn an_agent_that_reaches_nobody_is_suspected_itself() {
        let mut peers = [peer(1), peer(2)];
        for peer in &mut peers {
            (peer.there.rpc, peer.back) = (Probe::Refused, None);
        }
        assert!(found(&peers).message.contains("its own firewall"));
    }

    #[test]
    fn an_address_that_no_interface_has_is_no_matter_of_firewalls() {
        let (rpc, serf, udp) = (Probe::Blocked, Probe::Blocked, NO_UDP);
        let back = Some(Ok(Reach {
            rpc,
            serf,
            udp,
            ..open()
        }));
        let found = findings(
            ports(9),
            None,
            &Rules::of(Firewall::Ufw),
            &[Peer { back, ..peer(1) }],
        );
        assert_eq!(found[0].fix, [ADVERTISE]);
    }

    #[test]
    fn a_public_subnet_is_not_let_in() {
        let public = Interface {
            subnet: ([203, 0, 113, 0].into(), 24),
            ..Interface::example(1500)
        };
        let neighbour = [IpAddr::from([203, 0, 113, 5])];
        assert_eq!(
            sources(Some(&public), neighbour.into_iter()),
            ["203.0.113.5"]
        );
    }

    #[test]
    fn a_command_for_another_machine_names_it_in_a_comment() {
        let mut other = peer(1);
        other.name = "s1\nreboot".to_owned();
        other.there.udp = NO_UDP;
        let finding = found(&[other]);
        assert_eq!(finding.status, Status::Warning);
        let expected = r"ufw allow from 10.0.0.9 to any port 4648 proto udp  # on s1\nreboot";
        assert_eq!(finding.fix, [expected]);
    }

    #[test]
    fn a_stopped_agent_and_a_lost_machine_are_no_matter_of_firewalls() {
        for (probe, fix) in [
            (Probe::Refused, "systemctl start tumen"),
            (Probe::Blocked, "tumen server force-leave s1"),
        ] {
            let mut other = peer(1);
            (other.has_failed, other.back, other.there.udp) = (true, None, NO_UDP);
            (other.there.rpc, other.there.serf) = (probe.clone(), probe);
            assert!(found(&[other]).fix[0].starts_with(fix));
        }
    }
}
