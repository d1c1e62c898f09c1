//! The agent, the members of the gossip, and the keyring.

use std::collections::BTreeMap;

use super::nullable;

/// `GET /v1/agent/self`; its keys are lower case.
#[derive(Clone, Debug, Default, PartialEq, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct AgentSelf {
    /// The effective configuration.
    pub config: serde_json::Value,
    pub member: AgentMember,
    /// Section, key, value.
    pub stats: BTreeMap<String, BTreeMap<String, String>>,
}

wire! {
    /// A member of the gossip pool.
    pub struct AgentMember {
        /// Without a port.
        pub addr: String,
        pub delegate_cur: u8,
        pub delegate_max: u8,
        pub delegate_min: u8,
        /// `<node>.<region>`
        pub name: String,
        /// The gossip port.
        pub port: u16,
        pub protocol_cur: u8,
        pub protocol_max: u8,
        pub protocol_min: u8,
        /// `alive`, `leaving`, `left` or `failed`
        pub status: String,
        #[serde(with = "nullable")]
        pub tags: BTreeMap<String, String>,
    }

    /// `GET /v1/agent/members`
    pub struct AgentMembers {
        #[serde(with = "nullable")]
        pub members: Vec<AgentMember>,
        #[serde(rename = "ServerDC")]
        pub server_dc: String,
        pub server_name: String,
        pub server_region: String,
    }
}

wire! {
    /// `PUT /v1/agent/keyring/…`
    pub struct KeyringRequest {
        pub key: String,
    }

    /// `/v1/agent/keyring/…`
    pub struct KeyringResponse {
        /// Errors by member.
        pub messages: BTreeMap<String, String>,
        /// How many members have each key.
        pub keys: BTreeMap<String, u32>,
        /// How many members use each key.
        pub primary_keys: BTreeMap<String, u32>,
        pub num_nodes: u32,
    }
}

/// `GET /v1/agent/health`; roles that the agent does not have are left out.
#[derive(Clone, Debug, Default, PartialEq, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct AgentHealth {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client: Option<RoleHealth>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server: Option<RoleHealth>,
}

/// The health of an agent as client or server.
#[derive(Clone, Debug, Default, PartialEq, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct RoleHealth {
    pub message: String,
    pub ok: bool,
}

/// `PUT /v1/agent/join`
#[derive(Clone, Debug, Default, PartialEq, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct JoinResponse {
    pub error: String,
    pub num_joined: u32,
    pub warning: String,
}

/// `/v1/agent/host`
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct HostDataResponse {
    #[serde(rename = "AgentID")]
    pub agent_id: String,
    pub host_data: HostData,
}

/// Facts about the machine of an agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct HostData {
    /// By directory: the root and the data directory.
    pub disk: BTreeMap<String, HostDiskUsage>,
    pub environment: BTreeMap<String, String>,
    /// The content of `/etc/hosts`.
    pub hosts: String,
    pub network: Vec<BTreeMap<String, String>>,
    #[serde(rename = "OS")]
    pub os: String,
    pub resolv_conf: String,
}

/// The size of a file system, and how much of it is used.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct HostDiskUsage {
    #[serde(rename = "DiskMB")]
    pub disk_mb: u64,
    #[serde(rename = "UsedMB")]
    pub used_mb: u64,
}

/// `/v1/agent/schedulers`
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct SchedulerWorkers {
    pub schedulers: Vec<SchedulerWorker>,
    pub server_id: String,
}

/// One of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct SchedulerWorker {
    pub enabled_schedulers: Vec<String>,
    pub id: String,
    pub started: super::Rfc3339Time,
    pub status: String,
    pub workload_status: String,
}

/// `/v1/agent/schedulers/config`
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct SchedulerWorkerConfig {
    pub enabled_schedulers: Vec<String>,
    pub num_schedulers: i64,
    pub server_id: String,
}
