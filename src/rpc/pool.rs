//! The connection pool: at most one pipelined connection per address and kind, opened on demand.
//!
//! A call is sent once, to one address; the caller retries and chooses the server. Dropping a call
//! cancels it on the other end too. When a connection breaks, or nothing arrives for
//! [`IDLE_TIMEOUT`] although both ends ping, all its calls fail with [`CallError::Lost`]; whether
//! they were performed is then unknown.

use std::{
    collections::BTreeMap,
    io,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use serde::{Serialize, de::DeserializeOwned};
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use super::{
    call_error::CallError,
    codec::{self, CodecError},
    frame::{Frame, FrameError, FrameKind, FrameReader, FrameWriter, RESPONSE_MAX},
    handshake::{self, ConnKind, ConnRefusal, Connection, HandshakeError, Tokens},
    stream::{self, RawStream},
    tls::{ConnectError, RpcTls},
};
use crate::env::{Conn, Env, TaskSet, timeout, timeout_at, tls};
use crate::model::Level;

/// How often both ends ping on an idle connection.
pub const PING_INTERVAL: Duration = Duration::from_millis(500);

/// After how long without any frame a connection is considered dead.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// The idle timeout of agents that are connected to a server. It is shorter, because the closed
/// connection makes the leader probe the node.
pub const AGENT_IDLE_TIMEOUT: Duration = Duration::from_millis(1500);

/// The maximum number of calls in flight on one connection, including long polls. Further calls
/// fail as busy.
pub const IN_FLIGHT_MAX: usize = 4096;

/// The length of the write queue, in frames.
const WRITE_QUEUE: usize = 256;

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
            Some(tls) => {
                tls.connect(&self.inner.env, conn, ConnKind::Ping, addr)
                    .await
            }
            None => RpcTls::probe(&self.inner.env, conn).await,
        };
        match connected {
            Ok(_) => Ok(()),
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
        let connection = self.connect(addr, kind).await?;
        let closed = self.inner.group.token().child_token();
        let (conn, queue) = PooledConn::new(addr, connection.level, closed);
        let conn = Arc::new(conn);
        let run = run(self.inner.env.clone(), connection, conn.clone(), queue);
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
        let env = &self.inner.env;
        if self.inner.group.token().is_cancelled() {
            return Err(CallError::Stopping);
        }
        let conn = self.dial(addr).await?;
        let conn = match &self.inner.tls {
            None => conn,
            Some(tls) => match tls.connect(env, conn, kind, addr).await {
                Ok(conn) => conn,
                Err(ConnectError::TryPlain) => self.dial(addr).await?,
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
        connected.map_err(|error| self.handshake_error(addr, error))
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

/// One open connection, shared by its callers.
struct PooledConn {
    addr: SocketAddr,
    level: Level,
    next_id: AtomicU64,
    queue: mpsc::Sender<Frame>,
    pending: Mutex<Pending>,
    /// Cancelled when the connection has ended.
    closed: CancellationToken,
}

#[derive(Default)]
struct Pending {
    calls: BTreeMap<u64, PendingCall>,
    /// Why the connection ended; further calls fail.
    ended: Option<String>,
}

/// A call that waits for its response.
struct PendingCall {
    reply: oneshot::Sender<Result<Bytes, CallError>>,
    /// The first parts of a response that arrives in several frames.
    partial: BytesMut,
}

impl PooledConn {
    fn new(
        addr: SocketAddr,
        level: Level,
        closed: CancellationToken,
    ) -> (Self, mpsc::Receiver<Frame>) {
        let (queue, waiting) = mpsc::channel(WRITE_QUEUE);
        let conn = Self {
            addr,
            level,
            next_id: AtomicU64::new(1),
            queue,
            pending: Mutex::default(),
            closed,
        };
        (conn, waiting)
    }

    async fn call(&self, request: Bytes) -> Result<Bytes, CallError> {
        let correlation = self.next_id.fetch_add(1, Ordering::Relaxed);
        let (reply, response) = oneshot::channel();
        {
            let mut pending = self.pending.lock();
            if let Some(reason) = &pending.ended {
                return Err(CallError::Lost {
                    addr: self.addr,
                    reason: reason.clone(),
                });
            }
            if pending.calls.len() >= IN_FLIGHT_MAX {
                return Err(CallError::Busy { addr: self.addr });
            }
            let call = PendingCall {
                reply,
                partial: BytesMut::new(),
            };
            pending.calls.insert(correlation, call);
        }
        let _cancel = CancelOnDrop {
            conn: self,
            correlation,
        };
        let frame = Frame::new(FrameKind::Request, correlation, request);
        // If the queue is closed, `close` fails the call.
        drop(self.queue.send(frame).await);
        response.await.unwrap_or_else(|_| {
            Err(CallError::Lost {
                addr: self.addr,
                reason: "it was closed".to_owned(),
            })
        })
    }

    fn finish(&self, correlation: u64, result: Result<Bytes, CallError>) {
        if let Some(mut call) = self.pending.lock().calls.remove(&correlation) {
            let whole = result.map(|rest| {
                if call.partial.is_empty() {
                    return rest;
                }
                call.partial.extend_from_slice(&rest);
                call.partial.freeze()
            });
            // The caller may have stopped waiting.
            drop(call.reply.send(whole));
        }
    }

    /// Keeps a part of a response until the rest arrives.
    fn add_part(&self, correlation: u64, part: &Bytes) -> Result<(), ConnError> {
        match self.pending.lock().calls.get_mut(&correlation) {
            Some(call) if call.partial.len() + part.len() > RESPONSE_MAX => {
                Err(ConnError::ResponseTooLarge)
            }
            Some(call) => {
                call.partial.extend_from_slice(part);
                Ok(())
            }
            None => Ok(()), // the caller no longer waits
        }
    }

    /// Fails every pending call and every later one.
    fn close(&self, reason: &str) {
        self.closed.cancel();
        let mut pending = self.pending.lock();
        pending.ended = Some(reason.to_owned());
        for (_, call) in std::mem::take(&mut pending.calls) {
            let lost = CallError::Lost {
                addr: self.addr,
                reason: reason.to_owned(),
            };
            drop(call.reply.send(Err(lost)));
        }
    }
}

/// Cancels a call, here and at the other end, when its caller stops waiting.
struct CancelOnDrop<'a> {
    conn: &'a PooledConn,
    correlation: u64,
}

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        let unfinished = self.conn.pending.lock().calls.remove(&self.correlation);
        if unfinished.is_some() {
            let cancel = Frame::bare(FrameKind::Cancel, self.correlation);
            // If the queue is full, the other end finishes the request, and its response is
            // discarded.
            drop(self.conn.queue.try_send(cancel));
        }
    }
}

/// Runs a connection until it breaks or is cancelled.
async fn run(
    env: Env,
    connection: Connection,
    conn: Arc<PooledConn>,
    queue: mpsc::Receiver<Frame>,
) {
    let Connection {
        kind,
        reader,
        writer,
        ..
    } = connection;
    let ended = tokio::select! {
        biased;
        ended = read_responses(&env, reader, &conn) => ended,
        ended = write_frames(&env, writer, queue) => ended,
        () = conn.closed.cancelled() => Err(ConnError::Closed),
    };
    let reason = match ended {
        Ok(()) => "it was closed by the other end".to_owned(),
        Err(error) => {
            count_error(&env, kind, &error);
            error.to_string()
        }
    };
    let addr = conn.addr;
    tracing::debug!(target: "rpc", %addr, kind = kind.as_str(), reason, "connection closed");
    conn.close(&reason);
}

pub(super) fn count_error(env: &Env, kind: ConnKind, error: &ConnError) {
    let reason = match error {
        ConnError::Frame(error) => error.reason(),
        ConnError::UnexpectedFrame(_) => "unexpected",
        ConnError::ResponseTooLarge => "too_large",
        ConnError::IdleTimeout(_) => "silent",
        ConnError::Closed => return,
    };
    env.metrics.incr(
        "tumen.rpc.broken",
        &[("kind", kind.as_str()), ("reason", reason)],
    );
}

/// Why a connection ended, other than by a clean close.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConnError {
    #[error("{0}")]
    Frame(#[from] FrameError),
    #[error("unexpected frame of kind {0:?}")]
    UnexpectedFrame(FrameKind),
    #[error("a response is larger than {RESPONSE_MAX} bytes")]
    ResponseTooLarge,
    #[error("nothing arrived for {0:?}")]
    IdleTimeout(Duration),
    #[error("it was closed by this end")]
    Closed,
}

async fn read_responses(
    env: &Env,
    mut reader: FrameReader,
    conn: &PooledConn,
) -> Result<(), ConnError> {
    loop {
        let Some(frame) = next_frame(env, &mut reader, IDLE_TIMEOUT).await? else {
            return Ok(());
        };
        match frame.kind {
            FrameKind::Part => conn.add_part(frame.correlation, &frame.payload)?,
            FrameKind::Reply => conn.finish(frame.correlation, Ok(frame.payload)),
            FrameKind::Reject => {
                let reason = String::from_utf8_lossy(&frame.payload).into_owned();
                let rejected = CallError::Rejected {
                    addr: conn.addr,
                    reason,
                };
                conn.finish(frame.correlation, Err(rejected));
            }
            FrameKind::Ping | FrameKind::Pong => {}
            other => return Err(ConnError::UnexpectedFrame(other)),
        }
    }
}

/// The next frame. The timeout is for each read, not for the whole frame, so a large one may take
/// longer.
pub(super) async fn next_frame(
    env: &Env,
    reader: &mut FrameReader,
    idle_timeout: Duration,
) -> Result<Option<Frame>, ConnError> {
    loop {
        if let Some(frame) = reader.next_buffered()? {
            return Ok(Some(frame));
        }
        if !within(env, idle_timeout, reader.read_some()).await? {
            return Ok(None);
        }
    }
}

/// Fails if a read or write makes no progress within `idle_timeout`.
async fn within<T>(
    env: &Env,
    idle_timeout: Duration,
    io: impl Future<Output = Result<T, FrameError>>,
) -> Result<T, ConnError> {
    let done = timeout(&*env.clock, idle_timeout, io).await;
    Ok(done.map_err(|_| ConnError::IdleTimeout(idle_timeout))??)
}

/// Writes the queued frames, several at once if possible; pings while there are none.
pub(super) async fn write_frames(
    env: &Env,
    mut writer: FrameWriter,
    mut queue: mpsc::Receiver<Frame>,
) -> Result<(), ConnError> {
    loop {
        match timeout(&*env.clock, PING_INTERVAL, queue.recv()).await {
            Ok(Some(frame)) => writer.queue(&frame)?,
            Ok(None) => return Ok(writer.finish().await?),
            Err(_) => writer.queue(&Frame::bare(FrameKind::Ping, 0))?,
        }
        while writer.queued() < 64 << 10
            && let Ok(frame) = queue.try_recv()
        {
            writer.queue(&frame)?;
        }
        while within(env, IDLE_TIMEOUT, writer.write_some()).await? {}
    }
}
