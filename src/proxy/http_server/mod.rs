//! Serves the requests of a connection.

mod exchange;
mod patience;
mod wire;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::response::IntoResponse;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::{CipherSuite, ProtocolVersion};

use self::exchange::Exchange;
#[cfg(test)]
pub(crate) use self::patience::SEND_MAX;
use self::patience::{Activity, TimedWrites};
use self::wire::Wire;
use crate::routes::Options;
use tumen_env::{Conn, Env, TaskSet, timeout};

/// How long a client may be silent between two requests, or take to send the header of one. With HTTP/2
/// and a request in progress, it is asked then whether it is still there.
pub(super) const IDLE_MAX: Duration = Duration::from_secs(60);
/// How many headers a request or response may have. hyper prepares room for all of them in each
/// message: for 1,000, that is a twentieth of the time of a request.
pub(super) const HEADERS_MAX: usize = 256;
/// How large they may be together: with HTTP/2 as in the buffer that hyper has for HTTP/1.
pub(super) const HEAD_BYTES_MAX: u32 = 408 << 10;
/// How long requests in progress may take when the agent ends.
const DRAIN_MAX: Duration = Duration::from_secs(5);

/// Where a request comes from.
#[derive(Clone, Copy, Debug)]
pub(super) struct Client {
    pub(super) addr: SocketAddr,
    pub(super) is_secure: bool,
    /// Whether it is a proxy whose headers about its own client are believed.
    pub(super) is_trusted: bool,
}

impl Client {
    /// Anybody, without TLS.
    pub(super) fn plain(addr: SocketAddr) -> Self {
        Self {
            addr,
            is_secure: false,
            is_trusted: false,
        }
    }
}

/// The result of a client's TLS handshake. Requests have it in their extensions, in an `Arc`.
#[derive(Debug, Default)]
pub(crate) struct Secrecy {
    /// Those of the client, its own first.
    pub(crate) certificates: Vec<CertificateDer<'static>>,
    pub(crate) version: Option<ProtocolVersion>,
    pub(crate) cipher_suite: Option<CipherSuite>,
    /// The operator's options that it has fulfilled.
    pub(crate) options: Option<Arc<Options>>,
}

/// Responds to requests with HTTP/1.1 or HTTP/2, until the connection or `tasks` end.
pub(super) async fn serve<F>(
    env: &Env,
    conn: Conn,
    tasks: &TaskSet,
    respond: impl Fn(Request<Incoming>) -> F,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>>
where
    F: Future<Output = Response<Body>> + Send + 'static,
{
    let activity = Activity::new(&env.clock);
    let service = service_fn(|request: Request<Incoming>| {
        Exchange::new(activity.begin(&request), respond(request))
    });
    let conn = Wire::new(TimedWrites::new(&activity, conn), activity.clone());
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder
        .http1()
        .max_headers(HEADERS_MAX)
        .header_read_timeout(None);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_header_list_size(HEAD_BYTES_MAX)
        .keep_alive_interval(IDLE_MAX);
    let serving = builder.serve_connection_with_upgrades(TokioIo::new(conn), service);
    let mut serving = std::pin::pin!(serving);
    // Each poll locks the token, so connections do not share one.
    let token = tasks.token().child_token();
    tokio::select! {
        biased;
        () = token.cancelled() => {}
        served = serving.as_mut() => return served,
        () = activity.until_idle() => {}
    }
    if !activity.has_begun() {
        return Ok(());
    }
    serving.as_mut().graceful_shutdown();
    // A slow client may not have the end of its last response yet.
    let rest = timeout(&*env.clock, IDLE_MAX, serving.as_mut());
    if let Some(served) = token.run_until_cancelled(rest).await {
        return served.unwrap_or(Ok(()));
    }
    timeout(&*env.clock, DRAIN_MAX, serving)
        .await
        .unwrap_or(Ok(()))
}

pub(super) fn without_port(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|digit| digit.is_ascii_digit()) => name,
        _ => host,
    }
}

pub(super) fn text(status: StatusCode, text: &'static str) -> Response<Body> {
    (status, text).into_response()
}
