//! The catalog as programs that were written for Consul see it: the services of all namespaces and
//! those of the agents, by names in which capital and small letters are the same.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::{Namespace, Node, NodeId, ServiceRegistration};

/// A part of the catalog.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CatalogQuery {
    /// `None`: all services.
    pub name: Option<String>,
    pub scope: Scope,
}

/// Which namespaces count, of those whose services the caller may read.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Scope {
    /// All together. Jobs outside of `default` have no share in the names of the agents.
    All,
    /// For each name, this namespace if it has the name, else `default` if that has it, else all
    /// others. A name of the agents stands for them, and for the instances of this namespace.
    From(Namespace),
    /// This one alone. The agents belong to `default`.
    Only(Namespace),
}

impl CatalogQuery {
    /// The whole catalog, with its nodes.
    pub fn all() -> Self {
        Self {
            name: None,
            scope: Scope::All,
        }
    }

    /// One service. All spellings of its name give equal queries.
    pub fn named(name: &str, scope: Scope) -> Self {
        Self {
            name: Some(folded(name)),
            scope,
        }
    }
}

impl Scope {
    /// The namespace that it names.
    pub fn namespace(&self) -> Option<&Namespace> {
        match self {
            Self::All => None,
            Self::From(namespace) | Self::Only(namespace) => Some(namespace),
        }
    }
}

/// The spelling by which the catalog compares names.
pub fn folded(name: &str) -> String {
    name.to_ascii_lowercase()
}

/// The result of a [`CatalogQuery`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listing {
    /// Healthy or not.
    pub instances: Vec<ServiceRegistration>,
    /// The machines that are not down: only for [`CatalogQuery::all`], and callers that may read
    /// nodes.
    pub nodes: Vec<CatalogNode>,
}

/// The machine of a client or a server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CatalogNode {
    /// What [`ServiceRegistration::node_id`] refers to.
    pub id: NodeId,
    pub name: String,
    pub address: String,
    pub datacenter: String,
}

/// Whether an instance is a port of an agent. It has no namespace, job or allocation.
pub fn is_agent(instance: &ServiceRegistration) -> bool {
    instance.namespace.as_str().is_empty()
}

/// The names of the agents' own services.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AgentNames {
    pub server: String,
    pub client: String,
}

impl Default for AgentNames {
    fn default() -> Self {
        Self {
            server: "nomad".to_string(),
            client: "nomad-client".to_string(),
        }
    }
}

impl AgentNames {
    pub fn contains(&self, name: &str) -> bool {
        self.server.eq_ignore_ascii_case(name) || self.client.eq_ignore_ascii_case(name)
    }
}

/// How an agent appears in the catalog.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Advertising {
    pub is_hidden: bool,
    /// They follow the tag that names the port.
    pub tags: Vec<String>,
}

impl Advertising {
    const HIDDEN: &str = "tumen.service.hidden";
    const TAG: &str = "tumen.service.tag.";

    /// The attributes with which a client tells the servers.
    pub fn attributes(&self) -> impl Iterator<Item = (String, String)> {
        let hidden = (Self::HIDDEN.to_string(), true.to_string());
        let tags = self.tags.iter().enumerate();
        let tags = tags.map(|(at, tag)| (format!("{}{at}", Self::TAG), tag.clone()));
        tags.chain(self.is_hidden.then_some(hidden))
    }

    pub fn of_node(node: &Node) -> Self {
        let tags = (0..).map_while(|at: usize| node.attributes.get(&format!("{}{at}", Self::TAG)));
        Self {
            is_hidden: node.attributes.contains_key(Self::HIDDEN),
            tags: tags.cloned().collect(),
        }
    }
}

/// A port of an agent, before it becomes an instance.
pub struct AgentPort<'a> {
    /// `server` or `client`.
    pub role: &'a str,
    /// `http`, `rpc` or `serf`.
    pub tag: &'a str,
    pub addr: SocketAddr,
    pub node: NodeId,
    pub datacenter: &'a str,
    pub is_alive: bool,
}

impl AgentPort<'_> {
    /// Its instance in the service `name`, with further tags.
    pub fn instance(&self, name: &str, tags: &[String]) -> ServiceRegistration {
        let own = [self.tag.to_string()];
        ServiceRegistration {
            id: format!("_nomad-{}-{}-{}", self.role, self.node, self.tag),
            name: name.to_string(),
            namespace: "".into(),
            node_id: self.node,
            datacenter: self.datacenter.to_string(),
            job_id: "".into(),
            alloc_id: crate::AllocId(uuid::Uuid::nil()),
            tags: [&own[..], tags].concat(),
            address: self.addr.ip().to_string(),
            port: self.addr.port(),
            create_index: 1,
            modify_index: 1,
            health: if self.is_alive {
                crate::ServiceHealth::Passing
            } else {
                crate::ServiceHealth::Critical
            },
            meta: [("external-source".to_string(), "nomad".to_string())].into(),
            sidecar: None,
        }
    }
}
