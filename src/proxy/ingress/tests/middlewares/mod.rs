//! What middlewares do. Unless a test says otherwise, the expected values are those of Traefik 3.7.1.

mod access;
mod bodies;
mod headers;

use std::convert::Infallible;

use axum::body::{Body, to_bytes};
use bytes::Bytes;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper::{HeaderMap, Request, Response};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;

use super::*;

const AUTH: &str = "forwardauth.address=http://10.0.0.2:9091/verify?x=1";

/// A server that records its requests, and gives the response that it is told to.
#[derive(Default)]
struct Server {
    got: Mutex<Vec<Request<Bytes>>>,
    reply: Mutex<Response<Bytes>>,
    /// If there is one, it is the body of the next response.
    stream: Mutex<Option<Body>>,
    connections: AtomicUsize,
}

impl Server {
    async fn start(world: &World, at: &str) -> Arc<Self> {
        let listener = world.env.net.listen(addr(at)).await.unwrap();
        let (server, tasks) = (Arc::new(Self::default()), world.tasks.clone());
        let own = server.clone();
        world.tasks.spawn_cancellable("server", async move {
            while let Ok((conn, _)) = listener.accept().await {
                own.connections.fetch_add(1, Ordering::Relaxed);
                let own = own.clone();
                let service = service_fn(move |request| own.clone().respond(request));
                let mut builder = hyper::server::conn::http1::Builder::new();
                let serving = builder
                    .auto_date_header(false)
                    .serve_connection(TokioIo::new(conn), service);
                tasks.spawn_cancellable("connection", serving);
            }
        });
        server
    }

    async fn respond(
        self: Arc<Self>,
        request: Request<Incoming>,
    ) -> Result<Response<Body>, axum::Error> {
        let (parts, body) = request.into_parts();
        let body = to_bytes(Body::new(body), usize::MAX).await?;
        self.got.lock().push(Request::from_parts(parts, body));
        let stream = self.stream.lock().take();
        Ok(self
            .reply
            .lock()
            .clone()
            .map(|body| stream.unwrap_or(body.into())))
    }

    fn replies(&self, status: u16, headers: &[&str], body: &str) {
        let mut reply = Response::new(Bytes::from(body.to_string()));
        *reply.status_mut() = status.try_into().unwrap();
        *reply.headers_mut() = header_map(headers);
        *self.reply.lock() = reply;
    }

    /// The body of the next response is what is sent here.
    fn streams(&self) -> tokio::io::DuplexStream {
        let (near, far) = tokio::io::duplex(1000);
        *self.stream.lock() = Some(Body::from_stream(tokio_util::io::ReaderStream::new(far)));
        near
    }

    fn last(&self) -> Request<Bytes> {
        self.got.lock().pop().unwrap()
    }

    /// How many requests there were since the last time.
    fn count(&self) -> usize {
        std::mem::take(&mut *self.got.lock()).len()
    }
}

/// An ingress with one route for all requests.
struct Site {
    world: World,
    service: Arc<Server>,
    auth: Arc<Server>,
}

impl Site {
    /// `chain`: the options of each middleware.
    async fn start(chain: &[&[&str]]) -> Self {
        Self::start_with(chain, Settings::default()).await
    }

    /// The same where the client is a trusted proxy.
    async fn behind_proxy(chain: &[&[&str]]) -> Self {
        let mut settings = Settings::default();
        settings.limits.trusted_proxies = vec!["0.0.0.0/0".parse().unwrap()];
        Self::start_with(chain, settings).await
    }

    async fn start_with(chain: &[&[&str]], settings: Settings) -> Self {
        let names: Vec<_> = (0..chain.len()).map(|at| format!("m{at}")).collect();
        let mut tags = vec![
            "routers.all.rule=PathPrefix(`/`)".to_string(),
            format!("routers.all.middlewares={}", names.join(",")),
        ];
        for (name, options) in names.iter().zip(chain) {
            tags.extend(
                options
                    .iter()
                    .map(|one| format!("middlewares.{name}.{one}")),
            );
        }
        let tags: Vec<_> = tags.iter().map(String::as_str).collect();
        let cluster = Arc::new(FakeServers::default());
        cluster.set(vec![tagged("10.0.0.1", &tags)]);
        let world = World::start_with(cluster, settings).await;
        Self {
            service: Server::start(&world, "10.0.0.1:8080").await,
            auth: Server::start(&world, "10.0.0.2:9091").await,
            world,
        }
    }

    /// `line`: the method and the target.
    async fn open(&self, line: &str, headers: &[&str], body: Body) -> Response<Body> {
        let (method, target) = line.split_once(' ').unwrap();
        let request = Request::builder().method(method).uri(target);
        let mut request = request.body(body).unwrap();
        *request.headers_mut() = header_map(headers);
        request
            .headers_mut()
            .entry("host")
            .or_insert("shop".parse().unwrap());
        let io = TokioIo::new(self.world.connect(80).await);
        let (mut sender, io) = hyper::client::conn::http1::handshake(io).await.unwrap();
        self.world.tasks.spawn_cancellable("client", io);
        sender.send_request(request).await.unwrap().map(Body::new)
    }

    async fn send(&self, line: &str, headers: &[&str], body: impl Into<Body>) -> Response<Bytes> {
        let (parts, body) = self.open(line, headers, body.into()).await.into_parts();
        Response::from_parts(parts, to_bytes(body, usize::MAX).await.unwrap())
    }

    async fn get(&self, headers: &[&str]) -> Response<Bytes> {
        self.send("GET /p?q=1", headers, "").await
    }
}

/// A body whose length is not known.
fn chunked(pieces: &'static [&'static str]) -> Body {
    Body::from_stream(futures_util::stream::iter(
        pieces.iter().copied().map(Ok::<_, Infallible>),
    ))
}

fn header_map(lines: &[&str]) -> HeaderMap {
    let pairs = lines.iter().map(|line| line.split_once(": ").unwrap());
    pairs
        .map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()))
        .collect()
}

/// The headers whose names begin with `prefix`, by name, without those that every message has.
fn lines(headers: &HeaderMap, prefix: &str) -> Vec<String> {
    let usual = ["date", "content-length", "x-forwarded-server"];
    let mut all: Vec<_> = headers
        .iter()
        .map(|(name, value)| (name.as_str(), value))
        .collect();
    all.retain(|(name, _)| name.starts_with(prefix) && !usual.contains(name));
    all.sort_by_key(|(name, _)| *name);
    let line = |(name, value): (_, &hyper::header::HeaderValue)| {
        format!("{name}: {}", value.to_str().unwrap())
    };
    all.into_iter().map(line).collect()
}

/// The status and the body.
fn outcome(response: &Response<Bytes>) -> String {
    let body = String::from_utf8_lossy(response.body());
    format!("{} {body}", response.status().as_str())
}
