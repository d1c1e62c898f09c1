//! The network part of a create request: DNS, published ports, addresses.

use std::collections::HashMap;

use bollard::models::{
    EndpointIpamConfig, EndpointSettings, HostConfig, NetworkingConfig, PortBinding, PortMap,
};

use super::{CreateRequest, list, some};
use crate::docker::EngineKind;
use crate::{SharedNetwork, TaskPort};

/// The bindings of ports, each with its number inside the container.
pub(in crate::docker) fn port_map<'a>(
    published: impl Iterator<Item = (u16, &'a TaskPort)>,
) -> PortMap {
    let mut map = PortMap::new();
    for (inside, port) in published {
        for protocol in ["tcp", "udp"] {
            let binding = PortBinding {
                host_ip: Some(port.host_ip.clone()),
                host_port: Some(port.host_port.to_string()),
            };
            map.entry(format!("{inside}/{protocol}"))
                .or_insert_with(|| Some(Vec::new()))
                .get_or_insert_default()
                .push(binding);
        }
    }
    map
}

impl CreateRequest<'_> {
    /// The network of the group, unless the task chooses another one.
    pub(in crate::docker) fn shared_network(&self) -> Option<&SharedNetwork> {
        let network = self.spec.shared_network.as_ref();
        network.filter(|_| self.config.network_mode.is_empty())
    }

    /// Whether the task looks up names of the cluster, and leaves its network and name servers to the
    /// driver.
    pub(in crate::docker) fn needs_cluster_names(&self) -> bool {
        self.spec.uses_cluster_names
            && self.options.kind == EngineKind::Docker
            && self.network_mode() == "default"
            && self.config.dns_servers.is_empty()
            && self
                .spec
                .dns
                .as_ref()
                .is_none_or(|dns| dns.servers.is_empty())
    }

    /// Whether the task looks up names of the cluster with the name servers that its group was given.
    pub(in crate::docker) fn looks_up_in_group(&self) -> bool {
        let has_own = self
            .spec
            .dns
            .as_ref()
            .is_some_and(|dns| !dns.servers.is_empty());
        self.spec.uses_cluster_names && self.shared_network().is_some() && !has_own
    }

    pub(super) fn network_mode(&self) -> String {
        match self.config.network_mode.as_str() {
            "" => match (self.shared_network(), &self.bridge) {
                (Some(network), _) => match self.options.kind {
                    EngineKind::Docker => format!("container:{}", network.container),
                    EngineKind::Podman => format!("ns:{}", network.namespace.display()),
                },
                (None, _) if self.spec.no_network => "none".to_string(),
                (None, Some(bridge)) => bridge.name.clone(),
                (None, None) => "default".to_string(),
            },
            mode => match (mode.strip_prefix("task:"), self.options.kind) {
                // The network of another task of the allocation.
                (Some(task), EngineKind::Podman) => {
                    format!("container:{task}-{}", self.spec.alloc)
                }
                (Some(_) | None, _) => mode.to_string(),
            },
        }
    }

    pub(super) fn resolver(&self, host: &mut HostConfig) {
        let config = self.config;
        // A shared network has them already.
        let group = self.spec.dns.clone();
        let group = group.filter(|_| self.shared_network().is_none());
        let mut group = group.unwrap_or_default();
        if let Some(bridge) = &self.bridge {
            group.servers.clone_from(&bridge.dns);
        }
        if let (Some(network), EngineKind::Podman) = (self.shared_network(), self.options.kind) {
            let bind = format!("{}:/etc/resolv.conf:ro", network.resolv_conf.display());
            host.binds.get_or_insert_default().push(bind);
        }
        let either =
            |own: &[String], group: &[String]| list(if own.is_empty() { group } else { own });
        host.dns = either(&config.dns_servers, &group.servers);
        host.dns_search = either(&config.dns_search_domains, &group.searches);
        host.dns_options = either(&config.dns_options, &group.options);
    }

    pub(super) fn port_bindings(&self) -> Result<PortMap, String> {
        let (config, ports) = (self.config, &self.spec.ports);
        let legacy = ports.iter().any(|p| p.legacy);
        if !config.port_map.is_empty() && !legacy {
            return Err(if ports.is_empty() {
                "Trying to map ports but no network interface is available".to_string()
            } else {
                "'port_map' cannot map group network ports, use 'ports' instead".to_string()
            });
        }
        let find = |label: &String| {
            let found = ports.iter().find(|p| p.label == *label);
            found.ok_or_else(|| format!("Port {label:?} not found, check network block"))
        };
        for label in config.port_map.keys() {
            find(label)?;
        }
        let mut published: Vec<&TaskPort> = if config.ports.is_empty() {
            ports.iter().filter(|p| p.legacy).collect()
        } else {
            config.ports.iter().map(find).collect::<Result<_, _>>()?
        };
        // The engine publishes no ports in these modes.
        let mode = self.network_mode();
        if mode == "host"
            || mode == "none"
            || mode.starts_with("container:")
            || mode.starts_with("ns:")
        {
            published.clear();
        }
        let inside = |port: &TaskPort| match config.port_map.get(&port.label) {
            Some(mapped) => *mapped,
            None => port.inside(),
        };
        Ok(port_map(published.into_iter().map(|p| (inside(p), p))))
    }

    pub(super) fn networking(&self) -> Option<NetworkingConfig> {
        let config = self.config;
        let named = [
            &config.ipv4_address,
            &config.ipv6_address,
            &config.mac_address,
        ];
        if config.network_aliases.is_empty() && named.iter().all(|a| a.is_empty()) {
            return None;
        }
        let endpoint = EndpointSettings {
            aliases: list(&config.network_aliases),
            mac_address: some(&config.mac_address),
            ipam_config: Some(EndpointIpamConfig {
                ipv4_address: some(&config.ipv4_address),
                ipv6_address: some(&config.ipv6_address),
                link_local_ips: None,
            }),
            ..EndpointSettings::default()
        };
        Some(NetworkingConfig {
            endpoints_config: Some(HashMap::from([(self.network_mode(), endpoint)])),
        })
    }
}
