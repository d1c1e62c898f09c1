//! The open connections to instances.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use hyper::body::{Frame, Incoming, SizeHint};
use hyper::client::conn::http2;
use hyper::header::CONTENT_TYPE;
use hyper::http::uri::Scheme;
use hyper::{Response, StatusCode};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::body::SentBody;
use super::connection::Connection;
use super::{Failure, Outgoing, allows_retry};
use crate::connector::{Connector, Dial, Way};
use crate::http_server::HEAD_BYTES_MAX;
use crate::routes::Protocol;
use tumen_env::net::watch::{Vigilance, Watch};
use tumen_env::{Clock, Env, TaskSet};
use tumen_model::error_chain;

/// A connection is closed once it has been unused for a whole interval.
const SWEEP_INTERVAL: Duration = Duration::from_secs(15);
/// How long a connection may have been unused for a request that cannot be sent again. Servers close
/// theirs after as little as two seconds, and a request that crosses that is lost.
const FRESH_FOR: Duration = Duration::from_secs(1);

pub(super) struct Pool {
    connector: Box<dyn Connector>,
    clock: Arc<dyn Clock>,
    tasks: TaskSet,
    /// By way and address.
    instances: Mutex<BTreeMap<Way, BTreeMap<String, Arc<Idle>>>>,
}

/// The connections to one instance that can take a request.
struct Idle {
    clock: Arc<dyn Clock>,
    /// How many are kept.
    max: usize,
    /// With the time of their last use, the latest at the end.
    links: Mutex<Vec<(Link, Instant)>>,
}

/// A connection.
struct Link {
    sender: Sender,
    watch: Watch,
}

enum Sender {
    Http1(Box<Connection>),
    Http2(http2::SendRequest<SentBody>),
}

impl Idle {
    /// A connection that seems to be open. One with HTTP/2 stays available for other requests, and is
    /// never too old: its server says which requests it has seen.
    fn take(&self, unused_max: Duration) -> Option<Link> {
        let now = self.clock.now();
        loop {
            let mut links = self.links.lock();
            let (mut link, since) = links.pop()?;
            match &mut link.sender {
                Sender::Http1(connection) => {
                    drop(links);
                    if now.saturating_duration_since(since) <= unused_max && connection.is_ready() {
                        return Some(link);
                    }
                }
                Sender::Http2(sender) if sender.is_closed() => {}
                Sender::Http2(sender) => {
                    let (sender, watch) = (Sender::Http2(sender.clone()), link.watch.clone());
                    links.push((Link { sender, watch }, now));
                    return Some(link);
                }
            }
        }
    }

    fn put(&self, link: Link) {
        let now = self.clock.now();
        let mut links = self.links.lock();
        if links.len() < self.max {
            links.push((link, now));
        }
    }
}

impl Pool {
    pub(super) fn new(env: &Env, connector: Box<dyn Connector>, tasks: &TaskSet) -> Arc<Self> {
        let pool = Arc::new(Self {
            connector,
            clock: env.clock.clone(),
            tasks: tasks.clone(),
            instances: Mutex::default(),
        });
        let swept = pool.clone();
        tasks.spawn_cancellable("idle connections", async move {
            loop {
                swept.clock.sleep(SWEEP_INTERVAL).await;
                swept.sweep();
            }
        });
        pool
    }

    fn sweep(&self) {
        let now = self.clock.now();
        self.instances.lock().retain(|_, instances| {
            instances.retain(|_, idle| {
                let mut links = idle.links.lock();
                links.retain(|(_, since)| now < *since + SWEEP_INTERVAL);
                !links.is_empty() || Arc::strong_count(idle) > 1
            });
            !instances.is_empty()
        });
    }

    /// Sends a request. The instance may close an idle connection just then: a new one is used if the
    /// request allows it.
    pub(super) async fn send(
        &self,
        request: &Outgoing,
        dial: &Dial<'_>,
    ) -> Result<Response<Body>, Failure> {
        self.connector.check(dial.target)?;
        let idle = self.idle(dial);
        let mut unused_max = dial.transport.idle_timeout;
        if !request.is_repeatable() {
            unused_max = unused_max.min(FRESH_FOR);
        }
        let mut open = idle.take(unused_max);
        loop {
            let is_reused = open.is_some();
            let link = match open.take() {
                Some(link) => link,
                None => Box::pin(self.open(dial, &idle)).await?,
            };
            let exchanged = match link.sender {
                Sender::Http1(connection) => {
                    link.watch.set(if is_reused && request.is_small() {
                        Vigilance::Sending
                    } else {
                        Vigilance::Idle
                    });
                    self.over_http1(connection, link.watch, request, dial, &idle)
                        .await
                }
                Sender::Http2(sender) => {
                    Box::pin(over_http2(sender, link.watch, request, dial)).await
                }
            };
            match exchanged {
                Err(Failure::Dead) => return Err(Failure::Dead),
                Err(failure)
                    if is_reused && !failure.is_final() && allows_retry(request, &failure) => {}
                result => return result,
            }
        }
    }

    fn idle(&self, dial: &Dial<'_>) -> Arc<Idle> {
        let mut all = self.instances.lock();
        let instances = all.entry(dial.way()).or_default();
        if let Some(known) = instances.get(&dial.target.address) {
            return known.clone();
        }
        let idle = Arc::new(Idle {
            clock: self.clock.clone(),
            max: dial.transport.idle_max,
            links: Mutex::default(),
        });
        instances.insert(dial.target.address.clone(), idle.clone());
        idle
    }

    async fn open(&self, dial: &Dial<'_>, idle: &Idle) -> Result<Link, Failure> {
        let failed = |error: hyper::Error| Failure::Unsent(error_chain(&error));
        let watch = Watch::default();
        let opened = self.connector.connect(dial, watch.clone()).await?;
        if !opened.is_http2 {
            let connection = Connection::new(opened.conn).await.map_err(failed)?;
            let sender = Sender::Http1(Box::new(connection));
            return Ok(Link { sender, watch });
        }
        let mut builder = http2::Builder::new(TokioExecutor::new());
        builder
            .timer(TokioTimer::new())
            .max_header_list_size(HEAD_BYTES_MAX)
            .keep_alive_interval(dial.transport.ping_interval)
            .keep_alive_timeout(dial.transport.ping_timeout);
        let started = builder.handshake(TokioIo::new(opened.conn)).await;
        let (sender, io) = started.map_err(failed)?;
        // Its errors also reach the requests.
        self.tasks.spawn_cancellable("HTTP/2 connection", io);
        let link = || Link {
            sender: Sender::Http2(sender.clone()),
            watch: watch.clone(),
        };
        idle.put(link());
        Ok(link())
    }

    async fn over_http1(
        &self,
        mut connection: Box<Connection>,
        watch: Watch,
        request: &Outgoing,
        dial: &Dial<'_>,
        idle: &Arc<Idle>,
    ) -> Result<Response<Body>, Failure> {
        let response = connection.send(request.for_http1(&dial.target.address, &self.clock)?);
        let response = response.await?;
        if is_lasting(&response) {
            watch.set(Vigilance::Off);
        }
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            connection.hand_over().await;
        }
        let lease = Lease {
            connection: Some((connection, watch)),
            idle: idle.clone(),
        };
        Ok(response.map(|body| Body::new(LeasedBody { body, lease })))
    }
}

async fn over_http2(
    mut sender: http2::SendRequest<SentBody>,
    watch: Watch,
    request: &Outgoing,
    dial: &Dial<'_>,
) -> Result<Response<Body>, Failure> {
    let scheme = match dial.protocol {
        Protocol::Http1 | Protocol::H2c => Scheme::HTTP,
        _ => Scheme::HTTPS,
    };
    let response = sender
        .try_send_request(request.for_http2(&dial.target.address, scheme)?)
        .await?;
    // A server of HTTP/2 always reads: it slows its clients with windows of its own.
    watch.set(Vigilance::Sending);
    Ok(response.map(Body::new))
}

/// Whether a response is meant to stay open, and should outlast a short failure of the network.
fn is_lasting(response: &Response<Incoming>) -> bool {
    let kind = response.headers().get(CONTENT_TYPE);
    response.status() == StatusCode::SWITCHING_PROTOCOLS
        || kind.is_some_and(|kind| kind.as_bytes().starts_with(b"text/event-stream"))
}

/// A connection that goes back to the pool when it is dropped, if it can be used again.
struct Lease {
    connection: Option<(Box<Connection>, Watch)>,
    idle: Arc<Idle>,
}

impl Drop for Lease {
    fn drop(&mut self) {
        if let Some((connection, watch)) = self.connection.take_if(|(one, _)| one.is_ready()) {
            let sender = Sender::Http1(connection);
            self.idle.put(Link { sender, watch });
        }
    }
}

/// The body of a response with the connection that it arrives on. The body is dropped first.
struct LeasedBody {
    body: Incoming,
    lease: Lease,
}

impl hyper::body::Body for LeasedBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let Self { body, lease } = self.get_mut();
        let (connection, _) = lease.connection.as_mut().expect("only `drop` takes it");
        connection.poll_with(cx, |cx| Pin::new(&mut *body).poll_frame(cx))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
