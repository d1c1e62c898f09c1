//! Handles a request: reads its body, calls its route and adds the common headers.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::extract::Request;
use axum::http::header::CONNECTION;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::Response;
use hyper::upgrade::OnUpgrade;
use parking_lot::Mutex;

use tumen_env::TaskSet;
use tumen_model::Caller;
use tumen_model::text::address::IpRange;
use tumen_rpc::{CallerApi, CallerNodes};

use super::attempts::{Attempts, signs_in};
use super::body::BodyReader;
use super::client_address::client_address;
use super::context::Ctx;
use super::error::HttpError;
use super::kept_json::KeptJson;
use super::origin::OriginPolicy;
use super::params::Params;
use super::response_budget::ResponseBudget;
use super::{App, ConsulApi, consul, identity, page_form, routes};

/// The largest request header, in bytes. hyper refuses those with more than 100 lines itself, but
/// looks at the size only between two reads.
const HEADER_MAX: usize = 64 << 10;

/// Response extension: the body is a stream, to be sent without buffering or compression.
#[derive(Clone, Copy)]
pub(crate) struct StreamingResponse;

/// Handles the requests of all connections of a listener.
pub(super) struct RequestHandler {
    pub(super) app: App,
    pub(super) tasks: TaskSet,
    /// Whether every request needs a token, also where access is not controlled.
    needs_token: bool,
    /// The configured headers, which are added to every response.
    headers: Vec<(HeaderName, HeaderValue)>,
    origins: OriginPolicy,
    trusted_proxies: Vec<IpRange>,
    attempts: Attempts,
    bodies: BodyReader,
    pub(super) response_budget: ResponseBudget,
    kept_json: KeptJson,
    /// What takes the place of the routes and pages.
    consul: Option<ConsulApi>,
}

impl RequestHandler {
    /// `loopback`: whether the listener has a loopback address.
    pub(super) fn new(app: App, tasks: TaskSet, loopback: bool) -> Self {
        let info = app.agent.info();
        let headers = info.response_headers.iter().filter_map(|(name, value)| {
            let header = HeaderName::from_bytes(name.as_bytes())
                .ok()
                .zip(HeaderValue::from_str(value).ok());
            if header.is_none() {
                tracing::warn!(target: "http", %name, "configured response header is invalid, ignored");
            }
            header
        });
        Self {
            headers: headers.collect(),
            origins: OriginPolicy::new(&info, loopback),
            attempts: Attempts::new(app.limits.sign_in_failures),
            bodies: BodyReader::new(&app.limits),
            response_budget: ResponseBudget::new(app.limits.bodies_max),
            kept_json: KeptJson::default(),
            app,
            tasks,
            needs_token: false,
            consul: None,
            trusted_proxies: info.trusted_proxies.clone(),
        }
    }

    /// A handler for the sockets of tasks.
    pub(super) fn for_tasks(app: App, tasks: TaskSet) -> Self {
        Self {
            needs_token: true,
            ..Self::new(app, tasks, false)
        }
    }

    /// A handler for the tunnels of other regions. Their servers are trusted to name the client, whose
    /// address then counts for the limits and the audit log.
    pub(super) fn for_regions(app: App, tasks: TaskSet) -> Self {
        Self {
            trusted_proxies: IpRange::ALL.to_vec(),
            ..Self::new(App { pages: None, ..app }, tasks, false)
        }
    }

    /// A handler for the port of Consul's API.
    pub(super) fn for_consul(app: App, tasks: TaskSet, loopback: bool, api: ConsulApi) -> Self {
        let mut handler = Self::new(App { pages: None, ..app }, tasks, loopback);
        handler.origins.accept_cluster_names();
        handler.consul = Some(api);
        handler
    }

    pub(super) fn is_trusted_proxy(&self, ip: IpAddr) -> bool {
        self.trusted_proxies.iter().any(|range| range.contains(ip))
    }

    /// `peer`: the other end of the connection.
    pub(super) async fn handle(&self, request: Request, peer: SocketAddr) -> Response {
        let from = client_address(peer, request.headers(), &self.trusted_proxies);
        let clock = &self.app.env.clock;
        let started = clock.now();
        let origin = request.headers().contains_key(header::ORIGIN);
        let (method, path) = (request.method().clone(), request.uri().path().to_owned());
        // Boxed, so that a blocking query does not keep the space of this future.
        let mut response = match Box::pin(self.context(request, from)).await {
            Ok(ctx) if self.consul.is_none() && page_form::is_form(&ctx.method, &ctx.path) => {
                self.form(&ctx, from).await
            }
            Ok(ctx) => self.respond(&ctx, from).await,
            Err(error) => with_connection_close(error.into_response()),
        };
        let status = response.status();
        let failed = status.is_client_error() && status != StatusCode::TOO_MANY_REQUESTS;
        if failed && signs_in(&method, &path) {
            self.attempts.failed(clock.now(), from.ip());
        }
        for (name, value) in &self.headers {
            response.headers_mut().insert(name.clone(), value.clone());
        }
        if origin && routes::is_cross_origin(&path) {
            allow_any_origin(response.headers_mut());
        }
        self.app
            .env
            .metrics
            .since("tumen.http.request", &[], started);
        tracing::debug!(
            target: "http", %method, %path, status = response.status().as_u16(),
            took = ?clock.now().saturating_duration_since(started), "request"
        );
        response
    }

    /// Calls the route, and records the request in the audit log.
    pub(super) async fn respond(&self, ctx: &Ctx, from: SocketAddr) -> Response {
        let Some(audit) = &self.app.audit else {
            let response = self.dispatch(ctx).await;
            return response.unwrap_or_else(HttpError::into_response);
        };
        let entry = match Box::pin(audit.begin(ctx, from)).await {
            Ok(entry) => entry,
            Err(error) => return error.into_response(),
        };
        let (response, error) = match self.dispatch(ctx).await {
            Ok(response) => (response, String::new()),
            Err(error) => {
                let text = error.text.clone();
                (error.into_response(), text)
            }
        };
        match entry {
            Some(entry) => Box::pin(audit.complete(ctx, entry, response, &error)).await,
            None => response,
        }
    }

    async fn dispatch(&self, ctx: &Ctx) -> Result<Response, HttpError> {
        match &self.consul {
            Some(api) => Box::pin(consul::dispatch(api, ctx)).await,
            None => routes::dispatch(ctx).await,
        }
    }

    /// Who sends a request. `is_page`: whether the cookie of the web UI counts.
    fn caller(&self, request: &Parts, is_page: bool) -> Caller {
        match (&self.consul, is_page) {
            (Some(_), _) => identity::consul_caller(request),
            (None, true) => identity::page_viewer(&request.headers),
            (None, false) => identity::caller(&request.headers),
        }
    }

    /// Reads the request's body and creates the context for its route.
    async fn context(&self, request: Request, from: SocketAddr) -> Result<Box<Ctx>, HttpError> {
        let (mut parts, body) = request.into_parts();
        check_header_size(&parts)?;
        self.origins.check(&parts)?;
        self.check_attempts(&parts, from.ip()).await?;
        let mut app = self.app.clone();
        let of_page = identity::api_path_of_page(parts.uri.path()).filter(|_| app.pages.is_some());
        let is_page = of_page.is_some() || page_form::is_form(&parts.method, parts.uri.path());
        let caller = self.caller(&parts, is_page);
        if self.needs_token {
            identity::authenticate(&*app.api, &caller).await?;
        }
        app.api = Arc::new(CallerApi::new(app.api, caller.clone()));
        app.nodes = Arc::new(CallerNodes::new(app.nodes, caller.clone()));
        let upgrade = parts.extensions.remove::<OnUpgrade>();
        let body = self
            .bodies
            .read(&app, (&caller, from.ip()), parts.uri.path(), body);
        let (body, body_memory) = body.await?;
        let params = Params::parse(parts.uri.query().unwrap_or_default());
        let waits = params.get("index").is_some();
        Ok(Box::new(Ctx {
            token: self.tasks.token().clone(),
            app,
            tasks: self.tasks.clone(),
            response_budget: self.response_budget.clone(),
            kept_json: self.kept_json.clone(),
            from,
            caller,
            method: parts.method,
            path: of_page.unwrap_or(parts.uri.path()).to_owned(),
            params,
            raw_query: parts.uri.query().unwrap_or_default().to_owned(),
            headers: if waits {
                copied(&parts.headers)
            } else {
                parts.headers
            },
            body,
            upgrade: Mutex::new(upgrade),
            unread: Mutex::default(),
            _body_memory: body_memory,
        }))
    }

    /// Returns an error for a guess of a token, or for an attempt to sign in, after too many others.
    async fn check_attempts(&self, request: &Parts, from: IpAddr) -> Result<(), HttpError> {
        if !self.app.agent.info().acl_enabled {
            return Ok(());
        }
        let (path, now) = (request.uri.path(), self.app.env.clock.now());
        if self.consul.is_none() && signs_in(&request.method, path) {
            return self.attempts.check_address(now, from);
        }
        let caller = self.caller(request, path.starts_with("/ui/"));
        let api = &*self.app.api;
        self.attempts.check(now, from, &caller, api).await
    }
}

fn check_header_size(request: &Parts) -> Result<(), HttpError> {
    let target = request.uri.path_and_query();
    let line = |(name, value): (&HeaderName, &HeaderValue)| name.as_str().len() + value.len() + 4;
    let lines: usize = request.headers.iter().map(line).sum();
    if target.map_or(0, |target| target.as_str().len()) + lines > HEADER_MAX {
        let text = format!(
            "the request's header is larger than {} KiB",
            HEADER_MAX >> 10
        );
        return Err(HttpError::new(
            StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE,
            text,
        ));
    }
    Ok(())
}

/// Adds `Connection: close`.
fn with_connection_close(mut response: Response) -> Response {
    let close = HeaderValue::from_static("close");
    response.headers_mut().insert(CONNECTION, close);
    response
}

/// Sets the `Vary` header, which `Compression` would write in lower case.
pub(super) fn with_vary(mut response: Response, by_origin: bool) -> Response {
    let headers = response.headers_mut();
    headers.insert(header::VARY, HeaderValue::from_static("Accept-Encoding"));
    if by_origin {
        headers.append(header::VARY, HeaderValue::from_static("Origin"));
    }
    response
}

/// Copies headers out of hyper's read buffer (8 KiB), which would otherwise stay in memory during a
/// blocking query.
fn copied(headers: &HeaderMap) -> HeaderMap {
    let copy = |(name, value): (&HeaderName, &HeaderValue)| {
        let name = HeaderName::from_bytes(name.as_ref()).ok()?;
        Some((name, HeaderValue::from_bytes(value.as_ref()).ok()?))
    };
    headers.iter().filter_map(copy).collect()
}

fn allow_any_origin(headers: &mut HeaderMap) {
    headers.insert(
        header::ACCESS_CONTROL_ALLOW_ORIGIN,
        HeaderValue::from_static("*"),
    );
    headers.insert(
        header::ACCESS_CONTROL_ALLOW_CREDENTIALS,
        HeaderValue::from_static("true"),
    );
}
