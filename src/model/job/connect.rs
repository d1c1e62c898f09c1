//! The service mesh of `connect` blocks: what the proxies beside services, their agents and the
//! servers agree on.
//!
//! Each service with a `sidecar_service` block has a task for its proxy (see
//! [`ConnectProxyConfig`]). The servers give it a certificate for its service, and its agent tells it
//! where the instances of other services are.

use std::fmt;
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use uuid::Uuid;

use super::driver_config::{ConnectProxyConfig, DriverConfig, TransparentConfig, Upstream};
use crate::glob;
use crate::{AllocId, NodeId, Task, TaskGroup, Timestamp};

pub use super::driver_config::connect_proxy::{
    ExposedPath, GATEWAY_KIND, PROXY_DRIVER, PROXY_KIND,
};

/// The hidden subcommand with which this program is such a proxy.
pub const PROXY_COMMAND: &str = "__connect-proxy";

/// The addresses that stand for services, behind transparent proxies. No network routes them.
pub const VIRTUAL_RANGE: &str = "240.0.0.0/4";
/// The file that a proxy creates in its working directory when it listens on all its ports.
pub const PROXY_READY_FILE: &str = "ready";
/// What [`proxy_service`] appends.
pub const PROXY_SUFFIX: &str = "-sidecar-proxy";

/// The name of the service that a proxy registers for its own port.
pub fn proxy_service(service: &str) -> String {
    format!("{service}{PROXY_SUFFIX}")
}

/// Whether a task is a proxy through which the other tasks of its group connect, unlike a gateway.
pub fn is_sidecar_proxy(task: &Task) -> bool {
    task.driver == PROXY_DRIVER && task.lifecycle.is_some()
}

/// The options of a task that is a proxy. References in them are not replaced.
pub fn proxy_config(task: &Task) -> Option<ConnectProxyConfig> {
    if task.driver != PROXY_DRIVER {
        return None;
    }
    match DriverConfig::as_written(&task.driver, &task.config) {
        Some(DriverConfig::ConnectProxy(config)) => Some(config),
        _ => None,
    }
}

/// The services that the proxies of a group connect its tasks to.
pub fn upstreams(group: &TaskGroup) -> impl Iterator<Item = Upstream> {
    let proxies = group.tasks.iter().filter_map(proxy_config);
    proxies.flat_map(|proxy| proxy.upstreams)
}

/// The options of the transparent proxy of a group, if it has one.
pub fn transparent(group: &TaskGroup) -> Option<TransparentConfig> {
    group
        .tasks
        .iter()
        .find_map(|task| proxy_config(task)?.transparent)
}

/// A service by its namespace and name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct MeshService {
    pub namespace: String,
    pub name: String,
}

impl MeshService {
    /// The name with which the ingress of every node connects. No job can have it, since the name of a
    /// namespace has no `_`.
    pub fn ingress() -> Self {
        Self {
            namespace: "_tumen".to_string(),
            name: "ingress".to_string(),
        }
    }

    /// Whether `source` may connect to it. `sources`: as in [`ProxySettings::sources`].
    pub fn admits(&self, source: &Self, sources: Option<&[String]>) -> bool {
        let matches = |pattern: &String| match pattern.split_once('/') {
            Some((namespace, name)) => {
                glob(namespace, &source.namespace) && glob(name, &source.name)
            }
            None => source.namespace == self.namespace && glob(pattern, &source.name),
        };
        sources.is_none_or(|sources| sources.iter().any(matches))
    }

    /// Its address in [`VIRTUAL_RANGE`]. It follows from the name, so nothing has to be stored.
    pub fn virtual_ip(&self) -> Ipv4Addr {
        let hash = Sha256::digest(format!("{}/{}", self.namespace, self.name));
        Ipv4Addr::new(0xf0 | hash[0], hash[1], hash[2], hash[3])
    }

    /// The SPIFFE ID in the certificate of its proxies.
    pub fn spiffe_id(&self, region: &str) -> String {
        format!(
            "spiffe://{region}.nomad/ns/{}/svc/{}",
            self.namespace, self.name
        )
    }

    /// The service that a certificate with this SPIFFE ID is for.
    pub fn from_spiffe_id(id: &str) -> Option<Self> {
        let (_, path) = id.strip_prefix("spiffe://")?.split_once('/')?;
        match path.split('/').collect::<Vec<_>>()[..] {
            ["ns", namespace, "svc", name] if !namespace.is_empty() && !name.is_empty() => {
                Some(Self {
                    namespace: namespace.to_string(),
                    name: name.to_string(),
                })
            }
            _ => None,
        }
    }
}

impl fmt::Display for MeshService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} in namespace {}", self.name, self.namespace)
    }
}

/// A client asks for the certificate of a proxy that it runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertificateRequest {
    pub node: NodeId,
    pub secret: Uuid,
    pub alloc: AllocId,
    pub task: String,
    /// The request that the proxy's key has signed (PKCS#10), in PEM format.
    pub signing_request: String,
}

/// The certificate of a proxy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProxyCertificate {
    /// In PEM format, as are the authorities.
    pub certificate: String,
    /// Those that may have issued the certificates of other proxies.
    pub authorities: String,
    /// When to ask for the next one.
    pub renew_at: Timestamp,
}

/// How a proxy proves which service it is for, and verifies others. All in PEM format.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProxyIdentity {
    pub certificate: String,
    pub key: String,
    pub authorities: String,
}

impl fmt::Debug for ProxyIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ProxyIdentity({})", self.certificate)
    }
}

/// What the agent tells a proxy: the content of its file [`ProxySettings::FILE`], in JSON. The proxy
/// may have been started by an older version of the program, or by a newer one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProxySettings {
    pub service: MeshService,
    /// The port for connections to the service; 0: it has none.
    pub port: u16,
    /// Where the service itself listens. Empty: it accepts no connections.
    pub local_service: String,
    pub identity: ProxyIdentity,
    pub upstreams: Vec<UpstreamSettings>,
    /// Patterns of the services that may connect, as in policies; `None`: all.
    #[serde(default)]
    pub sources: Option<Vec<String>>,
    #[serde(default)]
    pub exposed: Vec<ExposedPath>,
    /// Where the proxy serves its metrics. Empty: nowhere.
    #[serde(default)]
    pub metrics: String,
    /// The port to which connections to virtual addresses are redirected; 0: it is not transparent.
    #[serde(default)]
    pub outbound_port: u16,
}

/// A service that the proxy connects tasks to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpstreamSettings {
    pub service: MeshService,
    /// Where the proxy listens for the tasks. Empty: they use the virtual address.
    pub bind: String,
    /// The proxies of its instances.
    pub instances: Vec<String>,
    /// Patterns of the hosts whose HTTP requests it gets. Empty: it gets whole connections.
    #[serde(default)]
    pub hosts: Vec<String>,
    /// Whether it gets these requests with HTTP/2.
    #[serde(default)]
    pub http2: bool,
}

impl ProxySettings {
    /// The file's name in the directory for secrets of the proxy's task.
    pub const FILE: &str = "connect.json";

    /// Whether another service may connect to this one.
    pub fn admits(&self, source: &MeshService) -> bool {
        self.service.admits(source, self.sources.as_deref())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_is_found_in_its_spiffe_id() {
        let web = MeshService {
            namespace: "default".to_string(),
            name: "web".to_string(),
        };
        // Running proxies and name servers of other versions rely on it.
        assert_eq!(web.virtual_ip().to_string(), "242.179.173.233");
        let id = web.spiffe_id("global");
        assert_eq!(id, "spiffe://global.nomad/ns/default/svc/web");
        assert_eq!(MeshService::from_spiffe_id(&id), Some(web));
        for other in [
            "",
            "client.global.nomad",
            "spiffe://global.nomad",
            "spiffe://global.nomad/ns/default",
            "spiffe://global.nomad/ns//svc/web",
            "spiffe://global.nomad/ns/default/svc/web/x",
            "https://global.nomad/ns/default/svc/web",
        ] {
            assert_eq!(MeshService::from_spiffe_id(other), None, "{other}");
        }
    }

    #[test]
    fn sources_are_patterns_of_names_and_namespaces() {
        let service = |namespace: &str, name: &str| MeshService {
            namespace: namespace.to_string(),
            name: name.to_string(),
        };
        let admitted = |sources: Option<&[&str]>| {
            let settings = ProxySettings {
                service: service("default", "db"),
                port: 1,
                local_service: String::new(),
                identity: ProxyIdentity {
                    certificate: String::new(),
                    key: String::new(),
                    authorities: String::new(),
                },
                upstreams: Vec::new(),
                sources: sources.map(|all| all.iter().map(|one| (*one).to_string()).collect()),
                exposed: Vec::new(),
                metrics: String::new(),
                outbound_port: 0,
            };
            let all = [
                service("default", "api"),
                service("shop", "api"),
                service("shop", "web"),
            ];
            all.map(|source| settings.admits(&source))
        };
        assert_eq!(admitted(None), [true, true, true]);
        assert_eq!(admitted(Some(&[])), [false, false, false]);
        assert_eq!(admitted(Some(&["a*"])), [true, false, false]);
        assert_eq!(admitted(Some(&["shop/*"])), [false, true, true]);
        assert_eq!(admitted(Some(&["*/web"])), [false, false, true]);
    }
}
