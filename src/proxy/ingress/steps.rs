//! Carries out the middlewares of a route.

use std::collections::{BTreeMap, BTreeSet};
use std::future::{Ready, ready};
use std::net::IpAddr;
use std::task::{Context, Poll};

use axum::body::Body;
use axum::response::IntoResponse;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::header::{
    ACCEPT_ENCODING, AUTHORIZATION, HeaderMap, HeaderName, HeaderValue, LOCATION, RETRY_AFTER,
    WWW_AUTHENTICATE,
};
use hyper::{Method, Request, Response, StatusCode};
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use tokio::time::Instant;
use tower_http::compression::Compression;
use tower_service::Service;

use crate::forward::{Inbound, remove_alike};
use crate::http_server::{Client, text};
use crate::routes::Route;
use crate::routes::middleware::{Hash, Headers, Middleware, RateLimit};
use crate::routes::path::{self, NormalPath, PathError};
use tumen_env::Env;
use tumen_model::Namespace;

/// How many clients are counted for rate limits. When there are more, all begin anew.
const BUCKETS_MAX: usize = 100_000;
/// How many correct passwords are remembered, since checking one may take long.
const PASSWORDS_MAX: usize = 1000;

/// What happens after the middlewares.
pub(super) enum Next {
    Respond(Box<Response<Body>>),
    Forward(After),
}

/// What happens to the response of the service.
#[derive(Default)]
pub(super) struct After {
    headers: Vec<(HeaderName, Option<HeaderValue>)>,
    /// The encodings that the client accepts, if the response is to be compressed.
    compress: Option<HeaderValue>,
}

/// Whose requests a rate limit counts. Routers of different services may have the same name.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Counted {
    client: IpAddr,
    namespace: Namespace,
    service: String,
    router: String,
    /// That of the limit among the middlewares.
    position: usize,
}

/// What middlewares remember between requests.
pub(super) struct Steps {
    env: Env,
    /// For each route and client, the number of requests that it may send now, and since when.
    buckets: Mutex<BTreeMap<Counted, (f64, Instant)>>,
    /// Hashes of correct passwords with the hash that they fit.
    passwords: Mutex<BTreeSet<[u8; 32]>>,
}

impl Steps {
    pub(super) fn new(env: &Env) -> Self {
        Self {
            env: env.clone(),
            buckets: Mutex::default(),
            passwords: Mutex::default(),
        }
    }

    /// Changes a request as the route says, or responds to it.
    pub(super) async fn before(&self, route: &Route, request: &mut Inbound) -> Next {
        let (mut after, client) = (After::default(), request.client);
        for (position, middleware) in route.middlewares.iter().enumerate() {
            let response = match middleware {
                Middleware::Headers(Headers {
                    request: wanted,
                    response,
                }) => {
                    set_headers(request.headers_mut(), wanted);
                    after.headers.extend(response.iter().cloned());
                    None
                }
                Middleware::Compress => {
                    after.compress = request.headers().get(ACCEPT_ENCODING).cloned();
                    None
                }
                Middleware::RateLimit(limit) => self.limit((route, position), client, *limit),
                Middleware::IpAllowList { ranges, rejected } => {
                    let ip = client.addr.ip();
                    let admitted = ranges.iter().any(|range| range.contains(ip));
                    (!admitted).then(|| rejected.into_response())
                }
                Middleware::BasicAuth {
                    users,
                    realm,
                    removes_header,
                } => {
                    let failed = self.authenticate(users, realm, request).await;
                    if *removes_header {
                        request.headers_mut().remove(AUTHORIZATION);
                    }
                    failed
                }
                Middleware::RedirectScheme { .. } | Middleware::RedirectRegex { .. } => {
                    redirect(middleware, request)
                }
                path => change_path(path, request)
                    .err()
                    .map(IntoResponse::into_response),
            };
            if let Some(response) = response {
                return Next::Respond(Box::new(response));
            }
        }
        Next::Forward(after)
    }

    /// Counts a request. Returns an error response if the client has sent too many.
    fn limit(
        &self,
        (route, position): (&Route, usize),
        client: Client,
        limit: RateLimit,
    ) -> Option<Response<Body>> {
        if limit.average <= 0.0 {
            return None;
        }
        let now = self.env.clock.now();
        let mut buckets = self.buckets.lock();
        if buckets.len() >= BUCKETS_MAX {
            buckets.clear();
        }
        let key = Counted {
            client: client.addr.ip().to_canonical(),
            namespace: route.backend.namespace.clone(),
            service: route.backend.service.clone(),
            router: route.name.clone(),
            position,
        };
        let most = limit.burst.max(1.0);
        let (left, since) = buckets.entry(key).or_insert((most, now));
        let per_second = limit.average / limit.period.as_secs_f64();
        let new = now.saturating_duration_since(*since).as_secs_f64() * per_second;
        (*left, *since) = ((*left + new).min(most), now);
        if *left >= 1.0 {
            *left -= 1.0;
            return None;
        }
        let wait = ((1.0 - *left) / per_second).ceil() as u64;
        let mut response = text(StatusCode::TOO_MANY_REQUESTS, "Too Many Requests\n");
        response.headers_mut().insert(RETRY_AFTER, wait.into());
        Some(response)
    }

    /// Returns an error response unless the request has the name and password of a user.
    async fn authenticate(
        &self,
        users: &[(String, Hash)],
        realm: &str,
        request: &Inbound,
    ) -> Option<Response<Body>> {
        let given = request.headers().get(AUTHORIZATION).and_then(credentials);
        if let Some((name, password)) = given
            && let Some((_, hash)) = users.iter().find(|(user, _)| *user == name)
        {
            let proof = Sha256::digest(format!("{hash:?}\0{password}")).into();
            let mut is_correct = self.passwords.lock().contains(&proof);
            if !is_correct {
                let hash = hash.clone();
                let checked = self
                    .env
                    .run_cpu_bound("password", move || hash.is_of(&password));
                is_correct = checked.await.unwrap_or(false);
            }
            if is_correct {
                let mut passwords = self.passwords.lock();
                if passwords.len() >= PASSWORDS_MAX {
                    passwords.clear();
                }
                passwords.insert(proof);
                return None;
            }
        }
        let mut response = text(StatusCode::UNAUTHORIZED, "401 Unauthorized\n");
        let challenge = format!("Basic realm=\"{}\"", realm.replace(['"', '\\'], ""));
        if let Ok(challenge) = HeaderValue::try_from(challenge) {
            response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
        }
        Some(response)
    }
}

fn credentials(header: &HeaderValue) -> Option<(String, String)> {
    let (scheme, encoded) = header.to_str().ok()?.split_once(' ')?;
    let decoded = STANDARD.decode(encoded.trim()).ok()?;
    let text = String::from_utf8(decoded).ok()?;
    let (name, password) = text.split_once(':')?;
    let found = (name.to_string(), password.to_string());
    Some(found).filter(|_| scheme.eq_ignore_ascii_case("basic"))
}

fn set_headers(headers: &mut HeaderMap, wanted: &[(HeaderName, Option<HeaderValue>)]) {
    for (name, value) in wanted {
        remove_alike(headers, name);
        if let Some(value) = value {
            headers.insert(name, value.clone());
        }
    }
}

/// The response that sends the client elsewhere, unless it is there already.
fn redirect(middleware: &Middleware, request: &Inbound) -> Option<Response<Body>> {
    let scheme = if request.client.is_secure {
        "https"
    } else {
        "http"
    };
    let (host, target) = (request.host(), request.target());
    let (location, permanent) = match middleware {
        Middleware::RedirectScheme {
            scheme: wanted,
            port,
            permanent,
        } if wanted != scheme => {
            let port = port.filter(|port| ![80, 443].contains(port));
            let port = port.map_or(String::new(), |port| format!(":{port}"));
            let host = request.host_name();
            (format!("{wanted}://{host}{port}{target}"), *permanent)
        }
        Middleware::RedirectRegex {
            regex,
            replacement,
            permanent,
        } => {
            let url = format!("{scheme}://{host}{target}");
            let changed = regex.replace(&url, replacement.as_str()).into_owned();
            (Some(changed).filter(|changed| *changed != url)?, *permanent)
        }
        _ => return None,
    };
    let is_get = request.method() == Method::GET;
    let status = match (is_get, permanent) {
        (true, true) => StatusCode::MOVED_PERMANENTLY,
        (true, false) => StatusCode::FOUND,
        (false, true) => StatusCode::PERMANENT_REDIRECT,
        (false, false) => StatusCode::TEMPORARY_REDIRECT,
    };
    let location = HeaderValue::try_from(location).ok()?;
    Some((status, [(LOCATION, location)]).into_response())
}

/// Changes the path of a request.
fn change_path(middleware: &Middleware, request: &mut Inbound) -> Result<(), PathError> {
    let stripped = middleware.stripped(request.path());
    let old = request.path().as_str();
    let new = match (middleware, stripped) {
        (_, Some(prefix)) => old[prefix.len()..].to_string(),
        (Middleware::AddPrefix(prefix), _) => format!("{prefix}{old}"),
        (Middleware::ReplacePath(new), _) => new.clone(),
        (Middleware::ReplacePathRegex { regex, replacement }, _) => {
            regex.replace(old, replacement.as_str()).into_owned()
        }
        _ => return Ok(()),
    };
    if new == old {
        return Ok(());
    }
    if let Some(Ok(prefix)) = stripped.map(|prefix| HeaderValue::try_from(path::encode(prefix))) {
        let name = HeaderName::from_static("x-forwarded-prefix");
        request.headers_mut().insert(name, prefix);
    }
    request.set_path(NormalPath::rewritten(&new)?)
}

impl After {
    pub(super) async fn apply(self, mut response: Response<Body>) -> Response<Body> {
        set_headers(response.headers_mut(), &self.headers);
        let Some(accepted) = self.compress else {
            return response;
        };
        let mut request = Request::new(());
        request.headers_mut().insert(ACCEPT_ENCODING, accepted);
        let compressed = Compression::new(Given(Some(response))).call(request).await;
        match compressed {
            Ok(response) => response.map(Body::new),
            Err(never) => match never {},
        }
    }
}

/// A service that has its only response already.
#[derive(Default)]
struct Given(Option<Response<Body>>);

impl Service<Request<()>> for Given {
    type Response = Response<Body>;
    type Error = std::convert::Infallible;
    type Future = Ready<Result<Response<Body>, Self::Error>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Request<()>) -> Self::Future {
        ready(Ok(self.0.take().unwrap_or_default()))
    }
}
