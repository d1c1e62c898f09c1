//! Chooses what an agent serves on its rpc port.

use std::sync::Arc;

use super::server_role::RunningServer;
use tumen_client::Client;
use tumen_federation::{Federation, RegionService, TunnelSender};
use tumen_rpc::serve::Services;
use tumen_rpc::{
    AgentApi, AgentService, AgentStreams, Api, ApiService, ConnKind, NodeService, Permits,
};

/// The services on the rpc port.
pub(super) fn rpc_services(
    server: Option<&RunningServer>,
    client: Option<&Client>,
    agent: &Arc<dyn AgentApi>,
    (api, permits): (&Arc<dyn Api>, &Permits),
    (federation, tunnels): (&Federation, TunnelSender),
) -> Services {
    let local = Arc::new(AgentService::new(agent.clone()).with_permits(permits.clone()));
    let mut services = Services::new().with(ConnKind::Agent, local);
    if let Some(server) = server {
        let (own, forwarding) = (server.own.clone(), server.forwarding.clone());
        let api = ApiService::new(own, forwarding, server.root_keys.clone());
        let regions = Arc::new(RegionService {
            federation: federation.clone(),
            agent: agent.clone(),
            api: server.forwarding.clone(),
            authoritative_region: server.authoritative_region.clone(),
            http: tunnels,
        });
        services = services
            .with(ConnKind::Region, regions.clone())
            .with_tunnels(regions)
            .with(ConnKind::Raft, server.consensus.service())
            .with(ConnKind::Snapshot, server.consensus.service())
            .with(ConnKind::Api, Arc::new(api));
    }
    let client = client.map(|client| {
        let service = NodeService::new(Arc::new(client.clone()));
        Arc::new(service.with_permits(permits.clone()))
    });
    if let Some(client) = &client {
        services = services.with(ConnKind::Node, client.clone());
    }
    services.with_streams(Arc::new(AgentStreams {
        agent: agent.clone(),
        api: api.clone(),
        client,
        permits: permits.clone(),
    }))
}
