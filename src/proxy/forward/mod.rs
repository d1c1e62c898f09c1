//! Sends requests to instances, and to another one if the first cannot be reached.

mod body;
mod connection;
mod headers;
mod inbound;
mod pool;

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use hyper::header::{CONTENT_TYPE, HOST, HeaderValue, SET_COOKIE};
use hyper::http::request::Parts;
use hyper::http::uri::PathAndQuery;
use hyper::upgrade::OnUpgrade;
use hyper::{Method, Request, Response, StatusCode, Uri, Version};
use hyper_util::rt::TokioIo;

use self::body::SharedBody;
pub(crate) use self::headers::remove_alike;
use self::headers::{cookie_value, prepare, remove_hop_by_hop, wants_upgrade};
pub(crate) use self::inbound::Inbound;
use self::pool::Pool;
use super::balance::Balancer;
use super::connector::{Connector, connect};
use super::http_server::text;
use super::routes::{Backend, Protocol};
use tumen_env::{Env, TaskSet};

/// How many instances are tried for one request.
const ATTEMPTS_MAX: usize = 3;
/// An instance that is silent for this long is asked for another connection: its machine may be dead,
/// which an open connection would not tell for many minutes.
const SILENT_FOR: Duration = Duration::from_secs(1);
const SILENT_FOR_MAX: Duration = Duration::from_secs(60);

/// Why there is no response.
enum Failure {
    /// The instance has not seen the request.
    Unreachable(String),
    /// It may have seen it.
    NoResponse(String),
}

/// Forwards requests.
pub(super) struct Forwarder {
    env: Env,
    balancer: Balancer,
    pool: Arc<Pool>,
    tasks: TaskSet,
}

/// A request on its way to an instance.
struct Outgoing<'a> {
    backend: &'a Backend,
    host: &'a str,
    parts: Parts,
    body: SharedBody,
}

impl Outgoing<'_> {
    /// The request for the instance at `address`.
    fn to(&self, address: &str) -> hyper::http::Result<Request<SharedBody>> {
        let host = if self.backend.passes_host {
            self.host
        } else {
            address
        };
        let path = self.parts.uri.path_and_query().cloned();
        let path = path.unwrap_or_else(|| PathAndQuery::from_static("/"));
        let mut request = Request::new(self.body.clone());
        *request.method_mut() = self.parts.method.clone();
        *request.headers_mut() = self.parts.headers.clone();
        if self.backend.protocol == Protocol::H2c {
            let uri = Uri::builder().scheme("http").authority(host);
            *request.uri_mut() = uri.path_and_query(path).build()?;
            *request.version_mut() = Version::HTTP_2;
        } else {
            *request.uri_mut() = path.into();
            request.headers_mut().insert(HOST, host.try_into()?);
        }
        Ok(request)
    }

    /// Whether it may be sent again after this failure.
    fn allows_retry(&self, failure: &Failure) -> bool {
        let is_safe = matches!(
            self.parts.method,
            Method::GET | Method::HEAD | Method::OPTIONS
        );
        (is_safe || matches!(failure, Failure::Unreachable(_))) && self.body.is_whole()
    }
}

/// Whether the body of a request may be a stream of messages, with any time between them.
fn is_grpc(parts: &Parts) -> bool {
    let kind = parts.headers.get(CONTENT_TYPE);
    parts.version == Version::HTTP_2
        && kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

impl Forwarder {
    /// Its connections end with `tasks`.
    pub(super) fn new(env: &Env, connector: impl Connector + 'static, tasks: &TaskSet) -> Self {
        Self {
            env: env.clone(),
            balancer: Balancer::default(),
            pool: Pool::new(env, Box::new(connector), tasks),
            tasks: tasks.clone(),
        }
    }

    /// The response of an instance, or one that says why there is none.
    pub(super) async fn forward(&self, backend: &Backend, inbound: Inbound) -> Response<Body> {
        let (mut request, host) = (inbound.request, inbound.host.as_str());
        if backend.targets.is_empty() {
            return text(StatusCode::SERVICE_UNAVAILABLE, "no available server\n");
        }
        let upgrade = wants_upgrade(request.headers()).then(|| hyper::upgrade::on(&mut request));
        let (mut parts, body) = request.into_parts();
        let cookie = backend.cookie.as_deref();
        let preferred = cookie.and_then(|name| cookie_value(&parts.headers, name));
        // Middlewares may have added some.
        prepare(&mut parts.headers, upgrade.is_some());
        parts.headers.remove(HOST);
        let clock = (!is_grpc(&parts)).then(|| self.env.clock.clone());
        let body = SharedBody::new(body, clock);
        let request = Outgoing {
            backend,
            host,
            parts,
            body,
        };
        let now = self.env.clock.now();
        let order = self
            .balancer
            .order(&backend.targets, preferred.as_deref(), now);
        for target in order.into_iter().take(ATTEMPTS_MAX) {
            let failure = match self.send(&request, &target.address).await {
                Ok(mut response) => {
                    self.finish(&mut response, upgrade);
                    if let Some(name) = cookie.filter(|_| preferred.as_ref() != Some(&target.id))
                        && let Ok(cookie) =
                            HeaderValue::try_from(format!("{name}={}; Path=/", target.id))
                    {
                        response.headers_mut().append(SET_COOKIE, cookie);
                    }
                    return response;
                }
                Err(failure) => failure,
            };
            if request.body.is_late() {
                return text(StatusCode::REQUEST_TIMEOUT, "the body arrives too slowly\n");
            }
            let (Failure::Unreachable(reason) | Failure::NoResponse(reason)) = &failure;
            if self.balancer.avoid(&target.address, self.env.clock.now()) {
                tracing::warn!(
                    target: "ingress", service = %backend.service, instance = %target.address,
                    reason, "an instance did not respond"
                );
            }
            if !request.allows_retry(&failure) {
                break;
            }
        }
        text(StatusCode::BAD_GATEWAY, "Bad Gateway\n")
    }

    async fn send(&self, request: &Outgoing<'_>, address: &str) -> Result<Response<Body>, Failure> {
        let invalid = |error: hyper::http::Error| Failure::Unreachable(error.to_string());
        tokio::select! {
            biased;
            response = self.pool.send(
                (request.backend.protocol, address),
                || request.to(address).map_err(invalid),
                |failure| request.allows_retry(failure),
            ) => response,
            () = self.until_dead(address) => {
                self.pool.forget(address);
                Err(Failure::NoResponse("its machine does not answer".to_string()))
            }
        }
    }

    /// Returns once the machine of an instance does not answer any more. A refusal is an answer: a
    /// server that shuts down closes its port, and then finishes its requests.
    async fn until_dead(&self, address: &str) {
        let mut pause = SILENT_FOR;
        loop {
            self.env.clock.sleep(pause).await;
            let probe = connect(&self.env, address).await;
            if probe.is_err_and(|error| error.kind() != ErrorKind::ConnectionRefused) {
                return;
            }
            // Many requests may wait for a change, each for minutes.
            pause = (pause * 2).min(SILENT_FOR_MAX);
        }
    }

    /// Prepares a response for the client. After a change of the protocol, both connections are joined.
    fn finish(&self, response: &mut Response<Body>, upgrade: Option<OnUpgrade>) {
        let is_upgraded = response.status() == StatusCode::SWITCHING_PROTOCOLS;
        let Some(client) = upgrade.filter(|_| is_upgraded) else {
            return remove_hop_by_hop(response.headers_mut());
        };
        let instance = hyper::upgrade::on(response);
        self.tasks
            .spawn_cancellable("upgraded connection", async move {
                let (client, instance) = tokio::try_join!(client, instance).ok()?;
                let (mut client, mut instance) = (TokioIo::new(client), TokioIo::new(instance));
                tokio::io::copy_bidirectional(&mut client, &mut instance)
                    .await
                    .ok()
            });
    }
}
