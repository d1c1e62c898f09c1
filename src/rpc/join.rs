//! How new agents get their certificate in a secure cluster, and how all agents renew theirs.
//!
//! One request and its response per connection to the rpc port of a server. A new agent has no
//! certificate yet, so this is a protocol of its own, which TLS selects (ALPN); messages are JSON.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_rustls::rustls::pki_types::ServerName;

use super::tls::{Certified, REMOVED, RpcTls};
use tumen_env::tls::{self, ClientConfig};
use tumen_env::{Conn, Env, timeout};

/// The name of the protocol in TLS.
pub const JOIN_PROTOCOL: &[u8] = b"tumen-join/1";

/// The timeout of a whole exchange.
const TIMEOUT: Duration = Duration::from_secs(10);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The maximum size of a message, in bytes.
const MESSAGE_MAX: u32 = 64 << 10;

#[derive(Clone, Serialize, Deserialize)]
pub enum JoinRequest {
    /// From a new agent, with the secret of a join token.
    Join {
        secret: Vec<u8>,
        name: String,
        server: bool,
        /// A certificate signing request in PEM format.
        csr: String,
    },
    /// From an agent with a certificate.
    Renew { csr: String, name: String },
}

#[derive(Clone, Serialize, Deserialize)]
pub enum JoinResponse {
    Issued(Box<Membership>),
    /// Another attempt would be refused as well.
    Refused(String),
    /// The servers could not decide: try again.
    Later(String),
}

/// What makes an agent a member of a secure cluster. All certificates and keys are in PEM format.
#[derive(Clone, Serialize, Deserialize)]
pub struct Membership {
    pub certificate: String,
    /// The certificates of the authorities, the newest first; for servers, with the key of that one.
    pub authority: String,
    /// The keys of the gossip, one a line and the one in use first.
    pub encrypt: String,
}

/// Who asks for a certificate.
pub struct JoinCaller {
    pub ip: IpAddr,
    /// What its certificate says; an error if it has none, or is refused.
    pub certified: Result<Certified, String>,
}

/// Decides who becomes a member.
pub trait JoinApi: Send + Sync {
    fn join(&self, request: JoinRequest, caller: JoinCaller) -> BoxFuture<'_, JoinResponse>;
}

/// Serves one request.
pub(super) async fn serve(
    env: &Env,
    api: &dyn JoinApi,
    mut conn: Conn,
    caller: JoinCaller,
) -> io::Result<()> {
    let exchange = async {
        let request = read(&mut conn).await?;
        write(&mut conn, &api.join(request, caller).await).await?;
        conn.shutdown().await
    };
    let served = timeout(&*env.clock, TIMEOUT, exchange).await;
    served.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

/// Sends a request to the server at `addr`, whose certificate must be for `name`. An agent that is a
/// `member` already refuses the servers that were removed.
pub async fn request_join(
    env: &Env,
    addr: SocketAddr,
    name: &str,
    mut config: ClientConfig,
    member: Option<&RpcTls>,
    request: &JoinRequest,
) -> io::Result<JoinResponse> {
    config.alpn_protocols = vec![JOIN_PROTOCOL.to_vec()];
    // It would be sent in plain text.
    config.enable_sni = false;
    config.time_provider = Arc::new(tls::WallTime(env.clock.clone()));
    let name = ServerName::try_from(name.to_owned()).map_err(io::Error::other)?;
    let exchange = async {
        let conn = env.net.connect(addr, CONNECT_TIMEOUT).await?;
        let mut secured = tls::connect(conn, name, Arc::new(config)).await?;
        if let (Some(member), Some(certificate)) = (member, &secured.certificate)
            && member.refuses(certificate)
        {
            return Err(io::Error::other(REMOVED));
        }
        write(&mut secured.conn, request).await?;
        read(&mut secured.conn).await
    };
    let response = timeout(&*env.clock, TIMEOUT, exchange).await;
    response.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

async fn write(conn: &mut Conn, message: &impl Serialize) -> io::Result<()> {
    let text = serde_json::to_vec(message)?;
    let length = u32::try_from(text.len()).map_err(io::Error::other)?;
    conn.write_all(&length.to_be_bytes()).await?;
    conn.write_all(&text).await?;
    conn.flush().await
}

async fn read<T: DeserializeOwned>(conn: &mut Conn) -> io::Result<T> {
    let length = conn.read_u32().await?;
    if length > MESSAGE_MAX {
        return Err(io::Error::other("the message is too large"));
    }
    let mut text = vec![0; length as usize];
    conn.read_exact(&mut text).await?;
    Ok(serde_json::from_slice(&text)?)
}
