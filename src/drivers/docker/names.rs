//! Whether the containers in the node's network reach the agent's name server.
//!
//! A container keeps the name servers with which it was created, so the firewall is probed before a
//! task gets them, and again with every fingerprint.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::engine::EngineError;
use super::inspect::Inspect;
use super::{EngineKind, Inner};
use crate::network::gateway::{BridgeGateway, WITNESSES_MAX};
use crate::network::namespace;
use tumen_env::timeout;

/// How long a fingerprint waits for the engine to name the containers.
const LIST_MAX: Duration = Duration::from_secs(3);

impl Inner {
    /// The name servers for a new container. Empty: those that the engine chooses.
    pub(super) fn name_servers(&self) -> Vec<String> {
        let gateway = self.gateway.lock().clone();
        gateway
            .map(|known| known.name_servers())
            .unwrap_or_default()
    }

    /// Why a new container in the node's network finds no names of the cluster.
    pub(super) async fn lack_of_names(&self) -> Option<String> {
        if self.options.kind != EngineKind::Docker {
            return None;
        }
        if self.abilities().await.ok()?.is_rootless {
            return Some("the containers of a rootless engine do not reach the agent".to_string());
        }
        let gateway = self.gateway.lock().clone()?;
        if gateway.is_served() == Some(false) {
            return Some("the agent has no name server, or may not listen on port 53".to_string());
        }
        let blocked = gateway.blocked()?;
        Some(format!("{blocked}; open it with: {}", blocked.command))
    }

    /// The gateway, if there is something to probe and the agent may enter the networks of containers.
    fn probed_gateway(&self) -> Option<Arc<BridgeGateway>> {
        let gateway = self.gateway.lock().clone()?;
        let can_probe = gateway.is_served() == Some(true) && rustix::process::geteuid().is_root();
        can_probe.then_some(gateway)
    }

    /// Probes from a container that runs no task yet.
    pub(super) async fn probe_from(&self, container: &Inspect) {
        let namespace = namespace::of_container(&container.id, container.state.pid);
        if let Some((gateway, namespace)) = self.probed_gateway().zip(namespace) {
            gateway.check(&[namespace], false).await;
        }
    }

    /// Probes for a task that has no network before it runs. Other tasks are only believed if the way is
    /// open: they may have closed it for themselves.
    pub(super) async fn probe_for_task(&self) -> Result<(), EngineError> {
        let Some(gateway) = self.probed_gateway() else {
            return Ok(());
        };
        let asked = self.clock.now();
        let mut probed = self.probed.lock().await;
        // Tasks that start together share one probe.
        if probed.is_some_and(|probed| probed >= asked) {
            return Ok(());
        }
        let members = self.members().await?;
        if members.is_empty() || !gateway.is_reached_from(&members).await {
            let name = self.probe_name();
            let started = self.start_idle(&name, self.bridge_name()).await;
            if let Ok(container) = &started {
                self.probe_from(container).await;
            }
            self.remove_idle(&name).await;
            started?;
        }
        *probed = Some(self.clock.now());
        Ok(())
    }

    fn probe_name(&self) -> String {
        format!("nomad_probe_{}", self.node.id.short())
    }

    /// Probes from running containers. Returns the attributes for a firewall that is in their way.
    pub(super) async fn probe_from_members(&self) -> BTreeMap<String, String> {
        let Some(gateway) = self.probed_gateway() else {
            return BTreeMap::new();
        };
        // A task that is about to start relies on its own result.
        if let Ok(_probing) = self.probed.try_lock()
            && let Ok(Ok(members)) = timeout(&*self.clock, LIST_MAX, self.members()).await
        {
            gateway.check(&members, false).await;
        }
        let blocked = gateway.blocked();
        blocked.map(|found| found.attributes()).unwrap_or_default()
    }

    /// The namespaces of some containers in the node's network.
    async fn members(&self) -> Result<Vec<PathBuf>, EngineError> {
        let network = self.network_info(&self.bridge_name()).await?;
        let mut namespaces = Vec::new();
        for id in network
            .containers
            .unwrap_or_default()
            .keys()
            .take(WITNESSES_MAX)
        {
            // It may have ended.
            if let Ok(found) = Inspect::of(&self.engine, id).await {
                namespaces.extend(namespace::of_container(&found.id, found.state.pid));
            }
        }
        Ok(namespaces)
    }
}
