//! Whether the agent is part of a cluster, and if not, whether it reaches the members to join.

use std::io::ErrorKind;

use futures_util::future::join_all;

use super::peers::{PROBE_MAX, Peer};
use super::ports::PORTS;
use super::{Check, list};
use crate::config::Config;
use crate::join;
use tumen_dto::doctor::Finding;
use tumen_env::Env;
use tumen_rpc::AgentApi;

const AGENT: Check = Check("agent");

/// What the agent's own health check complains of.
pub(super) fn unhealthy(agent: &dyn AgentApi) -> Option<String> {
    let (client, server) = agent.health();
    let failed = server.into_iter().chain(client).find(|health| !health.ok);
    failed.map(|health| health.message)
}

pub(super) async fn findings(
    env: &Env,
    config: &Config,
    agent: &dyn AgentApi,
    peers: &[Peer],
) -> Vec<Finding> {
    let Some(complaint) = unhealthy(agent) else {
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
        let mut tried = join_addresses(env, config).await;
        tried.retain(|finding| finding.status.is_bad());
        return [vec![finding], tried].concat();
    }
    vec![finding]
}

/// Whether the addresses that the configuration names accept connections.
pub(super) async fn join_addresses(env: &Env, config: &Config) -> Vec<Finding> {
    let given: Vec<_> = config.join.once.iter().chain(&config.join.retry).collect();
    if given.is_empty() {
        return vec![PORTS.skipped("the configuration names no member to join")];
    }
    join_all(given.into_iter().map(|addr| join_address(env, addr))).await
}

async fn join_address(env: &Env, given: &str) -> Finding {
    let addrs = match join::resolve(env, given).await {
        Ok(addrs) => addrs,
        Err(error) => return PORTS.problem(tumen_model::error_chain(&error)),
    };
    let tries = addrs.iter().map(|addr| env.net.connect(*addr, PROBE_MAX));
    let errors: Vec<_> = join_all(tries)
        .await
        .into_iter()
        .filter_map(Result::err)
        .collect();
    if errors.len() < addrs.len() {
        return PORTS.ok(format!("{given}, a member to join, accepts connections"));
    }
    let cause = if errors
        .iter()
        .any(|e| e.kind() == ErrorKind::ConnectionRefused)
    {
        "no agent listens there"
    } else {
        "its machine is down, or a firewall drops the packets"
    };
    let text = format!("could not connect to {}, to join: {cause}", list(&addrs));
    PORTS
        .problem(text)
        .fix(super::ports::on(given, "tumen doctor"))
}
