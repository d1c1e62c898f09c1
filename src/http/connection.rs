//! Serves the requests of one client's connection with hyper.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::handler::HandlerWithoutStateExt;
use axum::http::{Extensions, HeaderMap, StatusCode, Version};
use futures_util::TryFutureExt;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{HttpService, Service, service_fn};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use parking_lot::Mutex;
use tokio::io::AsyncWriteExt;
use tower_http::compression::Compression;
use tower_http::compression::predicate::{Predicate, SizeAbove};

use tumen_env::{Conn, timeout};
use tumen_model::error_chain;
use tumen_rpc::ConnPermit;

use super::error::HttpError;
use super::exchange::{ExchangeState, Phase};
use super::handle::{RequestHandler, StreamingResponse, with_vary};
use super::routes::is_cross_origin;
use super::socket::ClientSocket;

/// The maximum size of a request header and of hyper's read and write buffers, which start at
/// 8 KiB each.
const BUFFER_MAX: usize = 64 << 10;

/// How long requests in progress may take after the server starts to shut down.
pub(super) const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// How long the server keeps reading after its last response. Data that arrives at a closed socket
/// makes the system reset the connection, and the client may then lose the response.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);

/// Serves requests until one side closes the connection.
pub(super) async fn serve_connection(
    conn: Conn,
    peer: SocketAddr,
    handler: Arc<RequestHandler>,
    _permit: ConnPermit,
) {
    let conn = Arc::new(Mutex::new(conn));
    let state = Arc::new(ExchangeState::new());
    let socket = ClientSocket {
        conn: conn.clone(),
        state: state.clone(),
        clock: handler.app.env.clock.clone(),
        limits: handler.app.limits,
        read_deadline: None,
        read_timer: None,
        write_timer: None,
    };
    if let Err(error) = serve_requests(socket, peer, &handler, &state).await {
        let error = error_chain(&error);
        tracing::debug!(target: "http", error, "connection failed");
    }
    // An upgraded connection is still in use.
    let Some(conn) = Arc::into_inner(conn).map(Mutex::into_inner) else {
        return;
    };
    if state.phase() == Phase::HeaderTimedOut {
        let text = "the request's header took too long (limits.http_header_timeout)";
        reject(
            conn,
            &handler,
            HttpError::new(StatusCode::REQUEST_TIMEOUT, text),
        )
        .await;
    } else if !handler.tasks.token().is_cancelled() {
        close(conn, &handler).await;
    }
}

async fn serve_requests(
    socket: ClientSocket,
    peer: SocketAddr,
    handler: &Arc<RequestHandler>,
    state: &Arc<ExchangeState>,
) -> hyper::Result<()> {
    let serving = http1::Builder::new()
        .header_read_timeout(None) // `ClientSocket` has one that does not end idle connections
        .max_buf_size(BUFFER_MAX)
        .title_case_headers(true)
        .writev(true) // without copying bodies
        .serve_connection(TokioIo::new(socket), service(peer, handler, state))
        .with_upgrades();
    let mut serving = pin!(serving);
    tokio::select! {
        biased;
        () = handler.tasks.token().cancelled() => serving.as_mut().graceful_shutdown(),
        served = serving.as_mut() => return served,
    }
    let clock = &*handler.app.env.clock;
    timeout(clock, DRAIN_TIMEOUT, serving)
        .await
        .unwrap_or(Ok(()))
}

/// The service that hyper calls for each request.
fn service(
    peer: SocketAddr,
    handler: &Arc<RequestHandler>,
    state: &Arc<ExchangeState>,
) -> impl HttpService<Incoming, ResBody = Body, Error = Infallible, Future: Send> + use<> {
    let (handler, exchange) = (handler.clone(), state.clone());
    let respond = move |request: Request| async move {
        let response = handler.handle(request, peer).await;
        exchange.respond(response, &handler.response_budget)
    };
    let is_not_stream = |_: StatusCode, _: Version, _: &HeaderMap, extensions: &Extensions| {
        extensions.get::<StreamingResponse>().is_none()
    };
    let compressed = Compression::new(respond.into_service())
        .gzip(true)
        // Nomad's Go client recognises an empty response only by its length.
        .compress_when(SizeAbove::new(1).and(is_not_stream));
    let compressed = TowerToHyperService::new(compressed);
    let state = state.clone();
    service_fn(move |request: Request<Incoming>| {
        state.begin();
        let path = request.uri().path();
        let cross_origin = is_cross_origin(path) || path.starts_with("/v1/var");
        let response = compressed.call(request.map(Body::new));
        response.map_ok(move |response| with_vary(response.map(Body::new), cross_origin))
    })
}

/// Sends an error response without waiting for a request, and closes the connection.
pub(super) async fn reject(mut conn: Conn, handler: &RequestHandler, error: HttpError) {
    let response = error.into_bytes();
    let clock = &*handler.app.env.clock;
    match timeout(clock, LINGER_TIMEOUT, conn.write_all(&response)).await {
        Ok(Ok(())) => close(conn, handler).await,
        Ok(Err(error)) => tracing::debug!(target: "http", %error, "error response not sent"),
        Err(_) => tracing::debug!(target: "http", "error response not sent in time"),
    }
}

/// Closes a connection after the client has received the last response, or after
/// [`LINGER_TIMEOUT`].
async fn close(mut conn: Conn, handler: &RequestHandler) {
    let closing = async {
        conn.shutdown().await?;
        tokio::io::copy(&mut conn, &mut tokio::io::sink()).await
    };
    match timeout(&*handler.app.env.clock, LINGER_TIMEOUT, closing).await {
        Ok(Ok(_)) | Err(_) => {}
        Ok(Err(error)) => tracing::trace!(target: "http", %error, "connection closed by client"),
    }
}
