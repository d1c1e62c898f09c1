//! The options of `connect_proxy`. Jobs do not name this driver: the tasks that use it are added for
//! `connect` blocks.

use serde::{Deserialize, Serialize};

use std::str::FromStr;

use super::fields::Fields;
use crate::text::address::IpRange;

/// The driver of the proxies.
pub const PROXY_DRIVER: &str = "connect_proxy";

/// What the kind of a proxy's task in Nomad's API begins with. The name of its service follows.
pub const PROXY_KIND: &str = "connect-proxy:";

/// The same for the proxy of a gateway.
pub const GATEWAY_KIND: &str = "connect-ingress:";

/// A path of an HTTP server in the group that everybody can reach without a certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExposedPath {
    pub path: String,
    /// The port for such requests.
    pub port: u16,
    /// The port of the server.
    pub local_port: u16,
    pub http2: bool,
}

/// The proxy beside a service of the mesh.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ConnectProxyConfig {
    /// The service that it belongs to.
    pub service: String,
    /// Whether it is a gateway, through which others reach services of the mesh.
    pub gateway: bool,
    /// The port for connections to the service, in the network of the group; 0: it accepts none.
    pub port: u16,
    /// Where the service itself listens, in the same network. Empty: it accepts no connections.
    pub local_service: String,
    pub upstreams: Vec<Upstream>,
    pub exposed: Vec<ExposedPath>,
    /// Where the proxy serves its metrics. Empty: nowhere.
    pub metrics: String,
    pub transparent: Option<TransparentConfig>,
}

/// Which connections of a group pass its transparent proxy.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TransparentConfig {
    /// Where the proxy takes the connections of tasks.
    pub outbound_port: u16,
    /// Labels or numbers of the ports that stay open to everybody.
    pub exclude_inbound_ports: Vec<String>,
    pub exclude_outbound_ports: Vec<u16>,
    pub exclude_outbound_cidrs: Vec<IpRange>,
    pub exclude_uids: Vec<u32>,
}

/// A service that the proxy connects the tasks of its group to.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Upstream {
    pub destination: String,
    /// Empty: that of the job.
    pub namespace: String,
    /// Empty: that of the node, if there are instances.
    pub datacenter: String,
    /// Where the tasks connect to.
    pub address: String,
    pub port: u16,
    /// For a gateway: patterns of the hosts whose HTTP requests it gets. Empty: whole connections.
    pub hosts: Vec<String>,
    pub http2: bool,
}

impl ConnectProxyConfig {
    pub(super) fn read(fields: &mut Fields<'_>) -> Self {
        Self {
            service: fields.required("service"),
            gateway: fields.flag("gateway"),
            port: port(fields, "port"),
            local_service: fields.text("local_service"),
            upstreams: fields.blocks("upstream", |fields| Upstream {
                destination: fields.required("destination"),
                namespace: fields.text("namespace"),
                datacenter: fields.text("datacenter"),
                address: fields.required("address"),
                hosts: fields.list("hosts").unwrap_or_default(),
                http2: fields.flag("http2"),
                port: port(fields, "port"),
            }),
            exposed: fields.blocks("expose", |fields| ExposedPath {
                path: fields.required("path"),
                port: port(fields, "port"),
                local_port: port(fields, "local_port"),
                http2: fields.flag("http2"),
            }),
            metrics: fields.text("metrics"),
            transparent: fields.block("transparent_proxy", |fields| TransparentConfig {
                outbound_port: port(fields, "outbound_port"),
                exclude_inbound_ports: parsed(fields, "exclude_inbound_ports"),
                exclude_outbound_ports: parsed(fields, "exclude_outbound_ports"),
                exclude_outbound_cidrs: parsed(fields, "exclude_outbound_cidrs"),
                exclude_uids: parsed(fields, "exclude_uids"),
            }),
        }
    }

    /// The kind of the proxy's task in Nomad's API.
    pub fn kind(&self) -> String {
        let kind = if self.gateway {
            GATEWAY_KIND
        } else {
            PROXY_KIND
        };
        format!("{kind}{}", self.service)
    }
}

fn parsed<T: FromStr>(fields: &mut Fields<'_>, key: &'static str) -> Vec<T> {
    let mut values = Vec::new();
    for text in fields.list(key).unwrap_or_default() {
        match text.parse() {
            Ok(value) => values.push(value),
            Err(_) => fields.error(format!(
                "{} has the invalid item {text:?}",
                fields.name(key)
            )),
        }
    }
    values
}

/// A port; 0 after an error, and for a reference that is not replaced yet.
fn port(fields: &mut Fields<'_>, key: &'static str) -> u16 {
    let number = fields.int(key).unwrap_or(0);
    u16::try_from(number).unwrap_or_else(|_| {
        let name = fields.name(key);
        fields.error(format!("{name} is not a port: {number}"));
        0
    })
}
