//! Services, their health checks, and their registrations.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Index;
use super::ids::{AllocId, JobId, Namespace, NodeId};
use super::level::{HintSince, Since, UnitSince, VariantSince};

/// A service of a group or task. It is registered in native service discovery while the allocation
/// runs.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Service {
    pub name: String,
    /// The task that it belongs to, if its block is inside a task.
    pub task: Option<String>,
    /// A port label or a number; empty: no port.
    pub port: String,
    pub address_mode: AddressMode,
    /// An address to register instead of the node's; empty: none.
    pub address: String,
    pub tags: Vec<String>,
    pub canary_tags: Vec<String>,
    pub meta: BTreeMap<String, String>,
    pub canary_meta: BTreeMap<String, String>,
    pub checks: Vec<Check>,
    pub on_update: OnUpdate,
    #[serde(with = "Since::<3>")]
    pub consul: ConsulSettings,
}

/// The longest name of a service.
pub const NAME_MAX: usize = 63;

/// Whether DNS can ask for a service of this name: letters, digits and dashes, and no dash at either
/// end.
pub fn is_dns_label(name: &str) -> bool {
    let inside = |c: char| c.is_ascii_alphanumeric() || c == '-';
    !name.is_empty()
        && name.len() <= NAME_MAX
        && name.chars().all(inside)
        && !name.starts_with('-')
        && !name.ends_with('-')
}

/// The settings of a service that only Consul uses. They have no effect; the API returns them as
/// they were registered.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ConsulSettings {
    /// Whether the provider is `consul`.
    pub is_provider: bool,
    /// Empty: `default`.
    pub cluster: String,
    pub enable_tag_override: bool,
    pub kind: String,
    pub tagged_addresses: BTreeMap<String, String>,
    /// (passing, warning)
    pub weights: Option<(u32, u32)>,
    /// The `connect` block in the JSON of the API; empty: none. What it asks for is in the task of the
    /// service's proxy.
    pub connect: String,
}

impl ConsulSettings {
    /// The service's provider in the API.
    pub fn provider(&self) -> &'static str {
        if self.is_provider { "consul" } else { "nomad" }
    }

    /// The name of the Consul cluster in the API.
    pub fn cluster(&self) -> &str {
        if self.cluster.is_empty() {
            "default"
        } else {
            &self.cluster
        }
    }
}

/// Which address a service registers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum AddressMode {
    #[default]
    Auto,
    Host,
    Driver,
    Alloc,
    #[serde(with = "UnitSince::<4>")]
    AllocIpv6,
}

impl AddressMode {
    /// The name in job files and in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::Host => "host",
            Self::Driver => "driver",
            Self::Alloc => "alloc",
            Self::AllocIpv6 => "alloc_ipv6",
        }
    }

    /// Whether it means the task itself, if its group has a network of its own.
    pub fn is_inside(self) -> bool {
        matches!(self, Self::Driver | Self::Alloc | Self::AllocIpv6)
    }
}

/// Whether a deployment waits for the service's checks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum OnUpdate {
    #[default]
    RequireHealthy,
    Ignore,
    /// Waits until no check is critical.
    #[serde(with = "UnitSince::<3>")]
    IgnoreWarnings,
}

impl OnUpdate {
    /// The name in job files and in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::RequireHealthy => "require_healthy",
            Self::Ignore => "ignore",
            Self::IgnoreWarnings => "ignore_warnings",
        }
    }
}

/// A health check that the client runs.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Check {
    pub name: String,
    pub kind: CheckKind,
    /// Overrides the service's port; empty: the service's.
    pub port: String,
    pub interval: Duration,
    pub timeout: Duration,
    pub on_update: OnUpdate,
    pub restart: Option<CheckRestart>,
    #[serde(with = "Since::<3>")]
    pub thresholds: CheckThresholds,
    /// What counts before the first result; `None`: the check is pending.
    #[serde(with = "Since::<3>")]
    pub initial_status: Option<ServiceHealth>,
    /// For people; without effect.
    #[serde(with = "Since::<3>")]
    pub notes: String,
    /// Whether the check passes by the proxy of its service.
    #[serde(with = "Since::<3>")]
    pub expose: bool,
    /// Whose address is checked; `Auto`: the host's.
    #[serde(with = "Since::<3>")]
    pub address_mode: AddressMode,
}

impl Check {
    /// Whether the agent connects to the task itself, if its group has a network of its own.
    pub fn is_inside(&self) -> bool {
        self.expose || self.address_mode.is_inside()
    }
}

/// How many results in a row change the status of a check. 0 and 1: the first one does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CheckThresholds {
    pub success_before_passing: u32,
    pub failures_before_critical: u32,
    /// 0: the same as `failures_before_critical`, so that failures give no warning.
    pub failures_before_warning: u32,
}

/// The type of a check.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum CheckKind {
    /// Opens a connection.
    Tcp,
    /// Sends a request; a status below 400 passes.
    Http {
        path: String,
        method: String,
        body: String,
        headers: BTreeMap<String, Vec<String>>,
        tls: bool,
        tls_skip_verify: bool,
        /// Empty: the address that is checked.
        #[serde(with = "Since::<3>")]
        tls_server_name: String,
    },
    /// Asks a gRPC server for its health.
    Grpc(#[serde(with = "VariantSince::<3>")] GrpcCheck),
    /// Runs a command in a task.
    Script(#[serde(with = "VariantSince::<3>")] ScriptCheck),
}

/// A check by a command, whose exit code is the status.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ScriptCheck {
    pub command: String,
    pub args: Vec<String>,
    /// Empty: the only task of the group.
    pub task: String,
}

/// A check by the gRPC health protocol.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct GrpcCheck {
    /// Empty: the whole server.
    pub service: String,
    pub tls: bool,
    pub tls_skip_verify: bool,
    /// Empty: the address that is checked.
    pub tls_server_name: String,
}

/// When a failing check restarts its task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CheckRestart {
    /// The number of consecutive failures; above 0.
    pub limit: u32,
    /// Failures within this time after a start do not count.
    pub grace: Duration,
    /// Whether only the status critical counts as a failure.
    #[serde(with = "Since::<3>")]
    pub ignore_warnings: bool,
}

/// One running instance of a service in service discovery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceRegistration {
    /// `_nomad-task-<alloc>-<group or task>-<service>-<port label>`.
    pub id: String,
    pub name: String,
    pub namespace: Namespace,
    pub node_id: NodeId,
    pub datacenter: String,
    pub job_id: JobId,
    pub alloc_id: AllocId,
    pub tags: Vec<String>,
    pub address: String,
    pub port: u16,
    pub create_index: Index,
    pub modify_index: Index,
    #[serde(with = "Since::<3>")]
    pub health: ServiceHealth,
    #[serde(with = "Since::<3>")]
    pub meta: BTreeMap<String, String>,
    /// For a service of the mesh, and for the service that its proxy registers.
    #[serde(with = "HintSince::<6>")]
    pub sidecar: Option<Box<Sidecar>>,
}

/// How an instance of a service of the mesh can be reached from outside of its group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sidecar {
    /// The name in the certificate of its proxy.
    pub service: String,
    /// Where the proxy accepts connections.
    pub address: String,
    pub port: u16,
    /// The numbers of the port that the proxy leads to: in the group's network, and on the node.
    pub service_ports: Vec<u16>,
    /// The ports that lead into the group without the proxy, from every node.
    pub published_ports: Vec<u16>,
    /// Whether the registered address is that of the node, whose other ports belong to others.
    pub has_node_address: bool,
}

/// The health of a service instance: the worst status of its checks.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub enum ServiceHealth {
    /// Also without checks.
    #[default]
    Passing,
    Warning,
    Critical,
}

impl ServiceHealth {
    /// The name in job files and in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Passing => "passing",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}
