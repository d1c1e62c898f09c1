//! What an engine cannot do, because it runs without root or the kernel lacks something.

use bollard::models::HostConfig;
use serde::Deserialize;

use super::engine::{Engine, EngineError};
use super::{EngineKind, Inner};

const ROOTLESS: &str = "rootless: tasks cannot look up names of the cluster";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Abilities {
    /// Its networks are then in a namespace of its own.
    pub(super) is_rootless: bool,
    /// The user of a rootless engine, unless the agent has the same.
    other_user: Option<u32>,
    /// The controllers of cgroups that its containers lack.
    pub(super) lacking: Vec<&'static str>,
}

/// The part of `/info` that tells.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Reported {
    security_options: Option<Vec<String>>,
    memory_limit: Option<bool>,
    #[serde(rename = "CPUShares")]
    cpu_shares: Option<bool>,
    #[serde(rename = "CPUSet")]
    cpu_set: Option<bool>,
    pids_limit: Option<bool>,
}

/// Podman's own description. The other one has the controllers of the machine instead of the user's.
#[derive(Default, Deserialize)]
#[serde(default)]
struct PodmanInfo {
    host: PodmanHost,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PodmanHost {
    cgroup_controllers: Option<Vec<String>>,
}

impl Abilities {
    pub(super) async fn of(
        engine: &Engine,
        kind: EngineKind,
        info: &Reported,
    ) -> Result<Self, EngineError> {
        let mut options = info.security_options.iter().flatten();
        let is_rootless = options.any(|option| option == "name=rootless");
        let mut has = [
            ("cpu", info.cpu_shares),
            ("cpuset", info.cpu_set),
            ("memory", info.memory_limit),
            ("pids", info.pids_limit),
        ];
        if is_rootless && kind == EngineKind::Podman {
            let own: PodmanInfo = engine.get("/v4.0.0/libpod/info").await?;
            let controllers = own.host.cgroup_controllers.unwrap_or_default();
            for (name, has) in &mut has {
                *has = Some(controllers.iter().any(|controller| controller == name));
            }
        }
        // With root, only the controller for memory is commonly turned off.
        let counts = |name: &str| is_rootless || name == "memory";
        let lacking = has
            .into_iter()
            .filter(|(name, has)| *has == Some(false) && counts(name));
        let peer = if is_rootless {
            engine.peer().await?
        } else {
            None
        };
        let agent = rustix::process::geteuid().as_raw();
        Ok(Self {
            other_user: peer
                .map(|peer| peer.uid())
                .filter(|user| ![0, agent].contains(user)),
            is_rootless,
            lacking: lacking.map(|(name, _)| name).collect(),
        })
    }

    /// `Healthy`, with what tasks do not get.
    pub(super) fn description(&self) -> String {
        if let Some(user) = self.other_user {
            return format!(
                "Healthy, but rootless as user {user}, who cannot read the directories of tasks: \
                 run the agent as that user"
            );
        }
        let lacking = self.lacking.join(", ");
        match (self.is_rootless, lacking.is_empty()) {
            (false, true) => "Healthy".to_string(),
            (false, false) => format!(
                "Healthy, but without a limit of {lacking}: boot the kernel with cgroup_enable=memory"
            ),
            (true, true) => format!("Healthy, but {ROOTLESS}"),
            (true, false) => format!(
                "Healthy, but {ROOTLESS}, and have no limit of {lacking} \
                 (set Delegate=cpu cpuset memory pids for user@.service)"
            ),
        }
    }

    /// Leaves out the limits for which a rootless engine would refuse the container.
    pub(super) fn restrict(&self, host: &mut HostConfig) {
        let lacks = |controller| self.is_rootless && self.lacking.contains(&controller);
        if lacks("cpu") {
            (host.cpu_shares, host.cpu_period, host.cpu_quota) = (None, None, None);
        }
        if lacks("cpuset") {
            host.cpuset_cpus = None;
        }
        if lacks("memory") {
            (host.memory, host.memory_reservation) = (None, None);
            (host.memory_swap, host.memory_swappiness) = (None, None);
        }
        if lacks("pids") {
            host.pids_limit = None;
        }
    }
}

impl Inner {
    /// As of the last fingerprint, if there was one.
    pub(super) async fn abilities(&self) -> Result<Abilities, EngineError> {
        let known = self.abilities.lock().clone();
        match known {
            Some(known) => Ok(known),
            None => self.learn_abilities(&self.engine.get("/info").await?).await,
        }
    }

    pub(super) async fn learn_abilities(&self, info: &Reported) -> Result<Abilities, EngineError> {
        // Podman's second description is as slow as the first, and holds for the user's whole session.
        let known = self.abilities.lock().clone();
        let is_lasting =
            |known: &Abilities| known.is_rootless && self.options.kind == EngineKind::Podman;
        if let Some(known) = known.filter(is_lasting) {
            return Ok(known);
        }
        let found = Abilities::of(&self.engine, self.options.kind, info).await?;
        *self.abilities.lock() = Some(found.clone());
        Ok(found)
    }
}
