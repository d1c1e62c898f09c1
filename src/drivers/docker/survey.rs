//! Asks an engine about itself, without a driver and without changing anything.

use std::io::ErrorKind;

use serde::Deserialize;
use tokio_util::sync::CancellationToken;

use super::abilities::{Abilities, Reported};
use super::engine::{Engine, EngineError};
use super::{DockerOptions, EngineKind, STARTUP_MAX};
use tumen_env::{Clock, TaskSet, timeout};

/// What an engine says about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Survey {
    pub version: String,
    pub is_rootless: bool,
    /// The controllers of cgroups that its containers lack.
    pub lacking: Vec<&'static str>,
    /// That of its default network.
    pub bridge_mtu: Option<u16>,
}

/// Why an engine did not respond.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct SurveyError {
    message: String,
    /// Whether it has no socket.
    pub is_missing: bool,
    /// A command that is likely to help.
    pub fix: String,
}

impl Survey {
    pub async fn of(clock: &dyn Clock, options: &DockerOptions) -> Result<Self, SurveyError> {
        let tasks = TaskSet::new(CancellationToken::new());
        let engine = Engine::of(options.kind, &options.endpoint, tasks.clone());
        let found = timeout(clock, STARTUP_MAX, Self::ask(&engine, options.kind)).await;
        let found = found.unwrap_or_else(|_| Err(EngineError::timeout(STARTUP_MAX)));
        tasks.shutdown().await;
        let error = match found {
            Ok(survey) => return Ok(survey),
            Err(error) => error,
        };
        let (kind, socket) = (options.kind, engine.socket_error().await);
        let fix = match socket {
            Some((ErrorKind::NotFound, _)) => match kind {
                EngineKind::Docker => "apt install docker.io  # or: systemctl start docker".into(),
                EngineKind::Podman => kind.start_command().into(),
            },
            Some((ErrorKind::PermissionDenied, ref group)) => {
                format!("usermod -aG {group} USER  # the agent's; then start it anew")
            }
            Some(_) | None => kind.start_command().replace(" start ", " restart "),
        };
        Err(SurveyError {
            message: error.to_string(),
            is_missing: matches!(socket, Some((ErrorKind::NotFound, _))),
            fix,
        })
    }

    async fn ask(engine: &Engine, kind: EngineKind) -> Result<Self, EngineError> {
        let info: Info = engine.get("/info").await?;
        // An engine can be configured without this network.
        let bridge: Network = engine.get("/networks/bridge").await.unwrap_or_default();
        let abilities = Abilities::of(engine, kind, &info.abilities).await?;
        Ok(Self {
            version: info.server_version,
            is_rootless: abilities.is_rootless,
            lacking: abilities.lacking,
            bridge_mtu: bridge.options.mtu.parse().ok(),
        })
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Info {
    server_version: String,
    #[serde(flatten)]
    abilities: Reported,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Network {
    options: NetworkOptions,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct NetworkOptions {
    #[serde(rename = "com.docker.network.driver.mtu")]
    mtu: String,
}
