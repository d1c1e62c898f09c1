//! The agents' own services. They are not stored: clients are the nodes of the state, and servers
//! are members of the gossip pool.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use crate::Ctx;
use tumen_env::{Clock, timeout};
use tumen_model::catalog::{Advertising, AgentNames, AgentPort, CatalogNode};
use tumen_model::{
    ClusterView, Member, MemberStatus, Members, Node, NodeId, NodeStatus, ServiceRegistration,
};
use tumen_rpc::api::Read;
use tumen_state::Snapshot;

/// How long a read that lists servers waits at most. Their changes have no index, so it cannot know
/// of one that came just before it.
const SERVERS_WAIT_MAX: Duration = Duration::from_secs(30);

pub(super) fn names(ctx: &Ctx) -> Cow<'_, AgentNames> {
    let configured = ctx.cluster.as_ref().map(|c| Cow::Borrowed(&c.agent_names));
    configured.unwrap_or_default()
}

/// The servers that have not left.
fn servers(members: &Members) -> Vec<Member> {
    let stays = |m: &Member| matches!(m.status, MemberStatus::Alive | MemberStatus::Failed);
    let servers = members.values().filter(|m| m.record.server.is_some());
    servers.filter(|m| stays(m)).cloned().collect()
}

/// The agents of the region.
pub(super) struct Agents {
    clients: Vec<Arc<Node>>,
    servers: Vec<Member>,
    of_servers: Advertising,
}

impl Agents {
    pub(super) fn of(ctx: &Ctx, view: &Snapshot) -> Self {
        let cluster = ctx.cluster.as_ref();
        Self {
            clients: view.nodes(),
            servers: cluster.map_or_else(Vec::new, |c| servers(&c.members.borrow())),
            of_servers: cluster.map(|c| c.advertising.clone()).unwrap_or_default(),
        }
    }

    /// The node of a server that is a client, too.
    fn node_of(&self, server: &Member) -> Option<&Arc<Node>> {
        let record = &server.record;
        let same = |node: &&Arc<Node>| node.rpc_addr == record.rpc_addr && node.name == record.name;
        let nodes = self.clients.iter().filter(same);
        nodes.max_by_key(|node| node.create_index)
    }

    fn id_of(&self, server: &Member) -> NodeId {
        let node = self.node_of(server);
        node.map_or(NodeId(server.record.id), |node| node.id)
    }

    pub(super) fn instances(
        &self,
        names: &AgentNames,
    ) -> impl Iterator<Item = ServiceRegistration> {
        let servers = self.servers.iter().filter(|_| !self.of_servers.is_hidden);
        let servers = servers.flat_map(|server| {
            let (record, node) = (&server.record, self.id_of(server));
            let ports = [
                ("http", record.http_addr),
                ("rpc", record.rpc_addr),
                ("serf", record.serf_addr),
            ];
            ports.map(|(tag, addr)| {
                let port = AgentPort {
                    role: "server",
                    tag,
                    addr,
                    node,
                    datacenter: &record.datacenter,
                    is_alive: server.status == MemberStatus::Alive,
                };
                port.instance(&names.server, &self.of_servers.tags)
            })
        });
        // As with the services of its allocations, those of a lost node are gone.
        let clients = self.clients.iter().filter(|n| !n.status.hides_services());
        let clients = clients.filter_map(|node| {
            let Advertising { is_hidden, tags } = Advertising::of_node(node);
            let port = AgentPort {
                role: "client",
                tag: "http",
                addr: node.http_addr,
                node: node.id,
                datacenter: &node.datacenter,
                is_alive: node.status == NodeStatus::Ready,
            };
            (!is_hidden).then(|| port.instance(&names.client, &tags))
        });
        servers.chain(clients)
    }

    pub(super) fn nodes(&self) -> Vec<CatalogNode> {
        let is_listed = |node: &&Arc<Node>| !node.status.hides_services();
        let clients = self.clients.iter().filter(is_listed);
        let clients = clients.map(|node| CatalogNode {
            id: node.id,
            name: node.name.clone(),
            address: node.host_ip.clone(),
            datacenter: node.datacenter.clone(),
        });
        let servers = self.servers.iter();
        let servers = servers.filter(|server| self.node_of(server).filter(is_listed).is_none());
        let servers = servers.map(|server| CatalogNode {
            id: self.id_of(server),
            name: server.record.name.clone(),
            address: server.record.rpc_addr.ip().to_string(),
            datacenter: server.record.datacenter.clone(),
        });
        clients.chain(servers).collect()
    }
}

/// Ends the wait of a read that lists servers.
pub(in crate::ops) struct ServerWatch(Option<(watch::Receiver<Members>, Vec<Member>)>);

impl ServerWatch {
    pub(in crate::ops) fn of(ctx: &Ctx, read: &Read) -> Self {
        let (Read::Catalog(query), Some(cluster)) = (read, &ctx.cluster) else {
            return Self(None);
        };
        let (name, own) = (query.name.as_ref(), &cluster.agent_names.server);
        let lists_servers = name.is_none_or(|name| name.eq_ignore_ascii_case(own));
        Self(lists_servers.then(|| (cluster.members.clone(), servers(&cluster.members.borrow()))))
    }

    /// Never returns for other reads.
    pub(in crate::ops) async fn may_have_changed(&mut self, clock: &dyn Clock) {
        let Some((members, known)) = &mut self.0 else {
            return std::future::pending().await;
        };
        let changed = async {
            while servers(&members.borrow_and_update()) == *known {
                crate::changed(members).await;
            }
        };
        // Boxed: all other blocking reads would be larger by it.
        Box::pin(timeout(clock, SERVERS_WAIT_MAX, changed))
            .await
            .ok();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use tumen_env::Env;
    use tumen_model::testing::{node, uuid};
    use tumen_model::{MemberRecord, ServerRole, ServiceHealth};

    /// Servers with the names and addresses of the nodes 1, 2, and so on.
    fn members(statuses: &[MemberStatus]) -> Members {
        let member = |(number, status): (u128, &MemberStatus)| {
            let node = node(number);
            let record = MemberRecord {
                id: uuid(number + 10),
                name: node.name,
                region: "global".to_string(),
                datacenter: node.datacenter,
                server: Some(ServerRole {
                    expect: 3,
                    cluster: None,
                }),
                client: false,
                http_addr: node.http_addr,
                rpc_addr: node.rpc_addr,
                serf_addr: ([127, 0, 0, 1], 4648).into(),
                build: String::new(),
                revision: String::new(),
                protocol: (1, 1),
                version: 0,
            };
            let status = *status;
            (record.id, Member { record, status })
        };
        (1..).zip(statuses).map(member).collect()
    }

    #[test]
    fn only_servers_that_are_alive_are_healthy() {
        use MemberStatus::{Alive, Failed, Left};
        let agents = Agents {
            clients: vec![Arc::new(node(1))],
            servers: servers(&members(&[Alive, Failed, Left])),
            of_servers: Advertising::default(),
        };
        let names = AgentNames::default();
        let all: Vec<_> = agents
            .instances(&names)
            .filter(|i| i.name == "nomad")
            .collect();
        let shown = |i: &ServiceRegistration| (i.node_id.0, i.tags.concat(), i.port, i.health);
        let expected = [(1, ServiceHealth::Passing), (12, ServiceHealth::Critical)];
        let expected = expected.into_iter().flat_map(|(id, health)| {
            let ports = [("http", 4646), ("rpc", 4647), ("serf", 4648)];
            ports.map(|(tag, port)| (uuid(id), tag.to_string(), port, health))
        });
        assert_eq!(
            all.iter().map(shown).collect::<Vec<_>>(),
            expected.collect::<Vec<_>>()
        );
        assert_eq!(agents.nodes().len(), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn a_failed_server_ends_the_wait() {
        let (env, alive) = (Env::sim(1), members(&[MemberStatus::Alive]));
        let (gossip, known) = watch::channel(alive.clone());
        let mut watch = ServerWatch(Some((known, servers(&alive))));
        gossip.send_replace(alive);
        assert!(watch.may_have_changed(&*env.clock).now_or_never().is_none());
        gossip.send_replace(members(&[MemberStatus::Failed]));
        assert!(watch.may_have_changed(&*env.clock).now_or_never().is_some());
    }
}
