//! The open connections to instances.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use hyper::body::{Frame, Incoming, SizeHint};
use hyper::client::conn::{TrySendError, http2};
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::Mutex;

use super::body::SharedBody;
use super::connection::Connection;
use super::{Connector, Failure};
use crate::routes::Protocol;
use tumen_env::{Env, TaskSet};
use tumen_model::error_chain;

/// A connection is closed once it has been unused for a whole interval. Most servers keep it longer.
const SWEEP_INTERVAL: Duration = Duration::from_secs(15);

pub(super) struct Pool {
    connector: Box<dyn Connector>,
    tasks: TaskSet,
    /// By protocol and address.
    instances: Mutex<BTreeMap<Protocol, BTreeMap<String, SharedIdle>>>,
}

type SharedIdle = Arc<Mutex<Idle>>;

/// The connections to one instance that can take a request, the last used one at the end.
#[derive(Default)]
struct Idle {
    /// Used since the last sweep.
    recent: Vec<Sender>,
    older: Vec<Sender>,
}

enum Sender {
    Http1(Connection),
    Http2(http2::SendRequest<SharedBody>),
}

impl Idle {
    /// A connection that seems to be open. One with HTTP/2 stays available for other requests.
    fn take(&mut self) -> Option<Sender> {
        loop {
            match self.recent.pop().or_else(|| self.older.pop())? {
                Sender::Http1(mut connection) => {
                    if connection.is_ready() {
                        return Some(Sender::Http1(connection));
                    }
                }
                Sender::Http2(sender) if sender.is_closed() => {}
                Sender::Http2(sender) => {
                    self.recent.push(Sender::Http2(sender.clone()));
                    return Some(Sender::Http2(sender));
                }
            }
        }
    }
}

impl Pool {
    pub(super) fn new(env: &Env, connector: Box<dyn Connector>, tasks: &TaskSet) -> Arc<Self> {
        let pool = Arc::new(Self {
            connector,
            tasks: tasks.clone(),
            instances: Mutex::default(),
        });
        let (swept, clock) = (pool.clone(), env.clock.clone());
        tasks.spawn_cancellable("idle connections", async move {
            loop {
                clock.sleep(SWEEP_INTERVAL).await;
                swept.sweep();
            }
        });
        pool
    }

    fn sweep(&self) {
        for instances in self.instances.lock().values_mut() {
            instances.retain(|_, shared| {
                let mut idle = shared.lock();
                idle.older = std::mem::take(&mut idle.recent);
                !idle.older.is_empty() || Arc::strong_count(shared) > 1
            });
        }
    }

    /// Closes the unused connections to an instance.
    pub(super) fn forget(&self, address: &str) {
        for instances in self.instances.lock().values_mut() {
            instances.remove(address);
        }
    }

    /// Sends the request that `request` makes. The instance may close an idle connection just then: a
    /// new one is used if that failure `allows_retry`.
    pub(super) async fn send(
        &self,
        (protocol, address): (Protocol, &str),
        request: impl Fn() -> Result<Request<SharedBody>, Failure>,
        allows_retry: impl Fn(&Failure) -> bool,
    ) -> Result<Response<Body>, Failure> {
        let idle = self.idle(protocol, address);
        let mut open = idle.lock().take();
        loop {
            let is_reused = open.is_some();
            let sender = match open.take() {
                Some(sender) => sender,
                None => Box::pin(self.open(protocol, address, &idle)).await?,
            };
            match exchange(sender, request()?, &idle).await {
                Err(failure) if is_reused && allows_retry(&failure) => {}
                result => return result,
            }
        }
    }

    fn idle(&self, protocol: Protocol, address: &str) -> SharedIdle {
        let mut all = self.instances.lock();
        let instances = all.entry(protocol).or_default();
        match instances.get(address) {
            Some(known) => known.clone(),
            None => instances.entry(address.to_string()).or_default().clone(),
        }
    }

    async fn open(
        &self,
        protocol: Protocol,
        address: &str,
        idle: &SharedIdle,
    ) -> Result<Sender, Failure> {
        let failed = |error: hyper::Error| Failure::Unreachable(error_chain(&error));
        let conn = self.connector.connect(address, protocol).await;
        let conn = conn.map_err(Failure::Unreachable)?;
        if protocol != Protocol::H2c {
            return Ok(Sender::Http1(Connection::new(conn).await.map_err(failed)?));
        }
        let started = http2::handshake(TokioExecutor::new(), TokioIo::new(conn)).await;
        let (sender, io) = started.map_err(failed)?;
        // Its errors also reach the requests.
        self.tasks.spawn_cancellable("HTTP/2 connection", io);
        idle.lock().recent.push(Sender::Http2(sender.clone()));
        Ok(Sender::Http2(sender))
    }
}

async fn exchange(
    sender: Sender,
    request: Request<SharedBody>,
    idle: &SharedIdle,
) -> Result<Response<Body>, Failure> {
    match sender {
        Sender::Http2(mut sender) => {
            let response = Box::pin(sender.try_send_request(request)).await;
            Ok(response.map_err(failure)?.map(Body::new))
        }
        Sender::Http1(mut connection) => {
            let response = connection.send(request).await.map_err(failure)?;
            let lease = Lease {
                connection: Some(connection),
                idle: idle.clone(),
            };
            Ok(response.map(|body| Body::new(LeasedBody { body, lease })))
        }
    }
}

fn failure(mut error: TrySendError<Request<SharedBody>>) -> Failure {
    match (error.take_message(), error_chain(&error.into_error())) {
        (Some(_unsent), reason) => Failure::Unreachable(reason),
        (None, reason) => Failure::NoResponse(reason),
    }
}

/// A connection that goes back to the pool when it is dropped, if it can be used again.
struct Lease {
    connection: Option<Connection>,
    idle: SharedIdle,
}

impl Drop for Lease {
    fn drop(&mut self) {
        if let Some(connection) = self.connection.take_if(Connection::is_ready) {
            self.idle.lock().recent.push(Sender::Http1(connection));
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
        let connection = lease.connection.as_mut().expect("only `drop` takes it");
        connection.poll_with(cx, |cx| Pin::new(&mut *body).poll_frame(cx))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
