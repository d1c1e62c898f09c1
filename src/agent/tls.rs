//! Loads the agent's certificates, replaces them while it runs, and warns before they expire.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use tokio_util::sync::CancellationToken;

use tumen_env::tls::{self, Certificate, Clients, FileError, Identity, PemFile};
use tumen_env::{Env, Listener};
use tumen_http::HttpTls;
use tumen_model::Timestamp;
use tumen_rpc::{JOIN_PROTOCOL, RpcTls, RpcTlsConfig};

use super::config::{Config, TlsConfig};

/// How long before it expires a certificate is reported that nobody renews by itself.
const WARN_BEFORE: Duration = Duration::from_secs(30 * 24 * 3600);
/// How often certificates are checked while the agent runs.
const CHECK_INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// Why TLS could not be set up.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error("the certificates do not fit the other settings in `tls`")]
    Config(#[from] tokio_rustls::rustls::Error),
}

/// The TLS of an agent's ports. Clones share it.
#[derive(Clone)]
pub(super) struct AgentTls {
    pub(super) http: Option<HttpTls>,
    pub(super) rpc: Option<RpcTls>,
    /// When the certificates expire.
    expiry: Arc<Mutex<Expiry>>,
    env: Env,
    /// How long before it expires a certificate is reported.
    warn_before: Duration,
    /// The configuration of a member of a secure cluster. It cannot be changed.
    secure: Option<TlsConfig>,
}

/// The times at which certificates expire, by file.
pub(super) type Expiry = BTreeMap<PathBuf, Timestamp>;

/// What the files contain, ready for use.
struct Loaded {
    http: Option<tls::ServerConfig>,
    rpc: Option<RpcTlsConfig>,
    expiry: Expiry,
    /// The subjects of the authorities.
    issuers: Vec<String>,
    /// The SHA-256 hash of the first one's certificate.
    authority: Option<[u8; 32]>,
}

impl AgentTls {
    /// Loads the files of the configuration.
    pub(super) fn load(env: &Env, config: &Config) -> Result<Self, TlsError> {
        let loaded = Loaded::new(env, &config.tls, &config.region)?;
        let limit = config.tls.https_handshake_timeout;
        let authority = config.tls.public_ca_file.as_deref();
        let rpc = loaded.rpc.map(RpcTls::new);
        let optional = config.tls.optional_http;
        let http = |config| {
            let tls = HttpTls::new(env.clone(), config, limit, authority, rpc.clone());
            if optional { tls.or_plain() } else { tls }
        };
        Ok(Self {
            http: loaded.http.map(http),
            rpc,
            expiry: Arc::new(Mutex::new(loaded.expiry)),
            env: env.clone(),
            warn_before: warn_before(config),
            secure: config.secure.then(|| config.tls.clone()),
        })
    }

    /// Loads the files again, for new connections. After an error everything stays as it was.
    pub(super) fn reload(&self, config: &Config) -> Result<(), TlsError> {
        let tls = self.secure.as_ref().unwrap_or(&config.tls);
        let loaded = Loaded::new(&self.env, tls, &config.region)?;
        if let (Some(http), Some(config)) = (&self.http, loaded.http) {
            http.replace(config);
        }
        if let (Some(rpc), Some(config)) = (&self.rpc, loaded.rpc) {
            rpc.replace(config);
        }
        *self.expiry.lock() = loaded.expiry;
        Ok(())
    }

    /// Whether a port speaks TLS.
    pub(super) fn is_on(&self) -> bool {
        self.http.is_some() || self.rpc.is_some()
    }

    /// The listener of the http port.
    pub(super) fn http_listener(&self, inner: Box<dyn Listener>) -> Box<dyn Listener> {
        match &self.http {
            Some(tls) => tls.listener(inner),
            None => inner,
        }
    }

    /// Logs a warning each day for each certificate that expires soon, until `token` is cancelled.
    pub(super) async fn warn_of_expiry(self, token: CancellationToken) {
        loop {
            for warning in self.warnings() {
                tracing::warn!(target: "agent", "{warning}");
            }
            tokio::select! {
                biased;
                () = token.cancelled() => return,
                () = self.env.clock.sleep(CHECK_INTERVAL) => {}
            }
        }
    }

    pub(super) fn expiry(&self) -> Expiry {
        self.expiry.lock().clone()
    }

    /// A warning for each certificate that expires soon or has expired.
    pub(super) fn warnings(&self) -> Vec<String> {
        let now = Timestamp(self.env.clock.wall());
        warnings(&self.expiry.lock(), now, self.warn_before)
    }
}

impl Loaded {
    fn new(env: &Env, config: &TlsConfig, region: &str) -> Result<Self, TlsError> {
        let mut loaded = Self {
            http: None,
            rpc: None,
            expiry: Expiry::new(),
            issuers: Vec::new(),
            authority: None,
        };
        let files = config.cert_file.as_deref().zip(config.key_file.as_deref());
        let Some((certificate, key)) = files.filter(|_| config.is_on()) else {
            return Ok(loaded);
        };
        let read = |path| PemFile::read_in(env, path);
        let identity = Identity::of(&read(certificate)?, &read(key)?)?;
        loaded.add_expiry(certificate, identity.certificate());
        let authorities = match &config.ca_file {
            Some(path) => {
                let file = read(path)?;
                for authority in file.certificates()? {
                    loaded.add_expiry(path, &authority);
                    loaded.add_authority(&authority);
                }
                Some(file.authorities()?)
            }
            None => None,
        };
        let time = Arc::new(tls::WallTime(env.clock.clone()));
        if config.http || config.optional_http {
            let clients = authorities.clone().filter(|_| config.verify_https_client);
            let clients = clients.map_or(Clients::Any, Clients::Verified);
            let mut server = tls::server(&identity, clients, &config.protocol)?;
            server.time_provider = time.clone();
            loaded.http = Some(server);
        }
        if let Some(authorities) = authorities.filter(|_| config.rpc) {
            let protocol = tls::Protocol {
                tls13_only: true,
                ..tls::Protocol::default()
            };
            let clients = if config.issues_certificates {
                Clients::Optional(authorities.clone())
            } else {
                Clients::Verified(authorities.clone())
            };
            let mut server = tls::server(&identity, clients, &protocol)?;
            server.time_provider = time.clone();
            if config.issues_certificates {
                server.alpn_protocols = vec![JOIN_PROTOCOL.to_vec()];
            }
            let mut client = tls::agent_client(&identity, authorities)?;
            client.time_provider = time;
            loaded.rpc = Some(RpcTlsConfig {
                server: Arc::new(server),
                client: Arc::new(client),
                region: config.verify_server_hostname.then(|| region.to_owned()),
                allows_plain: config.rpc_upgrade_mode,
                issuers: loaded.issuers.clone(),
                authority: loaded.authority,
            });
        }
        Ok(loaded)
    }

    fn add_authority(&mut self, der: &[u8]) {
        self.authority
            .get_or_insert_with(|| Sha256::digest(der).into());
        self.issuers
            .extend(Certificate::read(der).map(|read| read.subject));
    }

    /// Of several authorities in a file, the last to expire counts: it replaces the others.
    fn add_expiry(&mut self, path: &Path, der: &[u8]) {
        // rustls has accepted the certificate, so an error only means that its expiry is unknown.
        if let Ok(certificate) = Certificate::read(der) {
            let expires = certificate.not_after.as_nanosecond();
            let expires = Timestamp(i64::try_from(expires).unwrap_or(i64::MAX));
            let known = self.expiry.entry(path.to_owned()).or_insert(expires);
            *known = expires.max(*known);
        }
    }
}

/// Whether a changed key of the configuration is applied by [`AgentTls::reload`].
pub(super) fn is_reloaded(key: &str) -> bool {
    let name = key.strip_prefix("tls.");
    name.is_some_and(|name| !matches!(name, "http" | "rpc"))
}

/// How long before it expires a certificate is reported.
pub(super) fn warn_before(config: &Config) -> Duration {
    if config.secure {
        config.certificate_ttl / 4
    } else {
        WARN_BEFORE
    }
}

fn warnings(expiry: &Expiry, now: Timestamp, warn_before: Duration) -> Vec<String> {
    let each = expiry.iter();
    each.filter_map(|(path, expires)| warning(path, *expires, now, warn_before))
        .collect()
}

pub(super) fn warning(
    path: &Path,
    expires: Timestamp,
    now: Timestamp,
    warn_before: Duration,
) -> Option<String> {
    const DAY: i64 = 24 * 3600 * 1_000_000_000;
    let soon = i64::try_from(warn_before.as_nanos()).unwrap_or(i64::MAX);
    let (left, path) = (expires.0.saturating_sub(now.0), path.display());
    match left / DAY {
        _ if left <= 0 => Some(format!("the certificate in {path} has expired")),
        _ if left > soon => None,
        0 => Some(format!("the certificate in {path} expires within a day")),
        days => Some(format!("the certificate in {path} expires in {days} days")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificates_are_reported_a_month_before_they_expire() {
        let day = 24 * 3600 * 1_000_000_000;
        let now = Timestamp(1000 * day);
        let check = |days: i64| {
            let expiry = Expiry::from([(PathBuf::from("/a.pem"), Timestamp(now.0 + days * day))]);
            warnings(&expiry, now, WARN_BEFORE)
        };
        assert!(check(31).is_empty());
        assert_eq!(check(30), ["the certificate in /a.pem expires in 30 days"]);
        assert_eq!(check(0), ["the certificate in /a.pem has expired"]);
        assert_eq!(check(-5), ["the certificate in /a.pem has expired"]);
    }
}
