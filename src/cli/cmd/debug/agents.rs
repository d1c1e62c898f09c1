//! Chooses the agents that `operator debug` records.

use crate::error::CommandError;
use crate::http_client::{ApiError, Call, Client};
use crate::values;
use tumen_dto::agent::AgentMembers;
use tumen_dto::node::NodeListStub;

/// Which agents to record.
#[derive(Debug, clap::Args)]
pub struct AgentFlags {
    /// Names or ids of servers, separated by commas; also `leader` or `all`
    #[arg(long, value_name = "SERVERS", default_value = "all")]
    server_id: String,
    /// Names, ids or prefixes of nodes, separated by commas; also `all`
    #[arg(long, value_name = "NODES", default_value = "all")]
    node_id: String,
    /// Only nodes of this class
    #[arg(long, value_name = "CLASS")]
    node_class: Option<String>,
    /// Maximum number of nodes; 0 for no limit
    #[arg(long, value_name = "N", default_value = "10", value_parser = values::number::<usize>)]
    max_nodes: usize,
}

/// An agent to record.
pub struct Agent {
    /// Its directory in the archive.
    pub dir: String,
    /// The query parameter that names it.
    parameter: (&'static str, String),
}

impl Agent {
    fn new(role: &str, parameter: &'static str, id: &str) -> Self {
        // Agents choose their names, which must not choose where files are written.
        let name = id.replace('/', "_").replace("..", "_");
        Self {
            dir: format!("{role}/{name}"),
            parameter: (parameter, id.to_owned()),
        }
    }

    /// A request about this agent.
    pub fn get<'a>(&self, client: &'a Client, path: &str) -> Call<'a> {
        client.get(path).query(self.parameter.0, &self.parameter.1)
    }
}

impl AgentFlags {
    /// The agents; one with both roles is recorded once. What cannot be listed is added to `errors`,
    /// because a cluster with problems must be recorded, too.
    pub fn choose(&self, client: &Client, errors: &mut String) -> Result<Vec<Agent>, CommandError> {
        let mut note = |what: &str, error: ApiError| errors.push_str(&format!("{what}: {error}\n"));
        let members = client.get("/v1/agent/members").read();
        let members: AgentMembers = members.map_err(|e| note("servers", e)).unwrap_or_default();
        let servers = self.servers(&members)?;
        let nodes = client.get("/v1/nodes").query("stale", true).read();
        let mut nodes = match nodes.map_err(|e| note("nodes", e)) {
            Ok(nodes) => self.nodes(nodes)?,
            Err(()) => Vec::new(),
        };
        let region = &members.server_region;
        nodes.retain(|node| !servers.contains(&format!("{}.{region}", node.name)));
        if self.max_nodes > 0 && nodes.len() > self.max_nodes {
            let left_out = nodes.split_off(self.max_nodes).len();
            errors.push_str(&format!("{left_out} more nodes: see -max-nodes\n"));
        }
        let servers = servers
            .iter()
            .map(|id| Agent::new("server", "server_id", id));
        let nodes = nodes.iter().map(|n| Agent::new("client", "node_id", &n.id));
        Ok(servers.chain(nodes).collect())
    }

    fn servers(&self, known: &AgentMembers) -> Result<Vec<String>, CommandError> {
        let mut chosen = Vec::new();
        for wanted in names(&self.server_id) {
            let full = format!("{wanted}.{}", known.server_region);
            let found = known.members.iter().filter(|member| match wanted {
                "all" => {
                    member.status == "alive"
                        && member.tags.get("region") == Some(&known.server_region)
                }
                _ => {
                    [wanted, &full].contains(&&*member.name)
                        || member.tags.get("id").is_some_and(|id| id == wanted)
                }
            });
            let before = chosen.len();
            chosen.extend(found.map(|member| member.name.clone()));
            match wanted {
                "leader" => chosen.push(wanted.to_owned()),
                "all" => {}
                _ if chosen.len() == before => return Err(unknown("server", wanted)),
                _ => {}
            }
        }
        chosen.sort();
        chosen.dedup();
        Ok(chosen)
    }

    fn nodes(&self, mut nodes: Vec<NodeListStub>) -> Result<Vec<NodeListStub>, CommandError> {
        let is_named = |node: &NodeListStub, wanted: &str| match wanted {
            "all" => node.status == "ready",
            _ => node.name == wanted || node.id.starts_with(wanted),
        };
        for wanted in names(&self.node_id).filter(|wanted| *wanted != "all") {
            if !nodes.iter().any(|node| is_named(node, wanted)) {
                return Err(unknown("node", wanted));
            }
        }
        nodes.retain(|node| {
            names(&self.node_id).any(|wanted| is_named(node, wanted))
                && (self.node_class.as_ref()).is_none_or(|class| *class == node.node_class)
        });
        Ok(nodes)
    }
}

fn names(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|n| !n.is_empty())
}

fn unknown(role: &str, name: &str) -> CommandError {
    CommandError::new(format!("No {role} {name:?} found"))
}
