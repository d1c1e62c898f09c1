//! Whether the agent is part of a cluster that has a quorum.

use std::net::SocketAddr;

use super::peers::Peer;
use super::{Check, Doctor, addresses, list};
use tumen_dto::doctor::Finding;
use tumen_rpc::AgentApi;
use tumen_rpc::reach::{AgentPorts, Probe};

const AGENT: Check = Check("agent");

/// What the agent's own health check complains of.
pub(super) fn unhealthy(agent: &dyn AgentApi) -> Option<String> {
    let (client, server) = agent.health();
    let failed = server.into_iter().chain(client).find(|health| !health.ok);
    failed.map(|health| health.message)
}

pub(super) async fn findings(
    doctor: &Doctor,
    agent: &dyn AgentApi,
    peers: &[Peer],
) -> Vec<Finding> {
    let (env, config) = (&doctor.env, &*doctor.config);
    let voters: Vec<_> = match &doctor.consensus {
        Some(consensus) => {
            let voters = consensus.members().into_iter().filter(|m| m.voter);
            voters.filter_map(|voter| voter.rpc.parse().ok()).collect()
        }
        // A client does not know which servers vote.
        None => Vec::from_iter(peers.iter().filter(|p| p.is_server).map(|p| p.ports.rpc)),
    };
    let complaint = unhealthy(agent);
    // Servers that were replaced stay failed members for days; they do not count for a client.
    let counts = doctor.consensus.is_some() || complaint.is_some();
    if let Some(lost) = lost_quorum(&voters, doctor.prober.own, peers).filter(|_| counts) {
        return vec![lost];
    }
    let Some(complaint) = complaint else {
        let roles = [
            config.server.as_ref().map(|_| "a server with a leader"),
            config.client.as_ref().map(|_| "a registered client"),
        ];
        return vec![AGENT.ok(list(roles.into_iter().flatten()))];
    };
    let servers = 1 + peers.iter().filter(|peer| peer.is_server).count();
    let expected = config.server.as_ref().map_or(0, |s| s.bootstrap_expect);
    let lacks_servers = servers < expected as usize;
    let mut finding = AGENT.problem(complaint);
    if lacks_servers {
        let known = format!(": it knows {servers} of the {expected} servers of bootstrap_expect");
        finding.message.push_str(&known);
    }
    if lacks_servers || peers.is_empty() {
        finding = finding.fix(match config.server {
            Some(_) => "tumen server join ADDRESS  # of another server",
            None => "tumen node config -update-servers ADDRESS  # of a server",
        });
        let mut tried = addresses::to_join(env, config).await;
        tried.retain(|finding| finding.status.is_bad());
        return [vec![finding], tried].concat();
    }
    vec![finding]
}

/// The agent may still believe in a leader, and hears nothing to the contrary.
fn lost_quorum(voters: &[SocketAddr], own: AgentPorts, peers: &[Peer]) -> Option<Finding> {
    let answers = |voter: &&SocketAddr| {
        let is_it = |peer: &Peer| peer.ports.rpc == **voter && peer.there.rpc == Probe::Open;
        **voter == own.rpc || peers.iter().any(is_it)
    };
    let (reached, all) = (voters.iter().filter(answers).count(), voters.len());
    if all == 0 || reached > all / 2 {
        return None;
    }
    let text = format!(
        "only {reached} of {all} servers can be reached from here, which is no quorum: without \
         one, nothing can be changed or scheduled"
    );
    let recover = "tumen operator raft recover -help  # only if the others will never return";
    Some(AGENT.problem(text).fix(recover))
}

#[cfg(test)]
mod tests {
    use super::super::peers::tests::{peer, ports};
    use super::*;

    #[test]
    fn half_of_the_voters_are_no_quorum() {
        let mut peers = [peer(2), peer(3), peer(4)];
        peers[1].there.rpc = Probe::Refused;
        peers[2].there.rpc = Probe::Blocked;
        let is_lost = |voters: &[u8]| {
            let voters: Vec<_> = voters.iter().map(|number| ports(*number).rpc).collect();
            lost_quorum(&voters, ports(1), &peers).is_some()
        };
        assert!(!is_lost(&[]) && !is_lost(&[1]) && !is_lost(&[1, 2, 3]));
        assert!(is_lost(&[1, 3, 4]) && is_lost(&[1, 2, 3, 4]));
    }
}
