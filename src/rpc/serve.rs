//! The accept loop: accepts connections and passes their requests to a [`Service`] per
//! [`ConnKind`].
//!
//! The requests of one connection are handled concurrently, so responses may arrive in another
//! order. When the caller stops waiting or its connection breaks, [`Request::cancelled`] is
//! cancelled; a handler always runs to completion.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::{
    ConnLimiter,
    frame::{Frame, FrameKind, FrameReader, PART_MAX, RESPONSE_MAX},
    frame_io::{
        AGENT_IDLE_TIMEOUT, ConnError, IDLE_TIMEOUT, count_error, next_frame, write_frames,
    },
    handshake::{self, ConnKind, ConnRefusal, Connection, HandshakeError, Tokens},
    join::{self, JoinApi, JoinCaller},
    pooled_conn::IN_FLIGHT_MAX,
    stream::{self, RawStream},
    tls::{Access, MemberCertificate, Peer, PeerRole, RpcTls, removal},
};
use tumen_env::{Conn, Env, Listener, TaskSet};
use tumen_model::Level;
use tumen_model::cluster::member_name::MemberName;

/// The maximum number of connections of an agent; every member may have several.
pub const CONNECTIONS_MAX: usize = 32_768;

/// The default limit per address: hundreds of agents may share a machine or a gateway.
pub const CONNECTIONS_PER_ADDRESS: u32 = 2048;

/// The length of the write queue of one connection, in frames.
const WRITE_QUEUE: usize = 256;

/// The delay after a failed accept: the system may be out of file descriptors.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// One request.
pub struct Request {
    pub peer: SocketAddr,
    pub kind: ConnKind,
    /// What the caller may do.
    pub role: PeerRole,
    /// The caller's name in a secure cluster.
    pub member: Option<MemberName>,
    /// The level of the request and the response.
    pub level: Level,
    pub bytes: Bytes,
    /// Cancelled when the caller no longer waits for the response. Handlers that only wait should
    /// return then.
    pub cancelled: CancellationToken,
}

/// Why a request was rejected; nothing was done.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Reject(pub String);

/// Handles the requests of one kind of connection.
pub trait Service: Send + Sync {
    fn handle(&self, request: Request) -> BoxFuture<'_, Result<Bytes, Reject>>;
}

/// Handles streams; returns when there is nothing more to send.
pub trait StreamService: Send + Sync {
    fn open(&self, request: Request, stream: RawStream) -> BoxFuture<'_, ()>;
}

/// Takes over connections of kind `Tunnel` after their handshake.
pub trait TunnelService: Send + Sync {
    fn open(&self, conn: Connection, peer: SocketAddr, role: PeerRole) -> BoxFuture<'_, ()>;
}

/// The services of an agent. Without a stream service, streams are refused.
#[derive(Clone)]
pub struct Services {
    by_kind: BTreeMap<ConnKind, Arc<dyn Service>>,
    streams: Option<Arc<dyn StreamService>>,
    tunnels: Option<Arc<dyn TunnelService>>,
    conns_per_address: u32,
    tls: Option<RpcTls>,
    join: Option<Arc<dyn JoinApi>>,
}

impl Default for Services {
    fn default() -> Self {
        Self {
            by_kind: BTreeMap::new(),
            streams: None,
            tunnels: None,
            conns_per_address: CONNECTIONS_PER_ADDRESS,
            tls: None,
            join: None,
        }
    }
}

impl Services {
    /// Handles only pings.
    pub fn new() -> Self {
        Self::default()
    }

    pub fn with(mut self, kind: ConnKind, service: Arc<dyn Service>) -> Self {
        self.by_kind.insert(kind, service);
        self
    }

    pub fn with_streams(mut self, service: Arc<dyn StreamService>) -> Self {
        self.streams = Some(service);
        self
    }

    pub fn with_tunnels(mut self, service: Arc<dyn TunnelService>) -> Self {
        self.tunnels = Some(service);
        self
    }

    /// Limits the connections per address; 0: no limit.
    pub fn with_conns_per_address(mut self, max: u32) -> Self {
        self.conns_per_address = max;
        self
    }

    /// Issues certificates.
    pub fn with_join(mut self, api: Option<Arc<dyn JoinApi>>) -> Self {
        self.join = api;
        self
    }

    /// Accepts connections with TLS.
    pub fn with_tls(mut self, tls: Option<RpcTls>) -> Self {
        self.tls = tls;
        self
    }

    fn serves(&self, kind: ConnKind) -> Result<(), ConnRefusal> {
        let served = match kind {
            ConnKind::Ping => true,
            ConnKind::Stream => self.streams.is_some(),
            ConnKind::Tunnel => self.tunnels.is_some(),
            ConnKind::Raft
            | ConnKind::Region
            | ConnKind::Snapshot
            | ConnKind::Api
            | ConnKind::Node
            | ConnKind::Agent => self.by_kind.contains_key(&kind),
        };
        if served {
            Ok(())
        } else {
            Err(ConnRefusal::NotServed(kind.as_str().to_owned()))
        }
    }
}

/// Accepts and serves connections until `stop` is cancelled, then waits for every handler.
pub async fn serve(
    env: Env,
    listener: Box<dyn Listener>,
    services: Services,
    tokens: impl Into<Tokens>,
    stop: CancellationToken,
) {
    let group = TaskSet::new(stop.child_token());
    let limiter = ConnLimiter::new(services.conns_per_address);
    let shared = Arc::new(Shared {
        env,
        services,
        tokens: tokens.into(),
        open: AtomicUsize::new(0),
        group: group.clone(),
    });
    loop {
        let accepted = tokio::select! {
            biased;
            () = stop.cancelled() => break,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((conn, peer)) => {
                let Some(permit) = limiter.acquire(peer.ip()) else {
                    tracing::debug!(target: "rpc", %peer, "too many connections from one address");
                    let reason = [("reason", "crowd")];
                    shared.env.metrics.incr("tumen.rpc.hello_error", &reason);
                    continue;
                };
                let shared = shared.clone();
                group.spawn(format!("rpc from {peer}"), async move {
                    shared.open.fetch_add(1, Ordering::Relaxed);
                    shared.connection(conn, peer).await;
                    shared.open.fetch_sub(1, Ordering::Relaxed);
                    drop(permit);
                });
            }
            Err(error) => {
                tracing::warn!(target: "rpc", %error, "accept failed");
                shared.env.metrics.incr("tumen.rpc.accept_error", &[]);
                shared.env.clock.sleep(ACCEPT_RETRY).await;
            }
        }
    }
    drop(listener);
    group.shutdown().await;
}

/// The other end of a connection.
struct Caller {
    peer: SocketAddr,
    role: PeerRole,
    member: Option<MemberCertificate>,
}

impl Caller {
    fn name(&self) -> Option<MemberName> {
        self.member.as_ref().map(|member| member.name.clone())
    }
}

/// Shared by all connections of an accept loop.
struct Shared {
    env: Env,
    services: Services,
    tokens: Tokens,
    open: AtomicUsize,
    group: TaskSet,
}

impl Shared {
    async fn connection(&self, conn: Conn, peer: SocketAddr) {
        let accepted = tokio::select! {
            biased;
            accepted = self.accept(conn, peer) => accepted,
            () = self.group.token().cancelled() => return,
        };
        let Some((conn, caller)) = accepted else {
            return;
        };
        let stop = self.group.token().child_token();
        let removal = removal(self.services.tls.clone(), caller.member.clone());
        let mut serving = std::pin::pin!(async {
            if conn.kind == ConnKind::Stream {
                self.stream(conn, caller, &stop).await;
            } else if let (ConnKind::Tunnel, Some(tunnels)) = (conn.kind, &self.services.tunnels) {
                let tunnel = tunnels.open(conn, peer, caller.role);
                stop.run_until_cancelled(tunnel).await;
            } else {
                self.requests(conn, caller, &stop).await;
            }
        });
        tokio::select! {
            biased;
            () = &mut serving => return,
            () = removal => {}
        }
        tracing::info!(target: "rpc", %peer, "closing a connection: its agent was removed, or its authority replaced");
        stop.cancel();
        serving.await;
    }

    /// Secures a connection and completes its handshake. `None`: that failed.
    async fn accept(&self, conn: Conn, from: SocketAddr) -> Option<(Connection, Caller)> {
        let (conn, access) = match &self.services.tls {
            Some(tls) => {
                let peer = tls.accept(&self.env, conn, from).await?;
                if peer.joins {
                    self.join(peer, from).await;
                    return None;
                }
                (peer.conn, peer.access)
            }
            None => (conn, Access::UNVERIFIED),
        };
        let open = self.open.load(Ordering::Relaxed);
        let serves = |kind| {
            if open > CONNECTIONS_MAX {
                return Err(ConnRefusal::Full(open as u64));
            }
            let role = access.to(kind)?;
            self.services.serves(kind).map(|()| role)
        };
        // The certificate of a member proves more than the token, which derives from its gossip key.
        let tokens = access.member.is_none().then_some(&self.tokens);
        match handshake::accept(&self.env, conn, tokens, serves).await {
            Ok((conn, role)) => {
                let caller = Caller {
                    peer: from,
                    role,
                    member: access.member,
                };
                Some((conn, caller))
            }
            Err(error) => {
                self.handshake_failed(from, &error);
                None
            }
        }
    }

    /// Responds to a request for a certificate.
    async fn join(&self, peer: Peer, from: SocketAddr) {
        // Only the servers of secure clusters issue certificates. Others close the connection.
        let Some(api) = &self.services.join else {
            return;
        };
        let caller = JoinCaller {
            ip: from.ip(),
            certified: peer.access.certified(),
        };
        let served = join::serve(&self.env, &**api, peer.conn, caller);
        if let Err(error) = served.await {
            tracing::debug!(target: "rpc", peer = %from, %error, "request for a certificate failed");
        }
    }

    fn handshake_failed(&self, peer: SocketAddr, error: &HandshakeError) {
        let reason = match error {
            HandshakeError::Refused(_) => "refused",
            HandshakeError::TimedOut => "silent",
            HandshakeError::OtherProtocol | HandshakeError::Codec(_) => "not_ours",
            HandshakeError::Closed => "closed",
            HandshakeError::Frame(error) => error.reason(),
        };
        self.env
            .metrics
            .incr("tumen.rpc.hello_error", &[("reason", reason)]);
        tracing::debug!(target: "rpc", %peer, %error, "handshake failed");
    }

    async fn stream(&self, mut conn: Connection, caller: Caller, stop: &CancellationToken) {
        let peer = caller.peer;
        let opening = match next_frame(&self.env, &mut conn.reader, IDLE_TIMEOUT).await {
            Ok(Some(frame)) if frame.kind == FrameKind::Request => frame.payload,
            Ok(Some(frame)) => {
                let error = ConnError::UnexpectedFrame(frame.kind);
                return self.conn_failed(peer, conn.kind, &error);
            }
            Ok(None) => return,
            Err(error) => return self.conn_failed(peer, conn.kind, &error),
        };
        let Some(service) = self.services.streams.clone() else {
            return;
        };
        let stop = stop.child_token();
        let (ours, theirs) = RawStream::pair(conn.level);
        let request = Request {
            peer,
            kind: ConnKind::Stream,
            role: caller.role,
            member: caller.name(),
            level: conn.level,
            bytes: opening,
            cancelled: stop.clone(),
        };
        let handler = TaskSet::new(stop.clone()).on(&self.env.main_runtime);
        handler.spawn("rpc stream", async move {
            service.open(request, ours).await;
        });
        stream::carry(conn, theirs, &stop).await;
        handler.shutdown().await;
    }

    fn conn_failed(&self, peer: SocketAddr, kind: ConnKind, error: &ConnError) {
        count_error(&self.env, kind, error);
        tracing::debug!(target: "rpc", %peer, %error, "connection failed");
    }

    async fn requests(&self, conn: Connection, caller: Caller, stop: &CancellationToken) {
        let peer = caller.peer;
        let Connection {
            kind,
            level,
            reader,
            writer,
        } = conn;
        let (responses, queue) = mpsc::channel(WRITE_QUEUE);
        let handlers = Handlers {
            caller,
            kind,
            level,
            service: self.services.by_kind.get(&kind).cloned(),
            responses,
            in_flight: Arc::default(),
            group: TaskSet::new(stop.child_token()).on(&self.env.main_runtime),
        };
        let ended = tokio::select! {
            biased;
            ended = read_requests(&self.env, reader, &handlers) => ended,
            ended = write_frames(&self.env, writer, queue) => ended,
            () = stop.cancelled() => Ok(()),
        };
        if let Err(error) = ended {
            self.conn_failed(peer, kind, &error);
        }
        handlers.group.shutdown().await;
    }
}

/// The requests of one connection that are being handled.
struct Handlers {
    caller: Caller,
    kind: ConnKind,
    level: Level,
    service: Option<Arc<dyn Service>>,
    responses: mpsc::Sender<Frame>,
    in_flight: InFlight,
    group: TaskSet,
}

async fn read_requests(
    env: &Env,
    mut reader: FrameReader,
    handlers: &Handlers,
) -> Result<(), ConnError> {
    let idle_timeout = match handlers.kind {
        ConnKind::Api => AGENT_IDLE_TIMEOUT,
        ConnKind::Raft
        | ConnKind::Snapshot
        | ConnKind::Node
        | ConnKind::Agent
        | ConnKind::Ping
        | ConnKind::Stream
        | ConnKind::Region
        | ConnKind::Tunnel => IDLE_TIMEOUT,
    };
    loop {
        let Some(frame) = next_frame(env, &mut reader, idle_timeout).await? else {
            return Ok(());
        };
        match frame.kind {
            FrameKind::Request => handlers.start(frame).await,
            FrameKind::Cancel => handlers.cancel(frame.correlation),
            FrameKind::Ping | FrameKind::Pong => {}
            other => return Err(ConnError::UnexpectedFrame(other)),
        }
    }
}

impl Handlers {
    async fn start(&self, frame: Frame) {
        let correlation = frame.correlation;
        let Some(service) = self.service.clone() else {
            // Only pings have no service.
            let pong = Frame::bare(FrameKind::Reply, correlation);
            return self.respond(pong).await;
        };
        let cancelled = self.group.token().child_token();
        let full = {
            let mut in_flight = self.in_flight.lock();
            let full = in_flight.len() >= IN_FLIGHT_MAX;
            if !full {
                in_flight.insert(correlation, cancelled.clone());
            }
            full
        };
        if full {
            let reason = "too many requests are in flight";
            let rejection = Frame::new(FrameKind::Reject, correlation, reason);
            return self.respond(rejection).await;
        }
        let request = Request {
            peer: self.caller.peer,
            kind: self.kind,
            role: self.caller.role,
            member: self.caller.name(),
            level: self.level,
            bytes: frame.payload,
            cancelled,
        };
        let (responses, max) = (self.responses.clone(), self.kind.frame_max());
        let guard = InFlightGuard {
            in_flight: self.in_flight.clone(),
            correlation,
        };
        self.group
            .spawn(format!("rpc {} request", self.kind.as_str()), async move {
                let _guard = guard;
                let response = service.handle(request).await;
                for frame in frames(response, correlation, max) {
                    if responses.send(frame).await.is_err() {
                        return; // the connection was closed
                    }
                }
            });
    }

    fn cancel(&self, correlation: u64) {
        if let Some(cancelled) = self.in_flight.lock().get(&correlation) {
            cancelled.cancel();
        }
    }

    async fn respond(&self, frame: Frame) {
        // The connection may have been closed.
        drop(self.responses.send(frame).await);
    }
}

/// A response in one frame, or in several if it is larger than `max`.
fn frames(response: Result<Bytes, Reject>, correlation: u64, max: usize) -> Vec<Frame> {
    let whole = match response {
        Ok(bytes) => Frame::new(FrameKind::Reply, correlation, bytes),
        Err(Reject(reason)) => Frame::new(FrameKind::Reject, correlation, reason),
    };
    let length = whole.length();
    if length <= max {
        return vec![whole];
    }
    if length > RESPONSE_MAX {
        let reason = format!("the response of {length} bytes is too large");
        return vec![Frame::new(FrameKind::Reject, correlation, reason)];
    }
    let mut rest = whole.payload;
    let mut frames = Vec::new();
    while rest.len() > PART_MAX {
        let part = rest.split_to(PART_MAX);
        frames.push(Frame::new(FrameKind::Part, correlation, part));
    }
    frames.push(Frame::new(whole.kind, correlation, rest));
    frames
}

/// The tokens that cancel requests, by correlation id.
type InFlight = Arc<Mutex<BTreeMap<u64, CancellationToken>>>;

/// Removes a request from those in flight, however its handler ends.
struct InFlightGuard {
    in_flight: InFlight,
    correlation: u64,
}

impl Drop for InFlightGuard {
    fn drop(&mut self) {
        self.in_flight.lock().remove(&self.correlation);
    }
}
