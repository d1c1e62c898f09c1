//! Traefik's services: the instances behind a route, and how requests are sent to them.
//!
//! Pure.

use std::collections::BTreeMap;

use sha2::{Digest, Sha256};

use super::options::{OptionError, Options};
use crate::balance::Targets;
use crate::instances::works;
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
    /// The cookie that keeps a client at its instance.
    pub cookie: Option<String>,
}

/// One instance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// Host and port.
    pub address: String,
    /// Stands for the instance in cookies.
    pub id: String,
}

/// What instances speak.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Protocol {
    Http1,
    /// HTTP/2 without TLS, for gRPC.
    H2c,
    /// HTTP/1 with TLS.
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
}

impl Backend {
    /// `instances`: not empty.
    pub(super) fn new(
        instances: &[&ServiceRegistration],
        mut options: Options,
        _transports: &Transports,
    ) -> Result<Self, BackendError> {
        let prefix = "loadbalancer.";
        let mut take = |name: &str| options.take(&format!("{prefix}{name}"));
        let scheme = take("server.scheme");
        let cookie_name = take("sticky.cookie.name");
        // Cookies are always sent with these options; the health of instances is known.
        let port = options.take_number::<u16>(&format!("{prefix}server.port"))?;
        let passes_host = options.take_bool(&format!("{prefix}passhostheader"))?;
        let sticky = options.take_bool(&format!("{prefix}sticky.cookie"))?;
        let sticky = sticky.or(options.take_bool(&format!("{prefix}sticky"))?);
        let more = options.take_all(&format!("{prefix}sticky.cookie."));
        options.take_all(&format!("{prefix}healthcheck."));
        options.take_all(&format!("{prefix}responseforwarding."));
        options.finish()?;
        let protocol = match scheme.as_deref() {
            None | Some("http") => Protocol::Http1,
            Some("h2c") => Protocol::H2c,
            Some("https") => Protocol::Https,
            Some(other) => return Err(BackendError::Scheme(other.to_string())),
        };
        let is_sticky = sticky.unwrap_or(cookie_name.is_some() || !more.is_empty());
        let working = instances.iter();
        let working = working.filter(|instance| works(instance));
        let target = |instance: &&ServiceRegistration| Target {
            address: join_host_port(&instance.address, port.unwrap_or(instance.port)),
            id: short_hash(&instance.id),
        };
        Ok(Self {
            namespace: instances[0].namespace.clone(),
            service: instances[0].name.clone(),
            targets: working.map(target).collect(),
            protocol,
            passes_host: passes_host.unwrap_or(true),
            cookie: is_sticky.then(|| {
                cookie_name.unwrap_or_else(|| format!("_{}", short_hash(&instances[0].name)))
            }),
        })
    }
}

/// The first digits of a hash.
fn short_hash(text: &str) -> String {
    let hash = Sha256::digest(text);
    hash[..8].iter().map(|byte| format!("{byte:02x}")).collect()
}
