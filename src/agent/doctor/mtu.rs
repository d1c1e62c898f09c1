//! Whether packets of the full size arrive. If not, small requests work and large ones hang.

use super::interface::Interface;
use super::peers::Peer;
use super::ports::on;
use super::{Check, list, or};
use tumen_dto::doctor::Finding;
use tumen_model::text::shell_word;
use tumen_rpc::reach::Reach;

const MTU: Check = Check("mtu");

/// `bridge`: the MTU of Docker's network.
pub(super) fn findings(
    interface: Option<&Interface>,
    bridge: Option<u16>,
    peers: &[Peer],
) -> Vec<Finding> {
    let mut findings = Vec::new();
    let sizes = peers.iter().filter_map(|p| Some((p, narrow(&p.there)?)));
    let narrow_ones: Vec<_> = sizes.collect();
    if let Some((peer, size)) = narrow_ones.iter().min_by_key(|(_, size)| size) {
        let names = list(narrow_ones.iter().map(|(peer, _)| &peer.name));
        let text = lost(&format!("from this agent to {names}"), *size);
        findings.push(MTU.problem(text).fix(set_mtu(&peer.there, *size)));
    }
    for peer in peers {
        if let Some(Ok(back)) = &peer.back
            && let Some(size) = narrow(back)
        {
            let text = lost(&format!("from {} to this agent", peer.name), size);
            findings.push(MTU.problem(text).fix(on(&peer.name, &set_mtu(back, size))));
        }
    }
    if let Some((
        Interface {
            name,
            mtu: Some(mtu),
            ..
        },
        bridge,
    )) = interface.zip(bridge)
        && bridge > *mtu
    {
        let text = format!(
            "Docker's networks have an MTU of {bridge}, but {name} has {mtu}: connections of \
             containers may hang"
        );
        findings.push(
            MTU.warning(text)
                .fix(format!(
                    "editor /etc/docker/daemon.json  # add \"mtu\": {mtu}"
                ))
                .fix("systemctl restart docker  # restarts containers"),
        );
    }
    let arrived = peers.iter().filter_map(|peer| peer.there.udp?.arrived);
    let fine = match arrived.min() {
        Some(size) => MTU.ok(format!("packets of {size} bytes arrive")),
        None => MTU.skipped("no other agent answers over UDP"),
    };
    or(findings, fine)
}

/// The largest size that arrives, if that is less than what is sent.
fn narrow(reach: &Reach) -> Option<u16> {
    let udp = reach.udp?;
    udp.arrived.filter(|arrived| *arrived < udp.sent)
}

fn lost(way: &str, size: u16) -> String {
    format!("packets {way} are lost if they have more than about {size} bytes: large requests hang")
}

fn set_mtu(sender: &Reach, size: u16) -> String {
    let name = Some(sender.interface.as_str()).filter(|name| !name.is_empty());
    format!(
        "ip link set {} mtu {size}",
        shell_word(name.unwrap_or("INTERFACE"))
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use tumen_dto::doctor::Status;

    #[test]
    fn a_bridge_must_not_be_wider_than_the_interface() {
        let found = |mtu| findings(Some(&Interface::example(mtu)), Some(1500), &[]).remove(0);
        assert_eq!(found(1500).status, Status::Skipped);
        assert_eq!(found(9000).status, Status::Skipped);
        assert!(found(1450).fix[0].ends_with("\"mtu\": 1450"));
    }
}
