//! A fake Docker engine for tests.

use bytes::Bytes;
use futures_util::stream::{FuturesUnordered, StreamExt};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;

/// Listens on a port. It does not respond until [`FakeEngine::serve`] is called.
pub(super) struct FakeEngine(TcpListener);

impl FakeEngine {
    pub(super) async fn new() -> Self {
        Self(TcpListener::bind("127.0.0.1:0").await.unwrap())
    }

    pub(super) fn endpoint(&self) -> String {
        format!("tcp://{}", self.0.local_addr().unwrap())
    }

    /// Responds with the result of `respond` for a method, a path and its query, until `work`
    /// completes.
    pub(super) async fn serve<T>(
        &self,
        respond: impl Fn(&str) -> (u16, Bytes),
        work: impl Future<Output = T>,
    ) -> T {
        let respond = &respond;
        let service = |request: Request<Incoming>| async move {
            let route = format!("{} {}", request.method(), request.uri());
            request.into_body().collect().await?;
            let (status, body) = respond(&route);
            let mut response = Response::new(Full::new(body));
            *response.status_mut() = StatusCode::from_u16(status).unwrap();
            Ok::<_, hyper::Error>(response)
        };
        let mut open = FuturesUnordered::new();
        tokio::pin!(work);
        loop {
            tokio::select! {
                result = &mut work => return result,
                connection = self.0.accept() => {
                    let stream = TokioIo::new(connection.unwrap().0);
                    open.push(http1::Builder::new().serve_connection(stream, service_fn(service)));
                }
                Some(_) = open.next() => {}
            }
        }
    }
}
