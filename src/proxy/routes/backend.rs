//! Traefik's services: the instances behind a route, and how requests are sent to them.
//!
//! Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use sha2::{Digest, Sha256};
use url::Url;

use super::cookie::Cookie;
use super::mesh::{Unreachable, proxy_for};
use super::options::{OptionError, Options};
use super::transport::{Transport, TransportError};
use crate::balance::Targets;
use crate::instances::works;
use crate::proxy_protocol;
use tumen_model::job::connect::MeshService;
use tumen_model::text::address::join_host_port;
use tumen_model::{Namespace, ServiceRegistration};

/// The operator's `serversTransports`, by name.
pub(super) type Transports = BTreeMap<String, Options>;

/// The instances of a service that work.
#[derive(Debug)]
pub struct Backend {
    pub namespace: Namespace,
    pub service: String,
    pub targets: Targets,
    pub protocol: Protocol,
    /// Whether instances get the host that the client asked for.
    pub passes_host: bool,
    /// The header with which instances of a TCP route learn the client.
    pub proxy_protocol: Option<proxy_protocol::Version>,
    /// The cookie that keeps a client at its instance.
    pub cookie: Option<Cookie>,
    pub transport: Arc<Transport>,
    /// Options that have no effect, and why. They do not cost the route.
    pub notes: Vec<String>,
}

/// One instance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// Host and port.
    pub address: String,
    /// Stands for the instance in cookies.
    pub id: String,
    /// Its share of the requests.
    pub weight: u32,
    /// The service of the mesh whose sidecar proxy is at `address`.
    pub mesh: Option<Arc<MeshService>>,
}

impl Target {
    pub fn new(address: String, id: String) -> Self {
        Self {
            address,
            id,
            weight: 1,
            mesh: None,
        }
    }
}

/// What instances speak.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Protocol {
    Http1,
    /// HTTP/2 without TLS, for gRPC.
    H2c,
    /// HTTP/1 or HTTP/2 with TLS.
    Https,
    /// The same with any certificate.
    UnverifiedHttps,
}

/// What is wrong with the options of a service.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BackendError {
    #[error(transparent)]
    Option(#[from] OptionError),
    #[error("the scheme {0} is not supported")]
    Scheme(String),
    #[error("server.url cannot be combined with server.port or server.scheme")]
    UrlAndParts,
    #[error("the file of the ingress has no serversTransport {0}")]
    NoTransport(String),
    #[error("the serversTransport {0}: {1}")]
    Transport(String, TransportError),
}

impl Backend {
    /// Without options.
    pub(crate) fn plain(namespace: Namespace, service: String, targets: Targets) -> Self {
        Self {
            namespace,
            service,
            targets,
            protocol: Protocol::Http1,
            passes_host: true,
            proxy_protocol: None,
            cookie: None,
            transport: Transport::usual(),
            notes: Vec::new(),
        }
    }

    /// `instances`: not empty.
    pub(super) fn new(
        instances: &[&ServiceRegistration],
        mut options: Options,
        transports: &Transports,
    ) -> Result<Self, BackendError> {
        let (namespace, service) = (&instances[0].namespace, &instances[0].name);
        let connect = options.take_bool("connect")?;
        let server = Server::parse(&mut options)?;
        let working = instances.iter().filter(|instance| works(instance));
        let mut notes = without_effect(&mut options);
        let mut targets = Vec::new();
        for instance in working {
            match server.target(instance, connect) {
                Ok(target) => targets.push(target),
                Err(reason) if notes.contains(&reason.to_string()) => {}
                Err(reason) => notes.push(reason.to_string()),
            }
        }
        // For Traefik, that is the TLS between proxies.
        let is_mesh_tls = connect == Some(true)
            && server.protocol == Protocol::Https
            && targets.iter().any(|target| target.mesh.is_some());
        let backend = Self {
            namespace: namespace.clone(),
            service: service.clone(),
            targets: targets.into_iter().collect(),
            protocol: if is_mesh_tls {
                Protocol::Http1
            } else {
                server.protocol
            },
            passes_host: options.take_bool("loadbalancer.passhostheader")? != Some(false),
            proxy_protocol: None,
            cookie: cookie(&mut options, service, &mut notes)?,
            transport: transport(&mut options, transports)?,
            notes,
        };
        options.finish()?;
        Ok(backend)
    }
}

/// The options below `loadbalancer.server`.
struct Server {
    protocol: Protocol,
    /// In place of those that an instance has registered.
    host: Option<String>,
    port: Option<u16>,
    weight: u32,
}

impl Server {
    fn parse(options: &mut Options) -> Result<Self, BackendError> {
        let url = options.take_with(
            "loadbalancer.server.url",
            "not SCHEME://HOST:PORT",
            |text| {
                let url = Url::parse(text).ok()?;
                let host = url.host_str()?.trim_matches(['[', ']']).to_string();
                let port = url.port_or_known_default().unwrap_or(80);
                Some((url.scheme().to_string(), host, port))
            },
        )?;
        let scheme = options.take("loadbalancer.server.scheme");
        let port = options.take_number("loadbalancer.server.port")?;
        let (scheme, host, port) = match url {
            Some(_) if scheme.is_some() || port.is_some() => return Err(BackendError::UrlAndParts),
            Some((scheme, host, port)) => (Some(scheme), Some(host), Some(port)),
            None => (scheme, None, port),
        };
        Ok(Self {
            protocol: match scheme.as_deref() {
                None | Some("http") => Protocol::Http1,
                Some("h2c") => Protocol::H2c,
                Some("https") => Protocol::Https,
                Some(other) => return Err(BackendError::Scheme(other.to_string())),
            },
            host,
            port,
            weight: options
                .take_number("loadbalancer.server.weight")?
                .unwrap_or(1),
        })
    }

    fn target(
        &self,
        instance: &ServiceRegistration,
        connect: Option<bool>,
    ) -> Result<Target, Unreachable> {
        let port = self.port.unwrap_or(instance.port);
        let proxy = match self.host {
            Some(_) => None,
            None => proxy_for(instance, port, connect)?,
        };
        let (proxy, mesh) = proxy.unzip();
        let host = self.host.as_ref().unwrap_or(&instance.address);
        Ok(Target {
            address: proxy.unwrap_or_else(|| join_host_port(host, port)),
            id: short_hash(&instance.id),
            weight: self.weight,
            mesh,
        })
    }
}

fn cookie(
    options: &mut Options,
    service: &str,
    notes: &mut Vec<String>,
) -> Result<Option<Cookie>, OptionError> {
    let is_sticky = options.take_bool("loadbalancer.sticky.cookie")?;
    let is_sticky = is_sticky.or(options.take_bool("loadbalancer.sticky")?);
    let own = Options::from_iter(options.take_all("loadbalancer.sticky.cookie."));
    if !is_sticky.unwrap_or(!own.is_empty()) {
        return Ok(None);
    }
    let mut errors = Vec::new();
    let cookie = Cookie::parse(own, format!("_{}", short_hash(service)), &mut errors);
    notes.extend(
        errors
            .iter()
            .map(|error| format!("loadbalancer.sticky.cookie: {error}")),
    );
    Ok(Some(cookie))
}

fn transport(
    options: &mut Options,
    transports: &Transports,
) -> Result<Arc<Transport>, BackendError> {
    let name = options.take("loadbalancer.serverstransport");
    let Some(name) = name.filter(|name| name != "default@internal") else {
        return Ok(Transport::usual());
    };
    let own = name.strip_suffix("@file").unwrap_or(&name);
    let found = transports
        .iter()
        .find(|(one, _)| one.eq_ignore_ascii_case(own));
    let (_, options) = found.ok_or_else(|| BackendError::NoTransport(name.clone()))?;
    let transport = Transport::parse(options.clone());
    Ok(Arc::new(
        transport.map_err(|error| BackendError::Transport(name, error))?,
    ))
}

/// Removes the options that a route can do without, and says why they have no effect.
fn without_effect(options: &mut Options) -> Vec<String> {
    // Every part of a response is passed on at once, which keeps any interval.
    options.take("loadbalancer.responseforwarding.flushinterval");
    let mut notes = Vec::new();
    for (name, reason) in [
        (
            "healthcheck",
            "a `check` block of the service decides which instances get requests",
        ),
        (
            "passivehealthcheck",
            "an instance that does not respond is avoided for 10 s",
        ),
    ] {
        if !options
            .take_all(&format!("loadbalancer.{name}."))
            .is_empty()
        {
            notes.push(format!("loadbalancer.{name} has no effect: {reason}"));
        }
    }
    if let Some(other) = options
        .take("loadbalancer.strategy")
        .filter(|one| one != "wrr")
    {
        notes.push(format!(
            "loadbalancer.strategy={other} has no effect: instances take turns"
        ));
    }
    notes
}

/// The first digits of a hash.
fn short_hash(text: &str) -> String {
    let hash = Sha256::digest(text);
    hash[..8].iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Removes the option of a TCP service for the PROXY protocol.
pub(super) fn take_proxy_protocol(
    options: &mut Options,
) -> Result<Option<proxy_protocol::Version>, OptionError> {
    use proxy_protocol::Version::{Binary, Text};
    let is_on = options.take_bool("loadbalancer.proxyprotocol")? == Some(true);
    let parse = |text: &str| {
        [("1", Text), ("2", Binary)]
            .into_iter()
            .find(|(name, _)| *name == text)
    };
    let named = options.take_with(
        "loadbalancer.proxyprotocol.version",
        "neither 1 nor 2",
        parse,
    )?;
    Ok(named
        .map(|(_, version)| version)
        .or(is_on.then_some(Binary)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::testing::instance;

    fn with(options: &str) -> Result<Backend, BackendError> {
        let options = options.split(' ').filter_map(|one| one.split_once('='));
        let options = options.map(|(name, value)| (format!("loadbalancer.{name}"), value.into()));
        let transports = Transports::from([("Own".to_string(), Options::default())]);
        Backend::new(
            &[&instance("10.0.0.1", 1, "dc1")],
            options.collect(),
            &transports,
        )
    }

    #[test]
    fn a_url_takes_the_place_of_the_address() {
        let backend = with("server.url=https://[2001:db8::1] server.weight=3").unwrap();
        let target = &backend.targets[0];
        assert_eq!((&*target.address, target.weight), ("[2001:db8::1]:443", 3));
        assert_eq!(backend.protocol, Protocol::Https);
        let both = with("server.url=http://a server.port=1");
        assert_eq!(both.unwrap_err(), BackendError::UrlAndParts);
    }

    #[test]
    fn no_option_is_dropped_in_silence() {
        for option in [
            "healthcheck.path=/",
            "strategy=p2c",
            "sticky.cookie.secure=yes",
            "sticky.cookie.path=/;a",
            "sticky.cookie.other=1",
        ] {
            assert_eq!(with(option).unwrap().notes.len(), 1, "{option}");
        }
        assert!(
            with("serverstransport=own@file strategy=wrr")
                .unwrap()
                .notes
                .is_empty()
        );
        let unknown = BackendError::NoTransport("other@file".to_string());
        assert_eq!(with("serverstransport=other@file").unwrap_err(), unknown);
    }
}
