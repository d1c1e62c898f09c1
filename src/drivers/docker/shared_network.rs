//! The network that the containers of an allocation share: that of a small container, which runs as
//! long as the allocation. Their own come and go, and each would take its network with it.

use std::collections::HashMap;

use bollard::models::{ContainerCreateBody, HostConfig, RestartPolicy, RestartPolicyNameEnum};
use bollard::query_parameters::CreateContainerOptions;

use super::create::{exposed, port_map};
use super::engine::EngineError;
use super::inspect::Inspect;
use super::node_bridge::NodeBridge;
use super::start::is_no_image;
use super::{Inner, commands, labels, pause};
use crate::{DriverError, NetworkSpec, SharedNetwork, StartError, TaskPort};
use tumen_model::AllocId;

/// The image of these containers. The driver makes it, so no registry is needed.
const IMAGE: (&str, &str) = ("tumen/pause", "1");

/// How many steps it may take until the container runs: its image, itself and its start.
const STEPS_MAX: usize = 4;

/// The container's name, as tools for Nomad know it.
fn name(alloc: AllocId) -> String {
    format!("nomad_init_{alloc}")
}

/// The address on which the ports are published, too.
fn gateway_for(wanted: &NetworkSpec, bridge: &NodeBridge) -> Option<String> {
    let gateway = bridge.gateway.filter(|_| wanted.needs_gateway());
    gateway.map(|gateway| gateway.to_string())
}

impl Inner {
    /// Creates the network, or finds it.
    pub(super) async fn shared_network(
        &self,
        wanted: &NetworkSpec,
    ) -> Result<SharedNetwork, StartError> {
        let creation = self
            .networks
            .lock()
            .entry(wanted.alloc)
            .or_default()
            .clone();
        let _creation = creation.lock().await;
        let found = self.ensure_network(wanted).await;
        if found.is_err() {
            self.check_bridge_again().await;
        }
        found.map_err(|error| StartError {
            recoverable: error.is_temporary(),
            message: format!("Failed to create the network of the allocation: {error}"),
        })
    }

    async fn ensure_network(&self, wanted: &NetworkSpec) -> Result<SharedNetwork, EngineError> {
        let name = name(wanted.alloc);
        let bridge = match wanted.cni {
            Some(_) => NodeBridge::none(),
            None => self.node_bridge().await?,
        };
        for _ in 0..STEPS_MAX {
            match Inspect::of(&self.engine, &name).await {
                Ok(found) if found.state.running => {
                    return Ok(SharedNetwork {
                        address: found.endpoint().ip_address,
                        address_ipv6: found.endpoint().ipv6_address,
                        gateway: gateway_for(wanted, &bridge),
                        namespace: format!("/proc/{}/ns/net", found.state.pid).into(),
                        resolv_conf: found.resolv_conf_path.into(),
                        container: found.id,
                    });
                }
                Ok(found) => self.start_network(&found.id).await?,
                Err(error) if error.is_status(404) => {
                    self.create_network(wanted, &name, &bridge).await?;
                }
                Err(error) => return Err(error),
            }
        }
        Err(EngineError::NoResponse(format!(
            "container {name} does not keep running"
        )))
    }

    /// Starts the container. Without it, another attempt can begin anew.
    async fn start_network(&self, container: &str) -> Result<(), EngineError> {
        let started = self.request_start(container).await;
        if started.is_err()
            && let Err(error) = self.remove_container(container).await
        {
            tracing::warn!(target: "docker", container, %error, "could not remove container");
        }
        started
    }

    async fn create_network(
        &self,
        wanted: &NetworkSpec,
        name: &str,
        bridge: &NodeBridge,
    ) -> Result<(), EngineError> {
        let options = CreateContainerOptions {
            name: Some(name.to_string()),
            ..CreateContainerOptions::default()
        };
        let body = self.network_container(wanted, bridge);
        let api = self.engine.api()?;
        let created = api.create_container(Some(options), body).await;
        match created.map_err(|e| self.engine.error(e)) {
            Ok(_) => Ok(()),
            Err(error) if is_no_image(&error) => {
                let image = pause::image().map_err(|e| EngineError::NoResponse(e.to_string()))?;
                commands::import(&self.engine, IMAGE.0, IMAGE.1, image.into()).await
            }
            Err(error) => Err(error),
        }
    }

    fn network_container(&self, wanted: &NetworkSpec, bridge: &NodeBridge) -> ContainerCreateBody {
        // Plugins publish the ports of their networks.
        let mut ports = match wanted.cni {
            Some(_) => Vec::new(),
            None => wanted.ports.clone(),
        };
        if let Some(gateway) = gateway_for(wanted, bridge) {
            ports.extend(wanted.ports.iter().map(|port| TaskPort {
                host_ip: gateway.clone(),
                ..port.clone()
            }));
        }
        let ports = port_map(ports.iter().map(|port| (port.inside(), port)));
        let mut dns = wanted.dns.clone().unwrap_or_default();
        if dns.servers.is_empty() {
            dns.servers.clone_from(&bridge.dns);
        }
        let some = |items: Vec<String>| (!items.is_empty()).then_some(items);
        let labels = [
            (labels::NODE, self.node.id.to_string()),
            (labels::ALLOC, wanted.alloc.to_string()),
        ];
        let labels = labels.map(|(key, value)| (key.to_string(), value));
        ContainerCreateBody {
            image: Some(format!("{}:{}", IMAGE.0, IMAGE.1)),
            cmd: Some(vec![format!("/{}", pause::PATH)]),
            hostname: Some(wanted.hostname.clone()).filter(|name| !name.is_empty()),
            labels: Some(HashMap::from(labels)),
            // It ignores others, and an engine that stops would wait for it.
            stop_signal: Some("SIGKILL".to_string()),
            exposed_ports: exposed(&ports),
            host_config: Some(HostConfig {
                port_bindings: Some(ports),
                network_mode: Some(bridge.name.clone()),
                dns: some(dns.servers),
                dns_search: some(dns.searches),
                dns_options: some(dns.options),
                cap_drop: Some(vec!["ALL".to_string()]),
                readonly_rootfs: Some(true),
                // Tasks that start again after the engine need it.
                restart_policy: Some(RestartPolicy {
                    name: Some(RestartPolicyNameEnum::UNLESS_STOPPED),
                    maximum_retry_count: None,
                }),
                ..HostConfig::default()
            }),
            ..ContainerCreateBody::default()
        }
    }

    /// Removes the network; it is no error if there is none.
    pub(super) async fn remove_shared_network(&self, alloc: AllocId) -> Result<(), DriverError> {
        self.remove_container(&name(alloc)).await?;
        self.networks.lock().remove(&alloc);
        Ok(())
    }
}
