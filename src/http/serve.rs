//! Accepts connections and starts a task for each.
//!
//! A connection that exceeds the [`Limits`] gets an error response and is closed.
//!
//! [`Limits`]: super::Limits

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use tumen_env::{Conn, Listener, TaskSet, timeout};
use tumen_rpc::{ConnLimiter, ConnPermit, TaskSocket};

use super::connection::{DRAIN_TIMEOUT, reject, serve_connection};
use super::error::HttpError;
use super::handle::RequestHandler;
use super::{App, ConsulApi};

/// The delay after a failed accept, for example when there are no free file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// The maximum number of rejected connections that are sent an error response at the same time.
/// Others are closed without one.
const REJECTIONS_MAX: usize = 64;

/// Serves requests until `token` is cancelled, then waits for those in progress, up to a timeout.
pub async fn serve(listener: Box<dyn Listener>, app: App, token: CancellationToken) {
    let server = Server::new(&token, |connections| {
        RequestHandler::new(app, connections, is_loopback(&*listener))
    });
    server.accept(&*listener, &token).await;
    server.finish().await;
}

/// [`serve`] for the port of Consul's API.
pub async fn serve_consul(
    listener: Box<dyn Listener>,
    app: App,
    api: ConsulApi,
    token: CancellationToken,
) {
    let server = Server::new(&token, |connections| {
        RequestHandler::for_consul(app, connections, is_loopback(&*listener), api)
    });
    server.accept(&*listener, &token).await;
    server.finish().await;
}

fn is_loopback(listener: &dyn Listener) -> bool {
    listener.local_addr().is_ok_and(|at| at.ip().is_loopback())
}

/// Serves the requests of tasks through their sockets, until `token` is cancelled. All of them need
/// a token.
pub async fn serve_tasks(
    mut sockets: mpsc::Receiver<TaskSocket>,
    app: App,
    token: CancellationToken,
) {
    let server = Server::new(&token, |connections| {
        RequestHandler::for_tasks(app, connections)
    });
    let server = Arc::new(server);
    let accepting = TaskSet::new(token.clone());
    while let Some(Some(socket)) = token.run_until_cancelled(sockets.recv()).await {
        let server = server.clone();
        accepting.spawn("task-api", async move {
            let stop = server.handler.tasks.token().clone();
            let accept = server.accept(&*socket.listener, &socket.token);
            stop.run_until_cancelled(accept).await;
        });
    }
    accepting.wait_all().await;
    server.finish().await;
}

/// Serves the requests that other regions forward, until `token` is cancelled.
pub async fn serve_regions(tunnels: Box<dyn Listener>, app: App, token: CancellationToken) {
    let server = Server::new(&token, |connections| {
        RequestHandler::for_regions(app, connections)
    });
    server.accept(&*tunnels, &token).await;
    server.finish().await;
}

/// What the connections of one or more listeners share.
struct Server {
    handler: Arc<RequestHandler>,
    rejections: TaskSet,
}

impl Server {
    fn new(token: &CancellationToken, handler: impl FnOnce(TaskSet) -> RequestHandler) -> Self {
        Self {
            handler: Arc::new(handler(TaskSet::new(token.child_token()))),
            rejections: TaskSet::new(token.child_token()),
        }
    }

    /// Accepts connections until `token` is cancelled.
    async fn accept(&self, listener: &dyn Listener, token: &CancellationToken) {
        let (handler, app) = (&self.handler, &self.handler.app);
        let conn_limiter = ConnLimiter::new(app.limits.conns_per_client);
        loop {
            let accepted = tokio::select! {
                biased;
                () = token.cancelled() => return,
                accepted = listener.accept() => accepted,
            };
            let (conn, peer) = match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::warn!(target: "http", %error, "could not accept a connection");
                    app.env.clock.sleep(ACCEPT_RETRY_DELAY).await;
                    continue;
                }
            };
            match check_limits(handler, &conn_limiter, peer) {
                Ok(permit) => start(handler, conn, peer, permit),
                Err(error) => {
                    tracing::debug!(target: "http", %peer, reason = error.text, "connection rejected");
                    app.env.metrics.incr("tumen.http.turned_away", &[]);
                    self.reject(conn, error);
                }
            }
        }
    }

    fn reject(&self, conn: Conn, error: HttpError) {
        if self.rejections.len() < REJECTIONS_MAX {
            let handler = self.handler.clone();
            self.rejections.spawn("http-rejection", async move {
                reject(conn, &handler, error).await;
            });
        }
    }

    /// Waits for the requests in progress.
    async fn finish(&self) {
        let (connections, clock) = (&self.handler.tasks, &*self.handler.app.env.clock);
        let ended = async { tokio::join!(connections.wait_all(), self.rejections.wait_all()) };
        if timeout(clock, 2 * DRAIN_TIMEOUT, ended).await.is_err() {
            tracing::warn!(target: "http", "shutdown timed out with requests in progress");
        }
    }
}

/// Checks the connection limits for `peer`.
fn check_limits(
    handler: &RequestHandler,
    conn_limiter: &ConnLimiter,
    peer: SocketAddr,
) -> Result<ConnPermit, HttpError> {
    if handler.tasks.len() >= handler.app.limits.conns as usize {
        let text = "too many connections (limits.http_max_conns)\n";
        return Err(HttpError::new(StatusCode::SERVICE_UNAVAILABLE, text));
    }
    // A proxy has the connections of all its clients.
    let unlimited = ConnLimiter::new(0);
    let conn_limiter = if handler.is_trusted_proxy(peer.ip()) {
        &unlimited
    } else {
        conn_limiter
    };
    conn_limiter.acquire(peer.ip()).ok_or_else(|| {
        let text = "too many connections from this address (limits.http_max_conns_per_client)\n";
        HttpError::new(StatusCode::TOO_MANY_REQUESTS, text)
    })
}

fn start(handler: &Arc<RequestHandler>, conn: Conn, peer: SocketAddr, permit: ConnPermit) {
    let connections = handler.tasks.len() as f64 + 1.0;
    let metrics = &handler.app.env.metrics;
    metrics.gauge("tumen.http.connections", &[], connections);
    let serving = serve_connection(conn, peer, handler.clone(), permit);
    handler.tasks.spawn("http-connection", serving);
}
