//! Nodes, instances and checks in the JSON of Consul's API.
//!
//! Pure.

use serde_json::{Value, json};

use super::{COMPATIBLE_VERSION, LocalAgent};
use tumen_model::catalog::CatalogNode;
use tumen_model::job::connect::PROXY_SUFFIX;
use tumen_model::{ServiceHealth, ServiceRegistration};

/// The keys of [`service`] that [`catalog_entry`] has with `Service` before them.
const PREFIXED: [&str; 11] = [
    "Kind",
    "ID",
    "Tags",
    "Address",
    "TaggedAddresses",
    "Weights",
    "Meta",
    "Port",
    "EnableTagOverride",
    "Proxy",
    "Connect",
];

pub(super) fn node(node: &CatalogNode) -> Value {
    let address = &node.address;
    let mut tagged = json!({"lan": address, "wan": address});
    for network in ["lan", "wan"] {
        tagged[format!("{network}_{}", family(address))] = address.as_str().into();
    }
    json!({
        "ID": node.id,
        "Node": node.name,
        "Address": address,
        "Datacenter": node.datacenter,
        "TaggedAddresses": tagged,
        "Meta": {},
        "CreateIndex": 1,
        "ModifyIndex": 1,
    })
}

fn family(address: &str) -> &'static str {
    if address.contains(':') {
        "ipv6"
    } else {
        "ipv4"
    }
}

pub(super) fn service(instance: &ServiceRegistration) -> Value {
    let destination = instance.name.strip_suffix(PROXY_SUFFIX);
    let mut meta = json!(instance.meta);
    meta["external-source"] = "nomad".into();
    let mut tagged = json!({});
    if instance.address.parse::<std::net::IpAddr>().is_ok() {
        for network in ["lan", "wan"] {
            tagged[format!("{network}_{}", family(&instance.address))] =
                json!({"Address": instance.address, "Port": instance.port});
        }
    }
    json!({
        "Kind": destination.map_or("", |_| "connect-proxy"),
        "ID": instance.id,
        "Service": instance.name,
        "Tags": instance.tags,
        "Address": instance.address,
        "TaggedAddresses": tagged,
        "Meta": meta,
        "Port": instance.port,
        "Weights": {"Passing": 1, "Warning": 1},
        "EnableTagOverride": false,
        "Proxy": destination.map_or(json!({}), |name| json!({"DestinationServiceName": name})),
        "Connect": {},
        "CreateIndex": instance.create_index,
        "ModifyIndex": instance.modify_index,
    })
}

/// An instance and its node in one object.
pub(super) fn catalog_entry(instance: &ServiceRegistration, on: &CatalogNode) -> Value {
    let (mut entry, mut service) = (node(on), service(instance));
    if let Some(meta) = entry.as_object_mut().and_then(|keys| keys.remove("Meta")) {
        entry["NodeMeta"] = meta;
    }
    entry["ServiceName"] = service["Service"].take();
    for key in PREFIXED {
        entry[format!("Service{key}")] = service[key].take();
    }
    for key in ["CreateIndex", "ModifyIndex"] {
        entry[key] = service[key].take();
    }
    entry
}

/// The check that says whether a node is alive. Clients know it by its id.
pub(super) fn node_check(node: &CatalogNode, health: ServiceHealth) -> Value {
    json!({
        "Node": node.name,
        "CheckID": "serfHealth",
        "Name": "Serf Health Status",
        "Status": health.as_str(),
        "Notes": "",
        "Output": "",
        "ServiceID": "",
        "ServiceName": "",
        "ServiceTags": [],
        "Type": "",
        "Definition": {},
        "CreateIndex": 1,
        "ModifyIndex": 1,
    })
}

/// One check stands for all of an instance: the catalog has only their worst status.
pub(super) fn service_check(instance: &ServiceRegistration, on: &CatalogNode) -> Value {
    let mut check = node_check(on, instance.health);
    check["CheckID"] = format!("service:{}", instance.id).into();
    check["Name"] = format!("Service '{}' check", instance.name).into();
    check["ServiceID"] = instance.id.as_str().into();
    check["ServiceName"] = instance.name.as_str().into();
    check["ServiceTags"] = json!(instance.tags);
    check["CreateIndex"] = instance.create_index.into();
    check["ModifyIndex"] = instance.modify_index.into();
    check
}

/// Prometheus and Fabio do not start without the datacenter, so every caller gets that.
pub(super) fn agent(agent: &LocalAgent, reads_nodes: bool) -> Value {
    let node = &agent.node;
    let mut shown = json!({
        "Config": {"Datacenter": node.datacenter, "Version": COMPATIBLE_VERSION},
        "Meta": {},
    });
    if reads_nodes {
        shown["Config"]["NodeName"] = node.name.as_str().into();
        shown["Config"]["NodeID"] = json!(node.id);
        shown["Config"]["Server"] = agent.is_server.into();
        shown["Member"] = json!({"Name": node.name, "Addr": node.address, "Status": 1});
    }
    shown
}
