//! Converts the autopilot configuration and the health of the servers.

use std::time::Duration;

use super::super::operator::{AutopilotConfiguration, AutopilotHealth, AutopilotServer};
use super::super::time::DurationString;
use tumen_model::Timestamp;
use tumen_model::cluster::autopilot::AutopilotConfig;
use tumen_rpc::api::{ClusterHealth, ServerHealth};

/// The autopilot configuration.
pub fn autopilot_config(config: &AutopilotConfig) -> AutopilotConfiguration {
    AutopilotConfiguration {
        last_contact_threshold: DurationString(config.last_contact_threshold),
        server_stabilization_time: DurationString(config.server_stabilization_time),
        cleanup_dead_servers: config.cleanup_dead_servers,
        max_trailing_logs: config.max_trailing_logs,
        min_quorum: config.min_quorum,
        create_index: config.create_index,
        modify_index: config.modify_index,
        ..AutopilotConfiguration::default()
    }
}

/// The autopilot configuration in a request.
pub fn autopilot_config_of(request: &AutopilotConfiguration) -> AutopilotConfig {
    AutopilotConfig {
        cleanup_dead_servers: request.cleanup_dead_servers,
        last_contact_threshold: request.last_contact_threshold.0,
        max_trailing_logs: request.max_trailing_logs,
        min_quorum: request.min_quorum,
        server_stabilization_time: request.server_stabilization_time.0,
        ..AutopilotConfig::default()
    }
}

/// The health of the servers.
pub fn cluster_health(health: &ClusterHealth, region: &str) -> AutopilotHealth {
    let voters = health.servers.iter().filter(|s| s.voter);
    AutopilotHealth {
        failure_tolerance: i64::from(health.failure_tolerance),
        healthy: health.healthy,
        leader: super::id_or_empty(health.leader),
        servers: health.servers.iter().map(|s| server(s, region)).collect(),
        voters: voters.map(|s| s.id.to_string()).collect(),
    }
}

fn server(server: &ServerHealth, region: &str) -> AutopilotServer {
    let second = Duration::from_secs(1).as_nanos() as i64;
    let since = server.stable_since.unwrap_or_default();
    AutopilotServer {
        last_contact: tumen_model::text::duration::format(server.last_contact),
        id: server.id.to_string(),
        name: format!("{}.{region}", server.name),
        address: server.addr.clone(),
        serf_status: server.status.as_str().to_owned(),
        version: server.build.clone(),
        leader: server.leader,
        last_term: server.last_term,
        last_index: server.last_index,
        healthy: server.healthy,
        voter: server.voter,
        stable_since: Timestamp(since.0 - since.0.rem_euclid(second)).into(),
    }
}
