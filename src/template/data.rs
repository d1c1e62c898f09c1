//! What templates read from the cluster.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use tumen_model::AllocId;
use tumen_model::catalog::CatalogQuery;
use tumen_model::job::connect::{MeshService, ProxyIdentity};
use tumen_model::time::Timestamp;

/// How many values the templates of a task may read. The client watches each.
pub const READS_MAX: usize = 2048;

/// Something that a template reads.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Dependency {
    /// → [`Data::Variable`]
    Variable { namespace: String, path: String },
    /// All variables whose paths start with `prefix`, without their items. → [`Data::Variables`]
    Variables { namespace: String, prefix: String },
    /// The instances of a service, healthy or not. → [`Data::Service`]
    Service { namespace: String, name: String },
    /// All services; the namespace can be `*`. → [`Data::Services`]
    Services { namespace: String },
    /// Services as Consul's functions see them. → [`Data::Service`] with a name, else
    /// [`Data::Services`]
    Catalog(CatalogQuery),
    /// → [`Data::Nodes`]
    Nodes,
    /// A file of the task, by the path that the template has for it. The caller must refuse paths
    /// outside of the task's directories. → [`Data::File`]
    File { path: String },
    /// The token of a task; no template can read it. → [`Data::Token`]
    Token {
        alloc: AllocId,
        task: String,
        identity: String,
    },
    /// The certificate of a sidecar proxy; no template can read it. → [`Data::Certificate`]
    Certificate { alloc: AllocId, task: String },
    /// The services that may connect to this one; no template can read it. → [`Data::Sources`]
    Sources(MeshService),
    /// The instances of all sidecar proxies; no template can read it. → [`Data::Service`]
    Proxies,
    /// The Vault token of the task; no template can read it. → [`Data::Token`]
    VaultToken,
    /// A secret in Vault. With `parameters`, each `key=value`, it is the result of a write. →
    /// [`Data::Secret`]
    VaultSecret {
        path: String,
        parameters: Vec<String>,
    },
    /// The names below a path in Vault. → [`Data::Names`]
    VaultNames { path: String },
}

impl Dependency {
    /// Whether it is in Vault, where each task has its own rights.
    pub fn is_in_vault(&self) -> bool {
        match self {
            Self::VaultToken | Self::VaultSecret { .. } | Self::VaultNames { .. } => true,
            Self::Variable { .. }
            | Self::Variables { .. }
            | Self::Service { .. }
            | Self::Services { .. }
            | Self::Catalog(_)
            | Self::Nodes
            | Self::File { .. }
            | Self::Token { .. }
            | Self::Certificate { .. }
            | Self::Proxies
            | Self::Sources(_) => false,
        }
    }
}

impl fmt::Display for Dependency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Variable { namespace, path } => {
                write!(f, "variable `{path}` in namespace `{namespace}`")
            }
            Self::Variables { namespace, prefix } => {
                write!(f, "variables below `{prefix}` in namespace `{namespace}`")
            }
            Self::Service { namespace, name } => {
                write!(f, "service `{name}` in namespace `{namespace}`")
            }
            Self::Services { namespace } => write!(f, "services in namespace `{namespace}`"),
            Self::Catalog(query) => {
                match &query.name {
                    Some(name) => write!(f, "service `{name}`")?,
                    None => f.write_str("services")?,
                }
                let namespace = query.scope.namespace();
                namespace.map_or(Ok(()), |name| write!(f, " in namespace `{name}`"))
            }
            Self::Nodes => f.write_str("list of nodes"),
            Self::File { path } => write!(f, "file `{path}`"),
            Self::Token { identity, .. } => write!(f, "token of the identity `{identity}`"),
            Self::Certificate { task, .. } => write!(f, "certificate of the proxy `{task}`"),
            Self::Sources(service) => write!(f, "intentions for service `{}`", service.name),
            Self::Proxies => f.write_str("list of proxies"),
            Self::VaultToken => f.write_str("Vault token"),
            Self::VaultSecret { path, .. } => write!(f, "Vault secret `{path}`"),
            Self::VaultNames { path } => write!(f, "Vault secrets below `{path}`"),
        }
    }
}

/// The current value of a [`Dependency`].
#[derive(Clone, Debug, PartialEq)]
pub enum Data {
    /// `None`: it does not exist.
    Variable(Option<Variable>),
    /// The items are empty.
    Variables(Vec<Variable>),
    Service(Vec<Instance>),
    Services(Vec<ServiceSummary>),
    Nodes(Vec<NodeInfo>),
    /// `None`: it does not exist.
    File(Option<Vec<u8>>),
    /// `None`: the cluster gives none.
    Token(Option<String>),
    /// `None`: the cluster gives none.
    Certificate(Option<ProxyIdentity>),
    /// Patterns; `None`: all may.
    Sources(Option<Vec<String>>),
    /// `None`: it does not exist.
    Secret(Option<VaultSecret>),
    Names(Vec<String>),
    /// The value cannot be read, for this reason.
    Failed(String),
}

impl Data {
    /// About the bytes that a template looks at when it reads this.
    pub(crate) fn size(&self) -> usize {
        /// A short string with its allocation.
        const FIELD: usize = 32;
        let texts = |texts: &[String]| texts.iter().map(|text| FIELD + text.len()).sum::<usize>();
        let map = |map: &BTreeMap<String, String>| {
            let entries = map
                .iter()
                .map(|(key, value)| FIELD + key.len() + value.len());
            entries.sum::<usize>()
        };
        match self {
            Self::Variable(variable) => variable.as_ref().map_or(0, |found| map(&found.items)),
            Self::Variables(all) => all.iter().map(|one| FIELD + one.path.len()).sum(),
            Self::Service(all) => all
                .iter()
                .map(|one| FIELD + texts(&one.tags) + map(&one.meta))
                .sum(),
            Self::Services(all) => all.iter().map(|one| FIELD + texts(&one.tags)).sum(),
            Self::Nodes(all) => all.iter().map(|one| FIELD + map(&one.meta)).sum(),
            Self::File(content) => content.as_ref().map_or(0, Vec::len),
            Self::Secret(secret) => secret.as_ref().map_or(0, |found| map(&found.items())),
            Self::Names(names) => texts(names),
            Self::Token(_) | Self::Certificate(_) | Self::Sources(_) | Self::Failed(_) => 0,
        }
    }
}

/// A response of Vault.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct VaultSecret {
    pub data: serde_json::Value,
    /// Empty: Vault has not made it for the task.
    pub lease_id: String,
    /// In seconds.
    pub lease_duration: i64,
    pub renewable: bool,
    pub request_id: String,
    pub warnings: Vec<String>,
    /// The token that the request has made, as Vault describes it; null: none.
    pub auth: serde_json::Value,
}

impl VaultSecret {
    /// The values in it. The second version of the key-value store has them one level deeper.
    pub fn items(&self) -> BTreeMap<String, String> {
        let inner = &self.data["data"];
        let is_versioned = inner.is_object() && self.data["metadata"].is_object();
        let items = if is_versioned { inner } else { &self.data };
        let items = items.as_object().into_iter().flatten();
        let text = |value: &serde_json::Value| match value {
            serde_json::Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        items
            .map(|(key, value)| (key.clone(), text(value)))
            .collect()
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Variable {
    pub namespace: String,
    pub path: String,
    pub items: BTreeMap<String, String>,
    pub create_index: u64,
    pub modify_index: u64,
    pub create_time: Timestamp,
    pub modify_time: Timestamp,
}

/// An instance of a service.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Instance {
    pub id: String,
    pub name: String,
    pub namespace: String,
    pub address: String,
    pub port: u16,
    pub tags: Vec<String>,
    pub meta: BTreeMap<String, String>,
    pub job_id: String,
    pub alloc_id: String,
    pub node_id: String,
    pub datacenter: String,
    /// `passing`, `warning` or `critical`.
    pub status: String,
}

/// A service in the list of all services.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ServiceSummary {
    pub name: String,
    pub namespace: String,
    /// Those of all its instances.
    pub tags: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeInfo {
    pub id: String,
    pub name: String,
    pub address: String,
    pub datacenter: String,
    pub meta: BTreeMap<String, String>,
}

/// The values that are known already.
pub trait Values {
    /// `None`: not read yet.
    fn get(&self, dependency: &Dependency) -> Option<Arc<Data>>;
}

impl Values for BTreeMap<Dependency, Arc<Data>> {
    fn get(&self, dependency: &Dependency) -> Option<Arc<Data>> {
        self.get(dependency).cloned()
    }
}
