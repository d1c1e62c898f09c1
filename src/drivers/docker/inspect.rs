//! Reads the engine's descriptions of containers. Unknown values are not errors.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::engine::{Engine, EngineError, escaped};
use crate::ExitResult;

/// The full description of a container.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Inspect {
    pub(super) id: String,
    pub(super) state: State,
    pub(super) config: Config,
    pub(super) network_settings: NetworkSettings,
    /// On the machine of the engine.
    pub(super) resolv_conf_path: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct NetworkSettings {
    networks: Option<BTreeMap<String, Endpoint>>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Endpoint {
    #[serde(rename = "IPAddress")]
    pub(super) ip_address: String,
    #[serde(rename = "GlobalIPv6Address")]
    pub(super) ipv6_address: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct State {
    pub(super) status: String,
    pub(super) running: bool,
    pub(super) pid: i64,
    #[serde(rename = "OOMKilled")]
    pub(super) oom_killed: bool,
    pub(super) exit_code: i32,
    pub(super) error: String,
    pub(super) started_at: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Config {
    pub(super) labels: Option<BTreeMap<String, String>>,
}

impl Inspect {
    pub(super) async fn of(engine: &Engine, container: &str) -> Result<Self, EngineError> {
        let path = format!("/containers/{}/json", escaped(container));
        engine.get(&path).await
    }

    pub(super) fn label(&self, key: &str) -> &str {
        let labels = self.config.labels.as_ref();
        labels.and_then(|l| l.get(key)).map_or("", String::as_str)
    }

    /// The container's addresses in its first network; empty if it has none.
    pub(super) fn endpoint(&self) -> Endpoint {
        let networks = self.network_settings.networks.as_ref();
        let first = networks.and_then(|all| all.values().next());
        first.cloned().unwrap_or_default()
    }

    pub(super) fn is_in(&self, network: &str) -> bool {
        let networks = self.network_settings.networks.as_ref();
        networks.is_some_and(|all| all.contains_key(network))
    }

    /// How the container ended; `None` if it is running or was never started.
    pub(super) fn exit(&self) -> Option<ExitResult> {
        let state = &self.state;
        // Podman says that a container which is being stopped does not run.
        if state.running || ["created", "stopping"].contains(&state.status.as_str()) {
            return None;
        }
        let err = if state.oom_killed {
            Some("OOM Killed".to_string())
        } else if !state.error.is_empty() {
            Some(state.error.clone())
        } else if state.exit_code != 0 {
            Some(format!(
                "Docker container exited with non-zero exit code: {}",
                state.exit_code
            ))
        } else {
            None
        };
        Some(ExitResult {
            exit_code: state.exit_code,
            signal: 0,
            oom_killed: state.oom_killed,
            err,
        })
    }
}

/// A container in a list.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Listed {
    pub(super) id: String,
    pub(super) names: Vec<String>,
    pub(super) labels: Option<BTreeMap<String, String>>,
}

/// All containers with this value of a label, running or not.
pub(super) async fn labelled(
    engine: &Engine,
    label: &str,
    value: &str,
) -> Result<Vec<Listed>, EngineError> {
    let filters = serde_json::json!({ "label": [format!("{label}={value}")] });
    let filters = escaped(&filters.to_string());
    engine
        .get(&format!("/containers/json?all=1&filters={filters}"))
        .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_exit_of_a_container_is_explained() {
        let exit = |json: &str| serde_json::from_str::<Inspect>(json).unwrap().exit();
        assert_eq!(
            exit(r#"{"State": {"Running": true, "Status": "new word"}}"#),
            None
        );
        assert_eq!(exit(r#"{"State": {"Status": "created"}}"#), None);
        let stopping = r#"{"State": {"Running": false, "Status": "stopping"}}"#;
        assert_eq!(exit(stopping), None);
        let good = exit(r#"{"State": {"Status": "exited", "ExitCode": 0}}"#).unwrap();
        assert_eq!(good, ExitResult::default());
        let oom = exit(r#"{"State": {"ExitCode": 137, "OOMKilled": true}}"#).unwrap();
        assert!(oom.oom_killed && oom.err.as_deref() == Some("OOM Killed"));
        assert_eq!(
            exit(r#"{"State": {"ExitCode": 3}}"#).unwrap().err.unwrap(),
            "Docker container exited with non-zero exit code: 3"
        );
    }
}
