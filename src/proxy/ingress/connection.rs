//! Decides what a new connection is for: HTTP, a TCP route, or a challenge of an authority.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::handshake::Inside;
use super::{Entrance, Ingress, challenge};
use crate::gate::{ConnLimits, Gate};
use crate::http_server::{Client, IDLE_MAX, Secrecy};
use crate::proxy_protocol::{self, HeaderError, Start};
use crate::routes::Entry;
use crate::routes::tcp::TlsMode;
use crate::routes::tls_options::TlsOptionsError;
use tumen_env::tls::{self, Hello};
use tumen_env::{Conn, Elapsed, Ends, Listener, timeout};

/// How long a client may take for a header of the PROXY protocol, and for each half of the TLS handshake.
pub(super) const HANDSHAKE_MAX: Duration = Duration::from_secs(10);
/// On a port that has routes with and without TLS, a client that is silent for this long is taken to
/// wait for the server, as with MySQL or SMTP.
const SILENT_MAX: Duration = Duration::from_millis(500);
/// Enough for the first message of most clients.
const START_BYTES: usize = 2048;
/// The first byte of TLS.
const HANDSHAKE_RECORD: u8 = 0x16;

/// Why a connection has ended early.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConnError {
    #[error("the client is too slow")]
    Late(#[from] Elapsed),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Header(#[from] HeaderError),
    #[error("its client has too many connections")]
    TooMany,
    #[error("the answer to a challenge failed: {0}")]
    Challenge(String),
    #[error("its TLS options are invalid: {0}")]
    Options(#[from] TlsOptionsError),
    #[error("there is no certificate for its host, and sniStrict is set")]
    NoCertificate,
    #[error("{0}")]
    Handshake(String),
    #[error("its address is not allowed")]
    Denied,
    #[error("no instance accepts it")]
    NoInstance,
}

/// An entry point that takes connections.
pub(super) struct Port {
    pub(super) config: Entrance,
    pub(super) entry: Entry,
    gate: Gate,
}

/// A connection with HTTP.
pub(super) struct Visit {
    pub(super) port: Arc<Port>,
    pub(super) client: Client,
    pub(super) secrecy: Option<Arc<Secrecy>>,
}

impl Ingress {
    pub(super) async fn accept(self: Arc<Self>, config: Entrance, listener: Box<dyn Listener>) {
        let port = Arc::new(Port {
            gate: Gate::new(&self.env, listener, self.limits_at(&config)),
            entry: config.entry(),
            config,
        });
        loop {
            let is_relay = |ip| port.config.takes_proxy_protocol(ip);
            let (conn, ends) = port.gate.accept_for(is_relay).await;
            let serve = self.clone().serve(port.clone(), conn, ends);
            self.tasks.spawn("ingress connection", serve);
        }
    }

    pub(super) fn limits_at(&self, entrance: &Entrance) -> ConnLimits {
        ConnLimits {
            trusted_proxies: entrance.trusted_proxies.clone(),
            ..self.limits.clone()
        }
    }

    async fn serve(self: Arc<Self>, port: Arc<Port>, conn: Conn, ends: Ends) {
        let dispatch = Box::pin(self.dispatch(&port, conn, ends));
        let token = self.tasks.token().child_token();
        match token.run_until_cancelled_owned(dispatch).await {
            Some(Ok(Some((conn, visit)))) => self.serve_http(conn, Arc::new(visit)).await,
            Some(Ok(None)) | None => {}
            Some(Err(error)) => tracing::debug!(
                target: "ingress", client = %ends.peer, port = port.entry.port, %error,
                "connection failed"
            ),
        }
    }

    /// Serves a connection, unless it is for HTTP: then it is returned, decrypted.
    async fn dispatch(
        &self,
        port: &Arc<Port>,
        mut conn: Conn,
        mut ends: Ends,
    ) -> Result<Option<(Conn, Visit)>, ConnError> {
        if port.config.takes_proxy_protocol(ends.peer.ip()) {
            let header = read_proxy_header(conn, ends);
            (conn, ends) = timeout(&*self.env.clock, HANDSHAKE_MAX, header).await??;
            let admitted = port.gate.admit(conn, ends.peer.ip());
            conn = admitted.ok_or(ConnError::TooMany)?;
        }
        let (opening, conn) = self.peek(&port.entry, conn, ends.peer).await?;
        let hello = match &opening {
            Opening::Tls(hello) => hello.as_ref(),
            Opening::Plain => None,
        };
        if let Some(hello) = hello {
            let answer = challenge::tls_answer(&*self.api, hello, self.certificates.now()).await;
            if let Some(config) = answer.map_err(ConnError::Challenge)? {
                let mut answered = self.shake_hands(conn, Arc::new(config)).await?;
                answered.conn.shutdown().await?;
                return Ok(None);
            }
        }
        let host = hello.map(|hello| hello.host.as_str());
        let (route, options) = {
            let routes = self.routes.borrow();
            let route = routes.find_tcp(&port.entry, host, ends.peer.ip());
            let options = match opening {
                Opening::Tls(_) => routes.tls_options_for(&port.entry, host.unwrap_or_default()),
                Opening::Plain => None,
            };
            (route.cloned(), options)
        };
        let is_https = port.entry.is_secure && matches!(opening, Opening::Tls(_));
        let host = host.unwrap_or_default();
        if let Some(route) = route.filter(|route| !is_https || route.tls != TlsMode::None) {
            return self
                .forward_tcp(&route, conn, host, ends)
                .await
                .map(|()| None);
        }
        let (conn, secrecy) = match opening {
            Opening::Plain => (conn, None),
            Opening::Tls(_) => {
                let (conn, secrecy) = self
                    .decrypt(conn, host, options.as_ref(), Inside::Http)
                    .await?;
                (conn, Some(Arc::new(secrecy)))
            }
        };
        let client = Client {
            addr: ends.peer,
            is_secure: secrecy.is_some(),
            is_trusted: port.config.trusts(ends.peer.ip()),
        };
        let port = port.clone();
        Ok(Some((
            conn,
            Visit {
                port,
                client,
                secrecy,
            },
        )))
    }

    /// Reads the start of a connection, unless its route is certain.
    async fn peek(
        &self,
        entry: &Entry,
        mut conn: Conn,
        from: SocketAddr,
    ) -> Result<(Opening, Conn), ConnError> {
        let has_plain_route = self
            .routes
            .borrow()
            .find_tcp(entry, None, from.ip())
            .is_some();
        let patience = if !has_plain_route {
            if entry.is_secure {
                HANDSHAKE_MAX
            } else {
                IDLE_MAX
            }
        } else if self.routes.borrow().expects_tls(entry) {
            SILENT_MAX
        } else {
            return Ok((Opening::Plain, conn));
        };
        let (clock, mut start) = (&*self.env.clock, Vec::with_capacity(START_BYTES));
        match timeout(clock, patience, conn.read_buf(&mut start)).await {
            Ok(read) => drop(read?),
            Err(_) if has_plain_route => {}
            Err(late) => return Err(late.into()),
        }
        let is_tls = start.first() == Some(&HANDSHAKE_RECORD);
        let conn = tls::unread(Bytes::copy_from_slice(&start), conn);
        if !is_tls {
            return Ok((Opening::Plain, conn));
        }
        let hello = tls::peek_hello(clock, conn, HANDSHAKE_MAX);
        let (hello, conn) = timeout(clock, HANDSHAKE_MAX, hello).await??;
        Ok((Opening::Tls(hello), conn))
    }
}

/// How a connection begins.
enum Opening {
    Plain,
    /// `None`: the handshake is going to fail, which tells the client why.
    Tls(Option<Hello>),
}

/// Removes the header of the PROXY protocol, if there is one, and returns the ends that it names.
async fn read_proxy_header(mut conn: Conn, own: Ends) -> Result<(Conn, Ends), ConnError> {
    let mut start = Vec::with_capacity(START_BYTES);
    let (length, named) = loop {
        match proxy_protocol::parse(&start)? {
            Start::Header(length, named) => break (length, named),
            Start::Other => break (0, None),
            Start::Incomplete if conn.read_buf(&mut start).await? > 0 => {}
            Start::Incomplete => return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
        }
    };
    let rest = Bytes::copy_from_slice(&start[length..]);
    Ok((tls::unread(rest, conn), named.unwrap_or(own)))
}
