//! Serves Consul's API, and tells tasks where it is.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::join_all;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::config::{Addrs, Config};
use super::subsystem::Subsystem;
use super::tls::AgentTls;
use tumen_drivers::task_env::CONSUL_ADDRESS_ATTRIBUTE;
use tumen_env::Listener;
use tumen_http::App;
use tumen_model::NodeId;
use tumen_model::catalog::CatalogNode;
use tumen_proxy::consul::{COMPATIBLE_VERSION, ConsulApi, LocalAgent};
use tumen_rpc::AclStatus;

/// Serves `listeners`, if there are any, with the TLS and the limits of the HTTP API.
pub(super) fn start(
    listeners: Vec<Box<dyn Listener>>,
    (app, tls): (&App, &AgentTls),
    acl_status: watch::Receiver<AclStatus>,
    process: &CancellationToken,
) -> Option<Subsystem> {
    if listeners.is_empty() {
        return None;
    }
    let info = app.agent.info();
    let mut members = app.agent.members().into_values();
    let own = members.find(|member| member.record.rpc_addr == info.rpc_addr);
    let own = own.map(|member| member.record.id).unwrap_or_default();
    let agent = LocalAgent {
        node: CatalogNode {
            id: info.node_id.unwrap_or(NodeId(own)),
            name: info.name.clone(),
            address: info.rpc_addr.ip().to_string(),
            datacenter: info.datacenter.clone(),
        },
        is_server: info.server,
        acl_status,
    };
    let api = ConsulApi::new(&app.env, app.api.clone(), app.own_api.clone(), agent);
    let api = Arc::new(api);
    let shared = api.clone();
    let answer: tumen_http::ConsulApi =
        Arc::new(move |request, caller| shared.clone().answer(request, caller).boxed());
    let token = process.child_token();
    let servers = join_all(listeners.into_iter().map(|listener| {
        let listener = tls.http_listener(listener);
        tumen_http::serve_consul(listener, app.clone(), answer.clone(), token.clone())
    }));
    let stop = token.clone();
    let run = async move {
        tokio::join!(servers, api.run(stop));
    };
    Some(Subsystem::start("consul", token, process, run))
}

/// The address at which tasks reach the API, if it is served. `advertised`: those of the agent.
pub(super) fn address(config: &Config, advertised: Addrs) -> Option<SocketAddr> {
    let first = *config.consul.first()?;
    let of_node = config.client.as_ref().and_then(|client| client.host_ip);
    let of_node: IpAddr = of_node.unwrap_or(advertised.rpc.ip());
    Some(if first.ip().is_unspecified() {
        SocketAddr::new(of_node, first.port())
    } else {
        first
    })
}

/// The attributes that Nomad gives a node with Consul, and the address of the API.
pub(super) fn attributes(config: &Config, advertised: Addrs) -> BTreeMap<String, String> {
    let Some(address) = address(config, advertised) else {
        return BTreeMap::new();
    };
    let scheme = if config.tls.http { "https://" } else { "" };
    let pairs = [
        ("consul.version", COMPATIBLE_VERSION.to_string()),
        ("consul.datacenter", config.datacenter.clone()),
        ("consul.server", config.server.is_some().to_string()),
        ("unique.consul.name", config.name.clone()),
        (CONSUL_ADDRESS_ATTRIBUTE, format!("{scheme}{address}")),
    ];
    pairs.map(|(key, value)| (key.to_string(), value)).into()
}
