//! Sends requests to instances, and to another one if the first cannot be reached.

mod body;
mod connection;
mod failure;
mod headers;
mod inbound;
mod outgoing;
mod pool;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::response::IntoResponse;
use bytes::Bytes;
use hyper::header::{HOST, HeaderMap, HeaderValue, SET_COOKIE, UPGRADE};
use hyper::upgrade::OnUpgrade;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;

pub(crate) use self::body::BodyError;
use self::body::SharedBody;
pub(crate) use self::failure::{Failure, Unanswered};
pub(crate) use self::headers::remove_alike;
use self::headers::{FORWARDED_FOR, cookie_value, prepare};
pub(crate) use self::inbound::Inbound;
use self::outgoing::{Outgoing, detach};
use self::pool::Pool;
use super::balance::{Attempts, Balancer};
use super::connector::{ConnectError, Connector, Dial};
use super::http_server::text;
use super::routes::transport::Transport;
use super::routes::{Backend, Protocol, Target};
use tumen_env::{Env, TaskSet};

/// How many instances may get one request. It could be what makes them fail.
const SENT_MAX: usize = 3;
/// How often a request with a timeout looks whether its body has been sent.
const UPLOAD_INTERVAL: Duration = Duration::from_millis(100);

/// In the extensions of a request whose response is to have [`Answered`].
#[derive(Clone, Copy)]
pub(crate) struct NameInstance;

/// The instance that a response is from.
#[derive(Clone)]
pub(crate) struct Answered {
    pub(crate) address: String,
    pub(crate) has_tls: bool,
}

/// Forwards requests.
pub(super) struct Forwarder {
    env: Env,
    balancer: Balancer,
    pool: Arc<Pool>,
    tasks: TaskSet,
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
    pub(super) fn forward<'a>(
        &'a self,
        backend: &'a Backend,
        inbound: Inbound,
    ) -> impl Future<Output = Response<Body>> + 'a {
        let clients = inbound.forwarded_for();
        let mut parts = inbound.parts;
        if inbound.is_edited {
            prepare(&mut parts.headers);
        }
        parts.headers.insert(&FORWARDED_FOR, clients);
        if !backend.passes_host {
            parts.headers.remove(HOST);
        }
        self.try_instances(backend, Outgoing::new(parts, inbound.body))
    }

    /// Sends a request of the proxy's own.
    pub(super) async fn ask(
        &self,
        address: &str,
        protocol: Protocol,
        transport: &Transport,
        request: Request<Bytes>,
    ) -> Result<Response<Body>, Failure> {
        let (mut parts, body) = request.into_parts();
        headers::remove_hop_by_hop(&mut parts.headers);
        let request = Outgoing::new(parts, SharedBody::Whole(body));
        let target = Target::new(address.to_string(), String::new());
        self.send(&request, &Dial::new(&target, protocol, transport))
            .await
    }

    async fn try_instances(&self, backend: &Backend, request: Outgoing) -> Response<Body> {
        let cookie = backend.cookie.as_ref();
        let preferred =
            cookie.and_then(|cookie| cookie_value(&request.parts.headers, &cookie.name));
        let now = self.env.clock.now();
        let order = self.balancer.order(&backend.targets, preferred, now);
        let mut attempts = Attempts::new(order, now, backend.transport.dial_timeout);
        let (mut sent, mut last) = (0, None);
        while let Some(target) = attempts.next() {
            let dial = Dial {
                is_upgrade: request.upgrade().is_some(),
                ..Dial::new(target, backend.protocol, &backend.transport)
            };
            let failure = match self.send(&request, &dial).await {
                Ok(mut response) => {
                    let cookie = cookie.filter(|_| preferred != Some(&target.id));
                    if let Some(cookie) = cookie.and_then(|cookie| cookie.header(&target.id)) {
                        prepend_cookie(response.headers_mut(), cookie);
                    }
                    if request.parts.extensions.get::<NameInstance>().is_some() {
                        response.extensions_mut().insert(Answered {
                            address: target.address.clone(),
                            has_tls: matches!(
                                backend.protocol,
                                Protocol::Https | Protocol::UnverifiedHttps
                            ),
                        });
                    }
                    return response;
                }
                Err(failure) => failure,
            };
            if let Some(error) = request.body().error() {
                return error.into_response();
            }
            sent += usize::from(failure.was_sent());
            let failure = last.insert(failure);
            if failure.is_final() {
                tracing::debug!(
                    target: "ingress", service = %backend.service, instance = %target.address,
                    reason = %failure, "a response was not passed on"
                );
                break;
            }
            if matches!(failure, Failure::Connect(ConnectError::TimedOut)) {
                attempts.again(target, self.env.clock.now());
            }
            self.avoid(backend, target, failure);
            if sent == SENT_MAX || !allows_retry(&request, failure) {
                break;
            }
        }
        match last {
            Some(failure) => failure.response(Unanswered {
                was_sent: sent > 0,
                is_repeatable: request.is_repeatable(),
            }),
            None => text(StatusCode::SERVICE_UNAVAILABLE, "no available server\n"),
        }
    }

    fn avoid(&self, backend: &Backend, target: &Target, reason: &Failure) {
        if self.balancer.avoid(&target.address, self.env.clock.now()) {
            tracing::warn!(
                target: "ingress", service = %backend.service, instance = %target.address,
                %reason, "an instance did not respond"
            );
        }
    }

    /// The response of one instance, ready for the client.
    async fn send(&self, request: &Outgoing, dial: &Dial<'_>) -> Result<Response<Body>, Failure> {
        let mut response = match dial.transport.response_timeout {
            None => self.pool.send(request, dial).await?,
            Some(limit) => Box::pin(self.send_within(request, dial, limit)).await?,
        };
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            self.join(request, &mut response)?;
        } else {
            detach(&mut response);
        }
        Ok(response)
    }

    /// `limit` counts from the end of the body.
    async fn send_within(
        &self,
        request: &Outgoing,
        dial: &Dial<'_>,
        limit: Duration,
    ) -> Result<Response<Body>, Failure> {
        let late = async {
            while !request.body().has_arrived() {
                self.env.clock.sleep(UPLOAD_INTERVAL).await;
            }
            self.env.clock.sleep(limit).await;
        };
        tokio::select! {
            biased;
            response = self.pool.send(request, dial) => response,
            () = late => Err(Failure::Slow),
        }
    }

    /// Joins the connections of client and instance after a change of the protocol.
    fn join(&self, request: &Outgoing, response: &mut Response<Body>) -> Result<(), Failure> {
        let protocols = request.upgrade().zip(response.headers().get(UPGRADE));
        let is_asked_for = protocols.is_some_and(|(asked, given)| {
            let mut asked = asked.as_bytes().split(|byte| *byte == b',');
            asked.any(|one| one.trim_ascii().eq_ignore_ascii_case(given.as_bytes()))
        });
        let client = request.parts.extensions.get::<OnUpgrade>();
        let client = client
            .filter(|_| is_asked_for)
            .ok_or(Failure::OtherProtocol)?
            .clone();
        let instance = hyper::upgrade::on(response);
        self.tasks
            .spawn_cancellable("upgraded connection", async move {
                let (client, instance) = tokio::try_join!(client, instance).ok()?;
                let (mut client, mut instance) = (TokioIo::new(client), TokioIo::new(instance));
                tokio::io::copy_bidirectional(&mut client, &mut instance)
                    .await
                    .ok()
            });
        Ok(())
    }
}

/// Whether a request may be sent again after this failure.
fn allows_retry(request: &Outgoing, failure: &Failure) -> bool {
    let body = request.body();
    (!failure.was_sent() || request.is_repeatable()) && body.is_whole() && body.error().is_none()
}

/// Sets a cookie before those of the instance, which may replace it.
fn prepend_cookie(headers: &mut HeaderMap, cookie: HeaderValue) {
    let others: Vec<_> = headers.get_all(SET_COOKIE).iter().cloned().collect();
    headers.insert(SET_COOKIE, cookie);
    for other in others {
        headers.append(SET_COOKIE, other);
    }
}
