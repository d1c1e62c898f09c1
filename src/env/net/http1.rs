//! HTTP/1 client requests over an open connection, one request per connection.

use std::pin::pin;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::client::conn::http1::handshake;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};

/// Sends a request and returns the response before its body has arrived.
///
/// `spawn` must run the future that it receives, which drives the connection. The body ends when
/// that is dropped.
pub async fn send<S>(
    stream: S,
    request: Request<Full<Bytes>>,
    spawn: impl FnOnce(BoxFuture<'static, hyper::Result<()>>),
) -> hyper::Result<Response<Incoming>>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let (mut sender, connection) = handshake(TokioIo::new(stream)).await?;
    spawn(Box::pin(connection));
    sender.send_request(request).await
}

/// Sends a request and reads the response with `read`; the connection ends with the call.
pub async fn exchange<S, T>(
    stream: S,
    request: Request<Full<Bytes>>,
    read: impl AsyncFnOnce(Response<Incoming>) -> T,
) -> hyper::Result<T>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let (mut sender, connection) = handshake(TokioIo::new(stream)).await?;
    let exchange = async { Ok(read(sender.send_request(request).await?).await) };
    let mut exchange = pin!(exchange);
    tokio::select! {
        biased;
        done = &mut exchange => done,
        // A response counts even if the server is gone before the connection is shut down.
        ended = connection => exchange.await.map_err(|error| ended.err().unwrap_or(error)),
    }
}
