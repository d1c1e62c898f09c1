//! Finds the route of an HTTP request, and responds to it.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::response::{IntoResponse, Redirect};
use hyper::body::Incoming;
use hyper::header::{CONNECTION, HeaderValue, LOCATION, X_CONTENT_TYPE_OPTIONS};
use hyper::{Method, Request, Response, StatusCode};

use super::access_log::Record;
use super::connection::Visit;
use super::{Ingress, challenge};
use crate::forward::{Inbound, Unanswered};
use crate::http_server::{self, text};
use crate::routes::{Entry, Found, Route, Routes};
use tumen_env::{Conn, timeout};
use tumen_model::traffic;

/// For this long after a route has lost its last instance, its requests wait for another one: when a
/// canary is promoted, the old instance may end before the new one has its tags.
const HANDOVER_MAX: Duration = Duration::from_secs(2);

impl Ingress {
    pub(super) async fn serve_http(self: &Arc<Self>, conn: Conn, visit: Arc<Visit>) {
        let respond = |request| self.clone().respond(visit.clone(), request);
        if let Err(error) = http_server::serve(&self.env, conn, &self.tasks, respond).await {
            tracing::debug!(target: "ingress", client = %visit.client.addr, %error, "connection failed");
        }
    }

    async fn respond(
        self: Arc<Self>,
        visit: Arc<Visit>,
        mut request: Request<Incoming>,
    ) -> Response<Body> {
        if let Some(secrecy) = visit
            .secrecy
            .as_ref()
            .filter(|one| !one.certificates.is_empty())
        {
            request.extensions_mut().insert(secrecy.clone());
        }
        let mut record = self
            .access_log
            .as_ref()
            .map(|log| log.begin(&mut request, &visit));
        let response = self.handle(&visit, request, record.as_deref_mut()).await;
        match record {
            Some(record) => record.attach(response),
            None => response,
        }
    }

    async fn handle(
        &self,
        visit: &Visit,
        request: Request<Incoming>,
        record: Option<&mut Record>,
    ) -> Response<Body> {
        let client = visit.client;
        let mut request = match Inbound::new(request, client, &self.env.clock) {
            Ok(request) => request,
            Err(error) => return error.into_response(),
        };
        request.name_server(&self.name);
        if !client.is_secure
            && let Some(token) = request.path().as_str().strip_prefix(challenge::HTTP_PATH)
            && let Some(answer) = Box::pin(challenge::http_answer(&*self.api, token)).await
        {
            return answer.into_response();
        }
        if let Some(port) = visit.port.config.redirect_port
            && !client.is_secure
            && !request.was_secure()
        {
            let status = match *request.method() {
                Method::GET => StatusCode::MOVED_PERMANENTLY,
                _ => StatusCode::PERMANENT_REDIRECT,
            };
            let reason = status.canonical_reason().unwrap_or_default();
            return (
                status,
                [(LOCATION, secure_url(&request, port))],
                Body::from(reason),
            )
                .into_response();
        }
        self.route(visit, request, record).await
    }

    /// Responds by the route of a request, or by the one that takes over from it.
    async fn route(
        &self,
        visit: &Visit,
        mut request: Inbound,
        mut record: Option<&mut Record>,
    ) -> Response<Body> {
        let mut failed_at = None;
        loop {
            let routes = self.routes.borrow().clone();
            let found = find(&routes, &visit.port.entry, &request);
            let route = match found {
                Found::Route(route) => Some(route),
                _ => None,
            };
            if let Some(since) = route.and_then(Route::vacant_since)
                && self.wait_for_change(&routes, since + HANDOVER_MAX).await
            {
                continue;
            }
            let copy = route
                .is_some_and(Route::has_successors)
                .then(|| request.clone());
            let response = self
                .follow(visit, found, request, record.as_deref_mut())
                .await;
            let unanswered = response.extensions().get::<Unanswered>();
            let may_repeat = unanswered.is_some_and(|one| !one.was_sent || one.is_repeatable);
            let Some(copy) = copy.filter(|copy| may_repeat && copy.is_whole()) else {
                return self.counted(route, response);
            };
            let since = *failed_at.get_or_insert_with(|| self.env.clock.now());
            if !self.wait_for_change(&routes, since + HANDOVER_MAX).await {
                return self.counted(route, response);
            }
            request = copy;
        }
    }

    async fn follow(
        &self,
        visit: &Visit,
        found: Found<'_>,
        request: Inbound,
        record: Option<&mut Record>,
    ) -> Response<Body> {
        let entry = &visit.port.entry;
        let route = match found {
            Found::Route(route) => route,
            Found::OnlySecure => return self.redirect(entry, &request),
            Found::Refused => {
                let reason = "a tag for this request is not supported: see the page of services\n";
                return text(StatusCode::SERVICE_UNAVAILABLE, reason);
            }
            Found::Ambiguous => {
                let reason = "a service may read this path as one that is protected\n";
                return text(StatusCode::BAD_REQUEST, reason);
            }
            Found::Nothing => return not_found(),
        };
        if let Some(record) = record {
            record.routed(route);
        }
        if !self
            .handshakes
            .suffices(visit.secrecy.as_deref(), route, entry)
        {
            let reason = "this request needs a connection with other TLS options\n";
            return (
                StatusCode::MISDIRECTED_REQUEST,
                [(CONNECTION, "close")],
                reason,
            )
                .into_response();
        }
        self.steps.respond(route, request, &self.forwarder).await
    }

    fn counted(&self, route: Option<&Route>, response: Response<Body>) -> Response<Body> {
        let Some(route) = route else { return response };
        let (backend, status) = (&route.backend, response.status());
        let labels = [
            ("service", backend.service.as_str()),
            ("namespace", backend.namespace.as_str()),
            ("router", route.name.as_str()),
            ("code", status.as_str()),
        ];
        self.env.metrics.incr(traffic::REQUESTS, &labels);
        response
    }

    /// Returns whether there are other routes than these by the deadline.
    async fn wait_for_change(&self, routes: &Arc<Routes>, deadline: tokio::time::Instant) -> bool {
        let left = deadline.saturating_duration_since(self.env.clock.now());
        let mut current = self.routes.subscribe();
        let changed = async {
            current
                .wait_for(|new| !Arc::ptr_eq(new, routes))
                .await
                .is_ok()
        };
        !left.is_zero()
            && timeout(&*self.env.clock, left, changed)
                .await
                .unwrap_or(false)
    }

    /// Sends a client to the same URL with TLS.
    fn redirect(&self, entry: &Entry, request: &Inbound) -> Response<Body> {
        let port = match entry.name.as_str() {
            traffic::EntryPoint::HTTP => self.https_port,
            _ => Some(entry.port),
        };
        let Some(port) = port else {
            return not_found();
        };
        Redirect::permanent(&secure_url(request, port)).into_response()
    }
}

fn secure_url(request: &Inbound, port: u16) -> String {
    let port = match port {
        443 => String::new(),
        port => format!(":{port}"),
    };
    format!("https://{}{port}{}", request.host_name(), request.target())
}

/// A request that a trusted proxy has decrypted takes a route with TLS.
fn find<'r>(routes: &'r Routes, entry: &Entry, request: &Inbound) -> Found<'r> {
    let wanted = request.for_rules();
    match routes.find_at(entry, &wanted, request.client.is_secure) {
        Found::OnlySecure if request.was_secure() => {
            routes.find_at(routes.secure_twin(entry), &wanted, true)
        }
        found => found,
    }
}

fn not_found() -> Response<Body> {
    let mut response = text(StatusCode::NOT_FOUND, "404 page not found\n");
    let value = HeaderValue::from_static("nosniff");
    response.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, value);
    response
}
