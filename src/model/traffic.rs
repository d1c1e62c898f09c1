//! What nodes report about the traffic through their ingress and their sidecar proxies.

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
}

impl EntryPoint {
    pub const HTTP: &str = "web";
    pub const HTTPS: &str = "websecure";
}
