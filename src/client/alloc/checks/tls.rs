//! TLS connections to the services that are checked.

use std::sync::{Arc, LazyLock};

use tokio_rustls::rustls::pki_types::ServerName;

use tumen_env::Conn;
use tumen_env::tls::{self, ClientConfig};

/// The configured name of a server, or else its host.
pub(super) fn server_name<'a>(configured: &'a str, host: &'a str) -> &'a str {
    if configured.is_empty() {
        host
    } else {
        configured
    }
}

/// Starts TLS on an open connection with the server called `name`. `skip_verify`: accept any
/// certificate.
pub(super) async fn connect(conn: Conn, name: &str, skip_verify: bool) -> Result<Conn, String> {
    start(conn, name, config(skip_verify)).await
}

/// [`connect`] for HTTP/2.
pub(super) async fn connect_http2(
    conn: Conn,
    name: &str,
    skip_verify: bool,
) -> Result<Conn, String> {
    let mut config = ClientConfig::clone(&config(skip_verify));
    config.alpn_protocols = vec![b"h2".to_vec()];
    start(conn, name, Arc::new(config)).await
}

async fn start(conn: Conn, name: &str, config: Arc<ClientConfig>) -> Result<Conn, String> {
    let name = ServerName::try_from(name.to_string()).map_err(|e| format!("`{name}`: {e}"))?;
    let connected = tls::connect(conn, name, config).await;
    let secured = connected.map_err(|e| format!("TLS failed: {}", tls::explain(&e)))?;
    Ok(secured.conn)
}

fn config(skip_verify: bool) -> Arc<ClientConfig> {
    static TRUSTING: LazyLock<Arc<ClientConfig>> = LazyLock::new(|| Arc::new(tls::trusting(None)));
    if skip_verify {
        Arc::clone(&TRUSTING)
    } else {
        tls::of_machine()
    }
}
