//! What nodes report about the traffic through their ingress and their sidecar proxies.

use serde::{Deserialize, Serialize};

use super::Node;
use crate::job::connect::MeshService;

/// The counter of HTTP requests to an ingress, by `namespace`, `service`, `router` and `code`.
pub const REQUESTS: &str = "tumen.ingress.request";
/// The counter of TCP connections, by `namespace`, `service`, `router` and `result`.
pub const CONNECTIONS: &str = "tumen.ingress.connection";
/// The `result` of a connection that no instance has accepted.
pub const FAILED: &str = "failed";

/// A port of an ingress, with the name by which tags refer to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntryPoint {
    pub name: String,
    pub port: u16,
    pub is_udp: bool,
}

impl EntryPoint {
    pub const HTTP: &str = "web";
    pub const HTTPS: &str = "websecure";
    /// With the name of an entry point behind it, the attribute of a node that has its port: `80` or
    /// `53/udp`.
    const ATTRIBUTE: &str = "tumen.ingress.port.";
    const UDP: &str = "/udp";

    /// The attribute of its node.
    pub fn attribute(&self) -> (String, String) {
        let protocol = if self.is_udp { Self::UDP } else { "" };
        (
            format!("{}{}", Self::ATTRIBUTE, self.name),
            format!("{}{protocol}", self.port),
        )
    }

    pub fn of_node(node: &Node) -> impl Iterator<Item = Self> {
        node.attributes.iter().filter_map(|(key, port)| {
            Some(Self {
                name: key.strip_prefix(Self::ATTRIBUTE)?.to_string(),
                port: port.trim_end_matches(Self::UDP).parse().ok()?,
                is_udp: port.ends_with(Self::UDP),
            })
        })
    }
}

/// Requests or connections that a route has had since the start of an agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteTraffic {
    pub route: RouteId,
    pub count: u64,
    /// Whether they got a status of 500 or more, or no instance accepted them.
    pub failed: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RouteId {
    pub namespace: String,
    pub service: String,
    pub router: String,
    pub is_tcp: bool,
}

/// The connections of a proxy to or from another service, since its start.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PeerTraffic {
    pub direction: Direction,
    pub peer: MeshService,
    pub counts: PeerCounts,
}

impl PeerTraffic {
    /// The file in which a proxy lists them, in JSON, beside its settings.
    pub const FILE: &str = "traffic.json";
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Direction {
    /// The other service has connected.
    In,
    Out,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PeerCounts {
    pub connections: u64,
    /// Outgoing connections that no instance accepted, and incoming ones against the intentions.
    pub failures: u64,
    /// By the service that has connected.
    pub sent_bytes: u64,
    pub received_bytes: u64,
    /// The time that all outgoing connections took to start.
    pub connect_ms: f64,
}

impl std::ops::AddAssign for PeerCounts {
    fn add_assign(&mut self, other: Self) {
        self.connections += other.connections;
        self.failures += other.failures;
        self.sent_bytes += other.sent_bytes;
        self.received_bytes += other.received_bytes;
        self.connect_ms += other.connect_ms;
    }
}
