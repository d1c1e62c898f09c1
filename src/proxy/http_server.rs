//! Serves the requests of a connection.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::time::Duration;

use axum::body::Body;
use axum::response::IntoResponse;
use futures_util::FutureExt;
use hyper::body::Incoming;
use hyper::header::HOST;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;

use tumen_env::{Conn, Env, TaskSet, timeout, tls};

/// How long a client may be silent between two requests, or take to send the header of one. With HTTP/2
/// it is asked then whether it is still there.
pub(super) const IDLE_MAX: Duration = Duration::from_secs(60);
/// How long requests in progress may take when the agent ends.
const DRAIN_MAX: Duration = Duration::from_secs(5);

/// Where a request comes from.
#[derive(Clone, Copy, Debug)]
pub(super) struct Client {
    pub(super) addr: SocketAddr,
    pub(super) is_secure: bool,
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
    let service = service_fn(|request| respond(request).map(Ok::<_, Infallible>));
    // The choice between the versions has no timeout of its own.
    let first = timeout(&*env.clock, IDLE_MAX, tls::first_byte(conn));
    let first = tasks.token().run_until_cancelled(first).await;
    let Some(Ok(Ok((Some(_), conn)))) = first else {
        return Ok(());
    };
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(IDLE_MAX);
    builder
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(IDLE_MAX);
    let serving = builder.serve_connection_with_upgrades(TokioIo::new(conn), service);
    let mut serving = std::pin::pin!(serving);
    // Each poll locks the token, so connections do not share one.
    let token = tasks.token().child_token();
    tokio::select! {
        biased;
        () = token.cancelled() => {}
        served = serving.as_mut() => return served,
    }
    serving.as_mut().graceful_shutdown();
    timeout(&*env.clock, DRAIN_MAX, serving)
        .await
        .unwrap_or(Ok(()))
}

/// The host that a request asks for, with its port if it names one, in small letters.
pub(super) fn host_of(request: &Request<Incoming>) -> Option<String> {
    let authority = request.uri().authority().map(ToString::to_string);
    let header = || {
        let host = request.headers().get(HOST)?.to_str();
        host.ok().map(str::to_string)
    };
    let host = authority.or_else(header)?.to_ascii_lowercase();
    Some(host).filter(|host| !host.is_empty())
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
