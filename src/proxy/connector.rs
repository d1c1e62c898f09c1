//! Opens connections to instances.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio_rustls::rustls::pki_types::ServerName;

use super::http_server::without_port;
use super::routes::Protocol;
use tumen_env::tls::{self, ClientConfig};
use tumen_env::{Conn, Env, timeout};

/// How long it may take to connect to an instance.
const CONNECT_MAX: Duration = Duration::from_millis(1500);
/// How long an instance may take to start TLS.
const HANDSHAKE_MAX: Duration = Duration::from_secs(5);

/// A way to reach instances.
pub(super) trait Connector: Send + Sync {
    /// A connection to `address` that is ready for requests in `protocol`.
    fn connect<'a>(
        &'a self,
        address: &'a str,
        protocol: Protocol,
    ) -> BoxFuture<'a, Result<Conn, String>>;
}

/// Connects to instances themselves, not to their proxies.
pub(super) struct Direct {
    pub(super) env: Env,
    /// Verifies instances that speak HTTPS; `None`: with the authorities that the machine trusts.
    pub(super) tls: Option<Arc<ClientConfig>>,
}

impl Connector for Direct {
    fn connect<'a>(
        &'a self,
        address: &'a str,
        protocol: Protocol,
    ) -> BoxFuture<'a, Result<Conn, String>> {
        async move {
            let conn = connect(&self.env, address).await;
            let conn = conn.map_err(|error| error.to_string())?;
            let config = match protocol {
                Protocol::Http1 | Protocol::H2c => return Ok(conn),
                Protocol::Https => self.tls.clone().unwrap_or_else(tls::of_machine),
                Protocol::UnverifiedHttps => Arc::new(tls::trusting(None)),
            };
            let host = without_port(address).trim_matches(['[', ']']).to_string();
            let name = ServerName::try_from(host).map_err(|error| error.to_string())?;
            let handshake = tls::connect(conn, name, config);
            match timeout(&*self.env.clock, HANDSHAKE_MAX, handshake).await {
                Ok(secured) => Ok(secured.map_err(|error| tls::explain(&error))?.conn),
                Err(_) => Err("the TLS handshake timed out".to_string()),
            }
        }
        .boxed()
    }
}

/// Opens a TCP connection to `host:port`.
pub(super) async fn connect(env: &Env, address: &str) -> io::Result<Conn> {
    let addr = match address.parse::<SocketAddr>() {
        Ok(addr) => addr,
        Err(_) => {
            let found = env.net.resolve(address).await?;
            found.into_iter().next().ok_or(io::ErrorKind::NotFound)?
        }
    };
    env.net.connect(addr, CONNECT_MAX).await
}
