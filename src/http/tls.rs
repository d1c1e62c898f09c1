//! TLS on the http port.
//!
//! A connection starts TLS when it is first read or written, in its own task, so that a slow client
//! does not keep others waiting.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::RwLock;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};

use tumen_dto::AUTHORITY_HEADER;
use tumen_env::tls::{self, ServerConfig};
use tumen_env::{Clock, Conn, Env, Listener, timeout};
use tumen_rpc::RpcTls;

/// The text of the response to a request without TLS. Clients know it.
const PLAIN_REQUEST: &str = "Client sent an HTTP request to an HTTPS server.\n";

/// How long the connection of such a request stays open, so that its response is received.
const LINGER: Duration = Duration::from_secs(1);

/// The TLS configuration of the http port. Clones share it.
#[derive(Clone)]
pub struct HttpTls {
    config: Arc<RwLock<Arc<ServerConfig>>>,
    env: Env,
    handshake_timeout: Duration,
    /// The header that names the certificate of the authority to the commands on this machine.
    authority: Arc<str>,
    /// Knows the agents that were removed from the cluster.
    agents: Option<RpcTls>,
    /// Whether requests without TLS are served, too.
    allows_plain: bool,
}

impl HttpTls {
    /// `authority`: the file with which users of this machine can verify the agent.
    pub fn new(
        env: Env,
        config: ServerConfig,
        handshake_timeout: Duration,
        authority: Option<&Path>,
        agents: Option<RpcTls>,
    ) -> Self {
        let path = authority.and_then(Path::to_str);
        let path = path.filter(|path| !path.contains(char::is_control));
        let header = path.map(|path| format!("{AUTHORITY_HEADER}: {path}\r\n"));
        Self {
            config: Arc::new(RwLock::new(Arc::new(config))),
            env,
            handshake_timeout,
            authority: header.unwrap_or_default().into(),
            agents,
            allows_plain: false,
        }
    }

    /// Serves requests with and without TLS.
    pub fn or_plain(self) -> Self {
        Self {
            allows_plain: true,
            ..self
        }
    }

    /// Changes the configuration of new connections. Open ones stay as they are.
    pub fn replace(&self, config: ServerConfig) {
        *self.config.write() = Arc::new(config);
    }

    /// A listener whose connections speak TLS.
    pub fn listener(&self, inner: Box<dyn Listener>) -> Box<dyn Listener> {
        let tls = self.clone();
        Box::new(TlsListener { tls, inner })
    }

    /// Starts TLS on a new connection.
    async fn secure(self, conn: Conn, peer: SocketAddr) -> io::Result<Conn> {
        let clock = self.env.clock.clone();
        let handshake = timeout(
            &*clock,
            self.handshake_timeout,
            self.handshake(&*clock, conn, peer),
        );
        let secured = handshake.await.unwrap_or_else(|_| {
            let text = "no TLS handshake in time (limits.https_handshake_timeout)";
            Err(io::Error::new(io::ErrorKind::TimedOut, text))
        });
        if let Err(error) = &secured {
            let metrics = &self.env.metrics;
            metrics.incr("tumen.http.tls_error", &[]);
            let reason = tls::explain(error);
            tracing::debug!(target: "http", %peer, reason, "could not start TLS");
        }
        secured
    }

    /// The response to a request without TLS.
    fn plain_response(&self, peer: SocketAddr) -> String {
        let local = peer.ip().to_canonical().is_loopback();
        let authority = if local { &*self.authority } else { "" };
        format!(
            "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain; charset=utf-8\r\n\
             Content-Length: {}\r\n{authority}Connection: close\r\n\r\n{PLAIN_REQUEST}",
            PLAIN_REQUEST.len()
        )
    }

    async fn handshake(&self, clock: &dyn Clock, conn: Conn, peer: SocketAddr) -> io::Result<Conn> {
        let (is_tls, mut conn) = tls::is_hello(conn).await?;
        if !is_tls && self.allows_plain {
            return Ok(conn);
        }
        if !is_tls {
            conn.write_all(self.plain_response(peer).as_bytes()).await?;
            conn.shutdown().await?;
            let rest = async { tokio::io::copy(&mut conn, &mut tokio::io::sink()).await };
            drop(timeout(clock, LINGER, rest).await);
            return Err(io::Error::other("it sent a request without TLS"));
        }
        let config = self.config.read().clone();
        let secured = tls::accept(clock, conn, config).await?;
        if let (Some(agents), Some(certificate)) = (&self.agents, &secured.certificate)
            && agents.refuses(certificate)
        {
            return Err(io::Error::other("the agent was removed from the cluster"));
        }
        Ok(secured.conn)
    }
}

struct TlsListener {
    tls: HttpTls,
    inner: Box<dyn Listener>,
}

impl Listener for TlsListener {
    fn accept(&self) -> BoxFuture<'_, io::Result<(Conn, SocketAddr)>> {
        async move {
            let (conn, peer) = self.inner.accept().await?;
            let securing = self.tls.clone().secure(conn, peer);
            let conn = TlsConn::Starting(securing.boxed());
            Ok((Box::new(conn) as Conn, peer))
        }
        .boxed()
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.inner.local_addr()
    }
}

/// A connection that may not have started TLS yet.
enum TlsConn {
    Starting(BoxFuture<'static, io::Result<Conn>>),
    Started(Conn),
    Failed,
}

impl TlsConn {
    fn poll_started(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Pin<&mut Conn>>> {
        if let Self::Starting(starting) = self {
            *self = match ready!(starting.poll_unpin(cx)) {
                Ok(conn) => Self::Started(conn),
                Err(error) => {
                    *self = Self::Failed;
                    return Poll::Ready(Err(error));
                }
            };
        }
        Poll::Ready(match self {
            Self::Started(conn) => Ok(Pin::new(conn)),
            Self::Starting(_) | Self::Failed => Err(io::ErrorKind::NotConnected.into()),
        })
    }
}

impl AsyncRead for TlsConn {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.poll_started(cx))?.poll_read(cx, buf)
    }
}

impl AsyncWrite for TlsConn {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_started(cx))?.poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_started(cx))?.poll_write_vectored(cx, buffers)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut *self {
            // Nothing was written yet.
            Self::Starting(_) => Poll::Ready(Ok(())),
            Self::Started(_) | Self::Failed => ready!(self.poll_started(cx))?.poll_flush(cx),
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut *self {
            Self::Starting(_) | Self::Failed => Poll::Ready(Ok(())),
            Self::Started(conn) => Pin::new(conn).poll_shutdown(cx),
        }
    }
}
