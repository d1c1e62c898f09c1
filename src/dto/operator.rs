//! Raft, autopilot and scheduler settings.

use super::time::DurationString;
use super::{Rfc3339Time, nullable};

wire! {
    /// `GET /v1/operator/raft/configuration`
    pub struct RaftConfiguration {
        pub index: u64,
        #[serde(with = "nullable")]
        pub servers: Vec<RaftServer>,
    }

    /// One server of the Raft cluster.
    pub struct RaftServer {
        pub address: String,
        #[serde(rename = "ID")]
        pub id: String,
        pub leader: bool,
        pub node: String,
        pub raft_protocol: String,
        pub voter: bool,
    }

    /// `GET /v1/operator/scheduler/configuration`
    pub struct SchedulerConfigurationResponse {
        pub index: u64,
        pub known_leader: bool,
        pub last_contact: i64,
        pub next_token: String,
        pub scheduler_config: SchedulerConfiguration,
    }

    /// Cluster-wide settings of the scheduler.
    pub struct SchedulerConfiguration {
        pub create_index: u64,
        pub memory_oversubscription_enabled: bool,
        pub modify_index: u64,
        pub node_limit_for_feasibility_checks: i64,
        pub pause_eval_broker: bool,
        pub preemption_config: PreemptionConfig,
        pub reject_job_registration: bool,
        /// `binpack` or `spread`
        pub scheduler_algorithm: String,
    }

    /// Which schedulers may preempt.
    pub struct PreemptionConfig {
        pub batch_scheduler_enabled: bool,
        pub service_scheduler_enabled: bool,
        pub sys_batch_scheduler_enabled: bool,
        pub system_scheduler_enabled: bool,
    }

    /// `PUT /v1/operator/scheduler/configuration`
    pub struct SchedulerSetResponse {
        pub index: u64,
        pub updated: bool,
    }

    /// `/v1/operator/autopilot/configuration`
    pub struct AutopilotConfiguration {
        pub last_contact_threshold: DurationString,
        pub server_stabilization_time: DurationString,
        pub cleanup_dead_servers: bool,
        pub max_trailing_logs: u64,
        pub min_quorum: u32,
        pub enable_redundancy_zones: bool,
        pub disable_upgrade_migration: bool,
        pub enable_custom_upgrades: bool,
        pub create_index: u64,
        pub modify_index: u64,
    }

    /// `PUT /v1/operator/raft/transfer-leadership`
    pub struct LeadershipTransfer {
        pub from: LeadershipSide,
        pub to: LeadershipSide,
        /// Whether the target was already the leader.
        pub noop: bool,
        pub err: Option<String>,
    }

    /// `GET /v1/operator/tls`: whether a live agent speaks TLS.
    pub struct AgentTls {
        pub name: String,
        /// `client` or `server`
        pub role: String,
        /// The address of its HTTP API.
        pub address: String,
        /// Why it does not speak TLS, or not in this cluster; otherwise empty.
        pub problem: String,
    }

    /// `/v1/operator/secure`: how far an open cluster has become a secure one.
    pub struct FirstSteps {
        /// Whether there is a management token.
        pub has_token: bool,
        /// The server that makes the certificates.
        pub first_server: String,
    }

    /// `PUT /v1/operator/secure`
    pub struct FirstToken {
        /// The secret of the first management token.
        #[serde(rename = "SecretID")]
        pub secret_id: String,
    }

    /// `GET /v1/operator/tls/authorities`: a certificate authority that the agents trust.
    pub struct TlsAuthority {
        #[serde(rename = "ID")]
        pub id: String,
        pub create_time: Rfc3339Time,
        /// The agents with a certificate of this authority.
        pub agents: Vec<String>,
    }

    /// The old or the new leader of a transfer.
    pub struct LeadershipSide {
        #[serde(rename = "ID")]
        pub id: String,
        pub address: String,
    }

    /// `GET /v1/operator/autopilot/health`
    pub struct AutopilotHealth {
        pub failure_tolerance: i64,
        pub healthy: bool,
        pub leader: String,
        #[serde(with = "nullable")]
        pub servers: Vec<AutopilotServer>,
        #[serde(with = "nullable")]
        pub voters: Vec<String>,
    }

    /// The health of a server.
    pub struct AutopilotServer {
        /// A duration string such as `0s`.
        pub last_contact: String,
        #[serde(rename = "ID")]
        pub id: String,
        pub name: String,
        pub address: String,
        pub serf_status: String,
        pub version: String,
        pub leader: bool,
        pub last_term: u64,
        pub last_index: u64,
        pub healthy: bool,
        pub voter: bool,
        pub stable_since: Rfc3339Time,
    }
}
