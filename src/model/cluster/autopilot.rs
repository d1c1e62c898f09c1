//! The settings of autopilot, which adds, promotes and removes Raft servers.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::Index;

/// Cluster-wide autopilot settings. Names and defaults are Nomad's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AutopilotConfig {
    /// Whether failed servers are removed.
    pub cleanup_dead_servers: bool,
    /// A server is unhealthy when its last response is older than this.
    pub last_contact_threshold: Duration,
    /// A server is unhealthy when its log is behind the leader's by more entries than
    /// this.
    pub max_trailing_logs: u64,
    /// Servers are only removed while at least this many voters remain.
    pub min_quorum: u32,
    /// How long a new server must be healthy before it becomes a voter.
    pub server_stabilization_time: Duration,
    pub create_index: Index,
    pub modify_index: Index,
}

impl Default for AutopilotConfig {
    fn default() -> Self {
        Self {
            cleanup_dead_servers: true,
            last_contact_threshold: Duration::from_millis(200),
            max_trailing_logs: 250,
            min_quorum: 0,
            server_stabilization_time: Duration::from_secs(10),
            create_index: 1,
            modify_index: 1,
        }
    }
}
