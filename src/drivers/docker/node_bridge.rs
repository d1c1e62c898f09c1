//! The engine's network in which the groups with `mode = "bridge"` are, and other containers that
//! look up names of the cluster.
//!
//! Containers in a network of its own ask the engine for names, and the engine asks those servers
//! that it is given, one after the other: first the agent's, then the machine's. So other names are
//! found even while no agent runs.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bollard::models::{self, NetworkCreateRequest};
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::engine::{EngineError, escaped};
use super::{Inner, labels};
use crate::network::gateway::{BridgeGateway, Link};
use tumen_env::timeout;

/// The option with the size of packets. The engine is configured with it for the default network
/// only.
const MTU: &str = "com.docker.network.driver.mtu";
/// The option with the name of the interface. Without it, that changes whenever the network is created,
/// and the rules of a firewall would not fit any more.
const INTERFACE: &str = "com.docker.network.bridge.name";
/// How long an agent that stops waits for the removal.
const REMOVE_MAX: Duration = Duration::from_secs(3);

/// A network of the engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct NodeBridge {
    pub(super) name: String,
    /// This machine's address in it; `None` also if the engine's networks are in a namespace of its own.
    pub(super) gateway: Option<IpAddr>,
    /// The name servers of its containers. Empty: those that the engine chooses.
    pub(super) dns: Vec<String>,
}

impl NodeBridge {
    /// For containers that the engine connects to nothing.
    pub(super) fn none() -> Self {
        Self {
            name: "none".to_string(),
            gateway: None,
            dns: Vec::new(),
        }
    }
}

/// The engine's description of a network.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct NetworkInfo {
    id: String,
    /// Those that run, by id.
    pub(super) containers: Option<BTreeMap<String, IgnoredAny>>,
    #[serde(rename = "IPAM")]
    ipam: Ipam,
    options: Option<HashMap<String, String>>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Ipam {
    config: Option<Vec<IpamConfig>>,
}

/// Its other values may have any type.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct IpamConfig {
    gateway: Option<String>,
    subnet: Option<String>,
}

impl NetworkInfo {
    /// The machine's own address in the network, for IPv4 if there is one.
    pub(super) fn gateway(&self) -> Option<String> {
        self.addresses()?.gateway.clone()
    }

    fn addresses(&self) -> Option<&IpamConfig> {
        let all = self.ipam.config.iter().flatten();
        let all = all.filter_map(|config| Some((config.gateway.as_ref()?.contains(':'), config)));
        all.min_by_key(|(is_ipv6, _)| *is_ipv6)
            .map(|(_, config)| config)
    }

    fn link(&self) -> Option<Link> {
        let named = self.options.as_ref().and_then(|all| all.get(INTERFACE));
        let by_id = || format!("br-{:.12}", self.id);
        Some(Link {
            interface: named.cloned().unwrap_or_else(by_id),
            subnet: self.addresses()?.subnet.clone().unwrap_or_default(),
            gateway: self.gateway()?.parse().ok()?,
        })
    }
}

impl Inner {
    pub(super) fn bridge_name(&self) -> String {
        format!("nomad_{}", self.node.id.short())
    }

    pub(super) async fn network_info(&self, name: &str) -> Result<NetworkInfo, EngineError> {
        self.engine
            .get(&format!("/networks/{}", escaped(name)))
            .await
    }

    /// The network of this node's groups. It is created if there is none.
    pub(super) async fn node_bridge(&self) -> Result<NodeBridge, EngineError> {
        let mut known = self.bridge.lock().await;
        if let Some(bridge) = &*known {
            let dns = self.name_servers();
            return Ok(NodeBridge {
                dns,
                ..bridge.clone()
            });
        }
        let name = self.bridge_name();
        let found = match self.network_info(&name).await {
            Err(error) if error.is_status(404) => {
                self.create_bridge(&name).await?;
                self.network_info(&name).await?
            }
            found => found?,
        };
        let is_rootless = self.abilities().await?.is_rootless;
        let link = found.link().filter(|_| !is_rootless);
        let gateway = link.as_ref().map(|link| link.gateway);
        let served = match link.zip(self.gateways.as_ref()) {
            Some((link, gateways)) => {
                Some(BridgeGateway::serve(self.clock.clone(), gateways, link).await)
            }
            None => None,
        };
        *self.gateway.lock() = served.map(Arc::new);
        let dns = self.name_servers();
        let bridge = NodeBridge { name, gateway, dns };
        *known = Some(bridge.clone());
        Ok(bridge)
    }

    async fn create_bridge(&self, name: &str) -> Result<(), EngineError> {
        let default = self.network_info("bridge").await.unwrap_or_default();
        let mut options = default.options.unwrap_or_default();
        options.retain(|option, _| option == MTU);
        // Rules for `br-+` cover it, and it has the 15 bytes that the kernel allows.
        let interface = format!("br-nomad{:.7}", self.node.id.short());
        options.insert(INTERFACE.to_string(), interface);
        let label = (labels::NODE.to_string(), self.node.id.to_string());
        let ipam = self.options.bridge_subnet_ipv6.map(|subnet| models::Ipam {
            config: Some(vec![models::IpamConfig {
                subnet: Some(subnet.to_string()),
                ..Default::default()
            }]),
            ..Default::default()
        });
        let request = NetworkCreateRequest {
            enable_ipv6: ipam.is_some().then_some(true),
            ipam,
            name: name.to_string(),
            driver: Some("bridge".to_string()),
            options: Some(options),
            labels: Some(HashMap::from([label])),
            ..NetworkCreateRequest::default()
        };
        let created = self.engine.api()?.create_network(request).await;
        created.map(drop).map_err(|e| self.engine.error(e))
    }

    /// Removes the network, also that of an earlier run, unless an allocation is in it.
    pub(super) async fn remove_unused_bridge(&self) {
        self.bridge.lock().await.take();
        if !self.detected.load(Ordering::Relaxed) {
            return;
        }
        // The connections of `Engine::send` are tasks of the driver, which may have ended.
        let remove = async {
            let removed = self.engine.api()?.remove_network(&self.bridge_name()).await;
            removed.map_err(|e| self.engine.error(e))
        };
        let removed = timeout(&*self.clock, REMOVE_MAX, remove).await;
        match removed.unwrap_or_else(|_| Err(EngineError::timeout(REMOVE_MAX))) {
            Err(error) if !error.is_status(404) => {
                tracing::debug!(target: "docker", %error, "kept the network of the node");
            }
            Ok(()) | Err(_) => {}
        }
    }

    /// Forgets the network after an error: somebody may have removed it.
    pub(super) async fn check_bridge_again(&self) {
        self.bridge.lock().await.take();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_gateway_of_a_network_is_found_beside_other_values() {
        let json = r#"{"IPAM": {"Config": [{"Subnet": "172.17.0.0/16", "Gateway": "172.17.0.1",
            "AuxiliaryAddresses": {"router": "172.17.0.9"}}]}}"#;
        let network: NetworkInfo = serde_json::from_str(json).unwrap();
        assert_eq!(network.gateway().as_deref(), Some("172.17.0.1"));
    }
}
