//! The API of one agent: its configuration, gossip members, health and logs.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};

use super::reach::{AgentPorts, Reach};
use super::{Inspection, LogFrames, NodeError};
use tumen_env::{LogRing, Metrics};
use tumen_model::cluster::workers::{WorkerConfig, WorkerStatus};
use tumen_model::text::address::IpRange;
use tumen_model::{Caller, Members, NodeId, Timestamp};

/// One agent. `http` uses the one in its process, and reaches others over the pool.
pub trait AgentApi: Send + Sync {
    fn info(&self) -> Arc<AgentInfo>;
    /// The metadata of its node in the configuration, which can be reloaded.
    fn node_meta(&self) -> BTreeMap<String, String>;
    /// The counters of `agent-info`: section → key → value.
    fn stats(&self) -> BTreeMap<String, BTreeMap<String, String>>;
    /// All agents that gossip knows.
    fn members(&self) -> Members;
    /// Waits until the members or the leader change after this call.
    fn changed(&self) -> BoxFuture<'static, ()>;
    /// The servers that its client uses.
    fn servers(&self) -> Vec<SocketAddr>;
    /// The leader's rpc address, if one is known.
    fn leader(&self) -> Option<SocketAddr>;
    /// The rpc addresses of the servers in the Raft cluster.
    fn peers(&self) -> Vec<SocketAddr>;
    /// Joins the gossip cluster through these addresses; returns how many responded.
    fn join(&self, addrs: Vec<String>) -> BoxFuture<'_, Result<usize, AgentError>>;
    /// Marks a failed member as left; `prune` also removes it from the member list.
    fn force_leave(&self, name: String, prune: bool) -> BoxFuture<'_, Result<(), AgentError>>;
    /// Changes this agent's gossip encryption keys; returns the keys, the one in use first.
    fn keyring(&self, op: KeyringOp) -> BoxFuture<'_, Result<Vec<String>, AgentError>>;
    /// [`keyring`](Self::keyring) on every member.
    fn keyring_of_all(&self, op: KeyringOp) -> BoxFuture<'_, KeyringReport>;
    /// [`keyring_of_all`](Self::keyring_of_all) for a caller, whose right the members check.
    fn keyring_of_all_for(&self, op: KeyringOp, _caller: Caller) -> BoxFuture<'_, KeyringReport> {
        self.keyring_of_all(op)
    }
    /// The health of its client and its server, in this order; `None` without the role.
    fn health(&self) -> (Option<Health>, Option<Health>);
    /// Which agents of the cluster speak TLS on their rpc port.
    fn tls_of_all(&self) -> BoxFuture<'_, Vec<MemberTls>>;
    /// The agent's metrics, with those that are only measured when somebody asks for them.
    fn metrics(&self) -> &Metrics;
    /// Reads the configuration again, as SIGHUP does.
    fn reload(&self) -> BoxFuture<'_, Result<(), AgentError>>;
    /// The recent and future log lines, for `monitor`.
    fn logs(&self) -> &LogRing;
    /// Responds to an inspection. The right to it must have been checked.
    fn inspect(&self, what: Inspection) -> BoxFuture<'_, Result<LogFrames, NodeError>>;
    /// The time on its wall clock, if it tells.
    fn time(&self) -> Option<Timestamp> {
        None
    }
    /// Probes the ports of the agent that asks for it from the address `sender`.
    fn probe(&self, _: AgentPorts, _sender: IpAddr) -> BoxFuture<'_, Result<Reach, AgentError>> {
        Box::pin(async { Err(AgentError::Failed("it probes no ports".to_owned())) })
    }
    /// The scheduler workers; `None` if the agent is not a server.
    fn workers(&self) -> Option<WorkerStatus>;
    /// Changes the scheduler workers until the agent restarts.
    fn set_workers(&self, config: WorkerConfig) -> Result<(), AgentError>;
}

/// An agent's identity and configuration.
#[derive(Clone, Debug)]
pub struct AgentInfo {
    pub name: String,
    pub region: String,
    pub datacenter: String,
    pub version: String,
    pub revision: String,
    pub server: bool,
    pub client: bool,
    pub dev: bool,
    /// The id of its client's node, if it has one.
    pub node_id: Option<NodeId>,
    pub http_addr: SocketAddr,
    pub rpc_addr: SocketAddr,
    pub serf_addr: SocketAddr,
    pub data_dir: String,
    pub bind_addr: String,
    pub log_level: String,
    pub bootstrap_expect: u32,
    pub ui_enabled: bool,
    pub cli_hints: bool,
    pub http_max_conns_per_client: u32,
    pub node_class: String,
    pub node_pool: String,
    pub response_headers: BTreeMap<String, String>,
    /// Whether `/v1/metrics` contains the usage of allocations.
    pub publish_allocation_metrics: bool,
    /// Whether it contains the usage of the machine.
    pub publish_node_metrics: bool,
    /// The origins whose web pages may use the HTTP API.
    pub allowed_origins: Vec<String>,
    /// The proxies that are believed from whom they pass on a request.
    pub trusted_proxies: Vec<IpRange>,
    /// Whether the http port speaks TLS.
    pub https: bool,
    /// Whether the rpc port does.
    pub rpc_tls: bool,
    /// The SHA-256 hash of the authority's certificate, in secure clusters.
    pub authority: Option<[u8; 32]>,
    /// Whether requests to this agent need a token: by its configuration, or by the cluster's state.
    pub acl_enabled: bool,
    /// Whether tasks use Vault.
    pub vault_enabled: bool,
    /// Whether it may be profiled although access is not controlled.
    pub debug_enabled: bool,
}

/// An operation on the gossip encryption keys. Append only.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyringOp {
    List,
    Install(String),
    Use(String),
    Remove(String),
}

/// The combined result of a [`KeyringOp`] on all members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyringReport {
    /// Error messages by member name.
    pub failures: BTreeMap<String, String>,
    /// How many members have each key.
    pub keys: BTreeMap<String, u32>,
    /// How many members use each key.
    pub primary: BTreeMap<String, u32>,
    pub members: u32,
}

/// Whether a live agent speaks TLS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberTls {
    pub name: String,
    pub server: bool,
    pub http_addr: SocketAddr,
    /// Why it does not, or not in this cluster; `None`: it does.
    pub problem: Option<String>,
}

/// The health of a role; if it is not `ok`, `message` is the reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Health {
    pub ok: bool,
    pub message: String,
}

/// Why an agent did not carry out a request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum AgentError {
    #[error("{0}")]
    Failed(String),
    #[error("this agent is not a server")]
    NotServer,
    #[error("this agent is not a client")]
    NotClient,
    #[error("no member is named `{0}`")]
    NoSuchMember(String),
}
