//! The connection pool: at most one pipelined connection per address and kind, opened on demand.
//!
//! A call is sent once, to one address; the caller retries and chooses the server. Dropping a call
//! cancels it on the other end too. When a connection breaks, nothing arrives for some
//! seconds although both ends ping, or the other end is removed from the cluster, all its calls fail
//! with [`CallError::Lost`]; whether they were performed is then unknown.

use std::{collections::BTreeMap, io, net::SocketAddr, sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Serialize, de::DeserializeOwned};
use tokio_util::sync::CancellationToken;

use super::{
    call_error::CallError,
    codec::{self, CodecError},
    frame::{Frame, FrameError, FrameKind},
    handshake::{self, ConnKind, ConnRefusal, Connection, HandshakeError, Tokens},
    pooled_conn::{self, PooledConn},
    stream::{self, RawStream},
    tls::{ConnectError, MemberCertificate, RpcTls, removal},
};
use tumen_env::{Conn, Env, TaskSet, timeout_at, tls};
use tumen_model::Level;

/// The timeout of a connection attempt, within the timeout of the call.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// A connection pool. Cloning shares it.
#[derive(Clone)]
pub struct Pool {
    inner: Arc<Inner>,
}

struct Inner {
    env: Env,
    tokens: Tokens,
    tls: Option<RpcTls>,
    group: TaskSet,
    slots: Mutex<BTreeMap<(SocketAddr, ConnKind), Slot>>,
}

/// The connection to one address and kind. The lock is held while connecting.
type Slot = Arc<tokio::sync::Mutex<Option<Arc<PooledConn>>>>;

impl Pool {
    /// A pool whose connections close when `stop` is cancelled.
    pub fn new(env: Env, tokens: impl Into<Tokens>, stop: CancellationToken) -> Self {
        Self::with_tls(env, tokens, None, stop)
    }

    /// [`Pool::new`] with TLS, if given.
    pub fn with_tls(
        env: Env,
        tokens: impl Into<Tokens>,
        tls: Option<RpcTls>,
        stop: CancellationToken,
    ) -> Self {
        let group = TaskSet::new(stop).on(&env.network_runtime);
        Self {
            inner: Arc::new(Inner {
                env,
                tokens: tokens.into(),
                tls,
                group,
                slots: Mutex::default(),
            }),
        }
    }

    /// Sends one request and waits for the response, both within `limit`.
    pub async fn call<T: Serialize, R: DeserializeOwned>(
        &self,
        addr: SocketAddr,
        kind: ConnKind,
        request: &T,
        limit: Duration,
    ) -> Result<R, CallError> {
        let encode = |level| codec::encode(level, "request", request).map(Bytes::from);
        let (level, response) = self.exchange(addr, kind, encode, limit).await?;
        codec::decode(level, "response", &response)
            .map_err(|source| CallError::Codec { addr, source })
    }

    /// [`call`](Self::call) with a request that does not depend on the level of the connection.
    pub async fn call_bytes(
        &self,
        addr: SocketAddr,
        kind: ConnKind,
        request: Bytes,
        limit: Duration,
    ) -> Result<Bytes, CallError> {
        let (_, response) = self.exchange(addr, kind, |_| Ok(request), limit).await?;
        Ok(response)
    }

    /// Sends the request that `encode` returns for the level of the connection; returns that level
    /// and the response.
    async fn exchange(
        &self,
        addr: SocketAddr,
        kind: ConnKind,
        encode: impl FnOnce(Level) -> Result<Bytes, CodecError>,
        limit: Duration,
    ) -> Result<(Level, Bytes), CallError> {
        let env = &self.inner.env;
        let start = env.clock.now();
        let deadline = start + limit.min(Duration::from_secs(86_400));
        let connecting = timeout_at(&*env.clock, deadline, self.connection(addr, kind)).await;
        let conn = connecting.map_err(|_| CallError::Connect {
            addr,
            refused: false,
            reason: "timed out".to_owned(),
        })??;
        let request = encode(conn.level).map_err(|error| CallError::unsent(addr, error))?;
        let length = request.len();
        if Frame::bare(FrameKind::Request, 0).length() + length > kind.frame_max() {
            return Err(CallError::TooLarge { length });
        }
        let waiting = timeout_at(&*env.clock, deadline, conn.call(request)).await;
        let result = waiting.unwrap_or(Err(CallError::TimedOut { addr, limit }));
        let outcome = if result.is_ok() { "ok" } else { "error" };
        env.metrics.since(
            "tumen.rpc.call",
            &[("kind", kind.as_str()), ("outcome", outcome)],
            start,
        );
        result.map(|response| (conn.level, response))
    }

    /// Checks that the process at `addr` responds; returns the round trip, without the time that
    /// connecting took.
    pub async fn ping(&self, addr: SocketAddr, limit: Duration) -> Result<Duration, CallError> {
        let clock = &self.inner.env.clock;
        let mut sent = clock.now();
        let request = |_| {
            sent = clock.now();
            Ok(Bytes::new())
        };
        self.exchange(addr, ConnKind::Ping, request, limit).await?;
        Ok(clock.now() - sent)
    }

    /// Whether the agent at `addr` speaks TLS. If this one does, too, their certificates must be of the
    /// same authority. An error says why not.
    pub async fn check_tls(&self, addr: SocketAddr) -> Result<(), String> {
        let conn = self.dial(addr).await.map_err(|error| error.to_string())?;
        let connected = match &self.inner.tls {
            Some(tls) => tls
                .connect(&self.inner.env, conn, ConnKind::Ping, addr)
                .await
                .map(drop),
            None => RpcTls::probe(&self.inner.env, conn).await.map(drop),
        };
        match connected {
            Ok(()) => Ok(()),
            Err(ConnectError::TryPlain) => Err("it does not speak TLS".to_owned()),
            Err(ConnectError::Failed(reason)) => Err(reason),
        }
    }

    /// Whether the machine at `addr` accepts a connection. The process there may still not respond.
    pub async fn accepts(&self, addr: SocketAddr, limit: Duration) -> bool {
        let connecting = self.inner.env.net.connect(addr, limit);
        connecting.await.is_ok()
    }

    /// Keeps a connection to `addr` open and returns when it breaks, or immediately if connecting
    /// fails.
    pub async fn wait_closed(&self, addr: SocketAddr, kind: ConnKind) {
        if let Ok(conn) = self.connection(addr, kind).await {
            conn.closed.cancelled().await;
        }
    }

    /// Opens a stream on a connection of its own. The response to the opening request arrives as
    /// the first item of the stream.
    pub async fn open<T: Serialize + ?Sized>(
        &self,
        addr: SocketAddr,
        opening: &T,
        limit: Duration,
    ) -> Result<RawStream, CallError> {
        let env = &self.inner.env;
        let lost = |error: FrameError| CallError::Lost {
            addr,
            reason: error.to_string(),
        };
        let open = async {
            let mut connection = self.connect(addr, ConnKind::Stream).await?;
            let opening = codec::encode(connection.level, "stream request", opening);
            let opening = opening.map_err(|error| CallError::unsent(addr, error))?;
            let frame = Frame::new(FrameKind::Request, 0, opening);
            connection.writer.send(&frame).await.map_err(lost)?;
            Ok(connection)
        };
        let opened = timeout_at(&*env.clock, env.clock.now() + limit, open).await;
        let connection = opened.map_err(|_| CallError::TimedOut { addr, limit })??;
        let (ours, theirs) = RawStream::pair(connection.level);
        let token = self.inner.group.token().clone();
        let carry = async move { stream::carry(connection, theirs, &token).await };
        let started = self
            .inner
            .group
            .spawn(format!("rpc stream to {addr}"), carry);
        if started {
            Ok(ours)
        } else {
            Err(CallError::Stopping)
        }
    }

    /// Closes every connection and waits until all their tasks have ended.
    pub async fn shutdown(&self) {
        self.inner.group.shutdown().await;
    }

    async fn connection(
        &self,
        addr: SocketAddr,
        kind: ConnKind,
    ) -> Result<Arc<PooledConn>, CallError> {
        let slot = self
            .inner
            .slots
            .lock()
            .entry((addr, kind))
            .or_default()
            .clone();
        let mut current = slot.lock().await;
        if let Some(conn) = current.as_ref().filter(|c| !c.closed.is_cancelled()) {
            return Ok(conn.clone());
        }
        let (connection, member) = self.connect_member(addr, kind).await?;
        let closed = self.inner.group.token().child_token();
        let (conn, queue) = PooledConn::new(addr, connection.level, closed);
        let conn = Arc::new(conn);
        let (env, removal) = (
            self.inner.env.clone(),
            removal(self.inner.tls.clone(), member),
        );
        let run = pooled_conn::run(env, connection, conn.clone(), queue, removal);
        if !self
            .inner
            .group
            .spawn(format!("rpc {} to {addr}", kind.as_str()), run)
        {
            return Err(CallError::Stopping);
        }
        *current = Some(conn.clone());
        Ok(conn)
    }

    /// Opens a connection that is not shared.
    pub async fn connect(&self, addr: SocketAddr, kind: ConnKind) -> Result<Connection, CallError> {
        let (connection, _) = self.connect_member(addr, kind).await?;
        Ok(connection)
    }

    /// [`connect`](Self::connect) that also returns who the other end is in a secure cluster.
    async fn connect_member(
        &self,
        addr: SocketAddr,
        kind: ConnKind,
    ) -> Result<(Connection, Option<MemberCertificate>), CallError> {
        let env = &self.inner.env;
        if self.inner.group.token().is_cancelled() {
            return Err(CallError::Stopping);
        }
        let conn = self.dial(addr).await?;
        let (conn, member) = match &self.inner.tls {
            None => (conn, None),
            Some(tls) => match tls.connect(env, conn, kind, addr).await {
                Ok(secured) => secured,
                Err(ConnectError::TryPlain) => (self.dial(addr).await?, None),
                Err(ConnectError::Failed(reason)) => {
                    return Err(CallError::Connect {
                        addr,
                        refused: false,
                        reason,
                    });
                }
            },
        };
        let token = self.inner.tokens.current();
        let connected = handshake::connect(env, conn, kind, &token).await;
        let connection = connected.map_err(|error| self.handshake_error(addr, error))?;
        Ok((connection, member))
    }

    /// Opens a connection.
    async fn dial(&self, addr: SocketAddr) -> Result<Conn, CallError> {
        let env = &self.inner.env;
        let connecting = env.net.connect(addr, CONNECT_TIMEOUT);
        let connecting = env.network_runtime.within(connecting);
        connecting.await.map_err(|error| CallError::Connect {
            addr,
            refused: error.kind() == io::ErrorKind::ConnectionRefused,
            reason: error.to_string(),
        })
    }

    fn handshake_error(&self, addr: SocketAddr, error: HandshakeError) -> CallError {
        let reason = match error {
            HandshakeError::Refused(refusal) => {
                if let (ConnRefusal::Certificate(reason), Some(tls)) = (&refusal, &self.inner.tls) {
                    tls.failed(&self.inner.env, addr, reason);
                }
                return CallError::Refused { addr, refusal };
            }
            // The other end rejects a certificate only after this end has completed TLS.
            HandshakeError::Frame(FrameError::Io(error)) if self.inner.tls.is_some() => {
                let reason = tls::explain(&error);
                if let Some(tls) = &self.inner.tls {
                    tls.failed(&self.inner.env, addr, &reason);
                }
                format!("TLS failed: {reason}")
            }
            HandshakeError::TimedOut
            | HandshakeError::OtherProtocol
            | HandshakeError::Closed
            | HandshakeError::Frame(_)
            | HandshakeError::Codec(_) => error.to_string(),
        };
        CallError::Connect {
            addr,
            refused: false,
            reason,
        }
    }
}
