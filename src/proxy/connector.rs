//! Opens connections to instances.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio_rustls::rustls::pki_types::ServerName;

use super::http_server::without_port;
use super::routes::transport::Transport;
use super::routes::{Protocol, Target};
use tumen_env::net::watch::Watch;
use tumen_env::tls::{self, ClientConfig};
use tumen_env::{Conn, Env, timeout};
use tumen_model::job::connect::MeshService;

/// How long one attempt to connect may take.
const CONNECT_MAX: Duration = Duration::from_millis(1500);
/// How long an instance may take to start TLS.
const HANDSHAKE_MAX: Duration = Duration::from_secs(10);

/// Why there is no connection.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectError {
    /// Its machine is dead, or its listen queue is full.
    #[error("it does not accept a connection in time")]
    TimedOut,
    #[error("{0}")]
    Failed(String),
}

impl From<io::Error> for ConnectError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::TimedOut => Self::TimedOut,
            _ => Self::Failed(error.to_string()),
        }
    }
}

/// The connection that a request needs.
pub(super) struct Dial<'a> {
    pub(super) target: &'a Target,
    pub(super) protocol: Protocol,
    pub(super) transport: &'a Transport,
    /// Whether the request changes the protocol, which only HTTP/1 can.
    pub(super) is_upgrade: bool,
}

/// Requests with the same way and address may share connections.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Way {
    protocol: Protocol,
    transport: u128,
    allows_http2: bool,
    mesh: Option<Arc<MeshService>>,
}

impl<'a> Dial<'a> {
    pub(super) fn new(target: &'a Target, protocol: Protocol, transport: &'a Transport) -> Self {
        Self {
            target,
            protocol,
            transport,
            is_upgrade: false,
        }
    }

    pub(super) fn way(&self) -> Way {
        Way {
            protocol: self.protocol,
            transport: self.transport.id,
            allows_http2: self.allows_http2(),
            mesh: self.target.mesh.clone(),
        }
    }

    fn allows_http2(&self) -> bool {
        match self.protocol {
            Protocol::Http1 => false,
            Protocol::H2c => !self.is_upgrade,
            Protocol::Https | Protocol::UnverifiedHttps => {
                !self.is_upgrade && self.transport.offers_http2
            }
        }
    }

    /// A connection on which nothing has been negotiated.
    pub(super) fn opened(&self, conn: Conn) -> Opened {
        let is_http2 = self.protocol == Protocol::H2c && self.allows_http2();
        Opened { conn, is_http2 }
    }
}

/// A connection that is ready for requests.
pub(super) struct Opened {
    pub(super) conn: Conn,
    pub(super) is_http2: bool,
}

/// A way to reach instances.
pub(super) trait Connector: Send + Sync {
    /// An error if an instance may get no request, not even on a connection that is open.
    fn check(&self, _: &Target) -> Result<(), ConnectError> {
        Ok(())
    }

    /// A connection that follows `watch`.
    fn connect<'a>(
        &'a self,
        dial: &'a Dial<'a>,
        watch: Watch,
    ) -> BoxFuture<'a, Result<Opened, ConnectError>>;
}

/// Connects to instances themselves, not to their proxies.
pub(super) struct Direct {
    pub(super) env: Env,
    /// Verifies instances that speak HTTPS; `None`: with the authorities that the machine trusts.
    pub(super) tls: Option<Arc<ClientConfig>>,
}

impl Direct {
    /// Makes a connection to an instance ready for requests.
    pub(super) async fn start(&self, dial: &Dial<'_>, conn: Conn) -> Result<Opened, ConnectError> {
        let Some(config) = self.tls_for(dial) else {
            return Ok(dial.opened(conn));
        };
        let host = without_port(&dial.target.address).trim_matches(['[', ']']);
        let name = dial.transport.server_name.clone();
        let name = name.map_or_else(|| ServerName::try_from(host.to_string()), Ok);
        let name = name.map_err(|error| ConnectError::Failed(error.to_string()))?;
        let handshake = tls::connect(conn, name, Arc::new(config));
        let secured = timeout(&*self.env.clock, HANDSHAKE_MAX, handshake).await;
        let secured = secured.map_err(|_| ConnectError::TimedOut)?;
        let secured = secured.map_err(|error| ConnectError::Failed(tls::explain(&error)))?;
        Ok(Opened {
            is_http2: secured.protocol.as_deref() == Some(b"h2"),
            conn: secured.conn,
        })
    }

    /// `None`: without TLS.
    fn tls_for(&self, dial: &Dial<'_>) -> Option<ClientConfig> {
        let mut config = match dial.protocol {
            Protocol::Http1 | Protocol::H2c => return None,
            Protocol::UnverifiedHttps => tls::trusting(None),
            Protocol::Https => {
                let own = dial.transport.verifier.as_ref().or(self.tls.as_ref());
                ClientConfig::clone(&own.cloned().unwrap_or_else(tls::of_machine))
            }
        };
        if let Some(identity) = &dial.transport.identity {
            config.client_auth_cert_resolver = identity.clone();
        }
        if dial.allows_http2() {
            config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        }
        Some(config)
    }
}

impl Connector for Direct {
    fn connect<'a>(
        &'a self,
        dial: &'a Dial<'a>,
        watch: Watch,
    ) -> BoxFuture<'a, Result<Opened, ConnectError>> {
        async move {
            let conn = connect_watched(&self.env, dial, watch).await?;
            self.start(dial, conn).await
        }
        .boxed()
    }
}

/// Opens a TCP connection to `host:port`.
pub(super) async fn connect(env: &Env, address: &str) -> io::Result<Conn> {
    env.net
        .connect(resolve(env, address).await?, CONNECT_MAX)
        .await
}

/// Opens a TCP connection for requests.
pub(super) async fn connect_watched(env: &Env, dial: &Dial<'_>, watch: Watch) -> io::Result<Conn> {
    let addr = resolve(env, &dial.target.address).await?;
    let limit = CONNECT_MAX.min(dial.transport.dial_timeout);
    env.net.connect_watched(addr, limit, watch).await
}

pub(super) async fn resolve(env: &Env, address: &str) -> io::Result<SocketAddr> {
    if let Ok(addr) = address.parse() {
        return Ok(addr);
    }
    let found = env.net.resolve(address).await?;
    Ok(found.into_iter().next().ok_or(io::ErrorKind::NotFound)?)
}
