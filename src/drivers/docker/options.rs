//! How the driver behaves on this node: `plugin "docker" { config { … } }` in the agent's
//! configuration, which validates it.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use super::engine::SOCKET;
use super::socket;
use crate::DEFAULT_CAPABILITIES;
use tumen_model::job::driver_config::LoggingConfig;
use tumen_model::text::address::IpRange;

/// The socket of podman's service.
const PODMAN_SOCKET: &str = "/run/podman/podman.sock";

/// The engine behind the driver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EngineKind {
    Docker,
    /// Podman's interface that is compatible with Docker's.
    Podman,
}

impl EngineKind {
    /// The name of the driver.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Docker => "docker",
            Self::Podman => "podman",
        }
    }

    /// The name of the product.
    pub fn product(self) -> &'static str {
        match self {
            Self::Docker => "Docker",
            Self::Podman => "podman",
        }
    }

    /// The name of the engine in messages.
    pub(super) fn title(self) -> &'static str {
        match self {
            Self::Docker => "Docker engine",
            Self::Podman => "podman service",
        }
    }

    /// How to start it.
    pub(super) fn start_command(self) -> &'static str {
        match self {
            Self::Docker => "systemctl start docker",
            Self::Podman => "systemctl start podman.socket",
        }
    }

    /// The setting with the path of its socket.
    pub(super) fn socket_setting(self) -> &'static str {
        match self {
            Self::Docker => "endpoint in plugin \"docker\"",
            Self::Podman => "socket_path in plugin \"nomad-driver-podman\"",
        }
    }

    /// The block of the driver's settings.
    pub(super) fn plugin(self) -> &'static str {
        match self {
            Self::Docker => "docker",
            Self::Podman => "nomad-driver-podman",
        }
    }
}

/// The settings of the driver.
#[derive(Clone, Debug, PartialEq)]
pub struct DockerOptions {
    /// The IPv6 addresses in the network of the node.
    pub bridge_subnet_ipv6: Option<IpRange>,
    pub kind: EngineKind,
    /// Default: `DOCKER_HOST`, or the socket of a rootless engine. Empty: the default socket.
    pub endpoint: String,
    /// The path of Docker's `config.json`; `None`: that of the agent's user.
    pub auth_config: Option<PathBuf>,
    /// The `NAME` of `docker-credential-NAME`, the last place to look for credentials.
    pub auth_helper: String,
    pub gc_image: bool,
    pub gc_image_delay: Duration,
    pub gc_container: bool,
    pub volumes_enabled: bool,
    pub volumes_selinux_label: String,
    pub allow_privileged: bool,
    pub allow_caps: Vec<String>,
    /// The modes that tasks may set for their namespaces without `allow_privileged`, by namespace
    /// (`pid`, `ipc`, `userns`, `uts`). `*` stands for any text.
    pub allowed_modes: BTreeMap<String, Vec<String>>,
    pub allow_runtimes: Vec<String>,
    pub pids_limit: i64,
    /// The limit for pulling an image, unless the task has its own.
    pub image_pull_timeout: Duration,
    pub pull_activity_timeout: Duration,
    pub disable_log_collection: bool,
    /// The engine's log driver for tasks without their own.
    pub logging: LoggingConfig,
    pub oom_score_adj: i64,
}

impl DockerOptions {
    /// The defaults of `podman`, whose plugin restricts tasks less than `docker` does.
    pub fn podman() -> Self {
        Self {
            kind: EngineKind::Podman,
            endpoint: socket::of_user(PODMAN_SOCKET, "podman/podman.sock")
                .unwrap_or_else(|| format!("unix://{PODMAN_SOCKET}")),
            volumes_enabled: true,
            allow_privileged: true,
            allow_caps: vec!["all".to_string()],
            ..Self::default()
        }
    }
}

impl Default for DockerOptions {
    fn default() -> Self {
        Self {
            kind: EngineKind::Docker,
            endpoint: default_endpoint(|name| std::env::var(name).unwrap_or_default()),
            auth_config: None,
            auth_helper: String::new(),
            gc_image: true,
            gc_image_delay: Duration::from_secs(180),
            gc_container: true,
            volumes_enabled: false,
            volumes_selinux_label: String::new(),
            allow_privileged: false,
            allow_caps: DEFAULT_CAPABILITIES.map(str::to_string).to_vec(),
            allowed_modes: BTreeMap::new(),
            allow_runtimes: vec!["runc".to_string(), "nvidia".to_string()],
            pids_limit: 0,
            image_pull_timeout: Duration::from_secs(300),
            pull_activity_timeout: Duration::from_secs(120),
            disable_log_collection: false,
            logging: LoggingConfig::default(),
            oom_score_adj: 0,
            bridge_subnet_ipv6: None,
        }
    }
}

/// The engine that Docker's own tools use, according to the environment.
fn default_endpoint(var: impl Fn(&str) -> String) -> String {
    let host = var("DOCKER_HOST");
    match host.strip_prefix("tcp://") {
        None if host.is_empty() => socket::of_user(SOCKET, "docker.sock").unwrap_or_default(),
        Some(rest) if !var("DOCKER_TLS_VERIFY").is_empty() => format!("https://{rest}"),
        Some(_) | None => host,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_environment_can_demand_tls() {
        let endpoint = |host: &str, tls: &str| {
            default_endpoint(|name| match name {
                "DOCKER_HOST" => host.to_string(),
                "DOCKER_TLS_VERIFY" => tls.to_string(),
                other => panic!("unexpected variable {other}"),
            })
        };
        assert_eq!(endpoint("tcp://h:2376", ""), "tcp://h:2376");
        assert_eq!(endpoint("tcp://h:2376", "1"), "https://h:2376");
        assert_eq!(endpoint("unix:///s", "1"), "unix:///s");
    }
}
