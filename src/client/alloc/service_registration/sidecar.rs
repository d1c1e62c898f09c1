//! What the catalog says about the sidecar proxy of an instance.
//!
//! Pure.

use tumen_model::job::connect::{is_sidecar_proxy, proxy_config, proxy_service, transparent};
use tumen_model::service::{ServiceRegistration, Sidecar};
use tumen_model::{AllocatedPort, Allocation, TaskGroup};

use super::{Addresses, ResolvedService, register, without_wildcard};

/// The proxy of `one`, which is among `services` and has the registration `registered`. It follows from
/// the job alone, so it is also known while the proxy does not run.
pub(super) fn of(
    alloc: &Allocation,
    addresses: &Addresses<'_>,
    services: &[ResolvedService],
    one: &ResolvedService,
    registered: &ServiceRegistration,
) -> Option<Box<Sidecar>> {
    let group = alloc.task_group()?;
    let proxies = group.tasks.iter().filter(|task| is_sidecar_proxy(task));
    let mut proxies = proxies.filter_map(|task| Some((&task.name, proxy_config(task)?)));
    let (task, config) = proxies.find(|(task, config)| match &one.service.task {
        Some(owner) => owner == *task,
        None => one.service.name == config.service,
    })?;
    let name = config.service;
    let local_port = config.local_service.rsplit(':').next()?.parse();
    let find = |task: Option<&String>, name: &str| {
        let mut all = services.iter();
        all.find(|one| one.service.task.as_ref() == task && one.service.name == name)
    };
    let proxy = register(alloc, addresses, find(Some(task), &proxy_service(&name))?);
    let label = &find(None, &name)?.service.port;

    let ports = || alloc.resources.ports.iter();
    let named = ports().filter(|port| port.label == *label);
    let service_ports = named.flat_map(|port| [port.inside(), port.value]);
    let has_node_address = registered.address == addresses.node.host_ip
        || registered.address == proxy.address
        || ports().any(|port| without_wildcard(port.host_ip.clone()) == registered.address);
    let published = ports().filter(|port| port.value != proxy.port && is_open(group, port));
    let mut published_ports: Vec<u16> = published.map(|port| port.value).collect();
    if !has_node_address && one.service.address_mode.is_inside() {
        published_ports.clear(); // only its own node reaches that address
    } else if !has_node_address && !one.service.address.is_empty() {
        published_ports.push(registered.port); // the job says so
    }
    Some(Box::new(Sidecar {
        service: name,
        address: proxy.address,
        port: proxy.port,
        service_ports: service_ports
            .chain(label.parse())
            .chain(local_port)
            .collect(),
        published_ports,
        has_node_address,
    }))
}

/// Whether a transparent proxy, if there is one, leaves a port open to everybody.
fn is_open(group: &TaskGroup, port: &AllocatedPort) -> bool {
    let Some(config) = transparent(group) else {
        return true;
    };
    let mut requested = group.networks.iter().flat_map(|network| &network.ports);
    let mut excluded = config.exclude_inbound_ports.iter();
    requested.any(|one| one.label == port.label && one.fixed.is_some())
        || excluded.any(|one| *one == port.label || one.parse() == Ok(port.inside()))
}
