//! Carries out the middlewares of a route.
//!
//! They are layers around the service. A request passes them in their order, until one responds. The
//! response, whoever has made it, passes the same layers in the opposite order.

mod basic_auth;
mod budget;
mod buffering;
mod client_certificate;
mod compress;
mod content_type;
mod forward_auth;
mod headers;
mod held;
mod limits;
mod path;
mod redirect;
mod retry;
mod source;

use std::net::IpAddr;

use axum::body::Body;
use hyper::header::{HOST, HeaderValue, X_CONTENT_TYPE_OPTIONS};
use hyper::{Response, StatusCode};

use self::basic_auth::Passwords;
use self::budget::{Budget, Share};
use self::limits::{Counters, Place, Slot};
use crate::forward::{Forwarder, Inbound};
use crate::http_server::text;
use crate::routes::Route;
use crate::routes::middleware::{Buffering, Compress, Headers, Middleware, Retry};
use crate::routes::tcp::TcpRoute;
use tumen_env::Env;

/// The user whom a middleware has recognised, in the extensions of a response.
#[derive(Clone, Debug)]
pub(super) struct User(pub(super) String);

/// A response that a middleware gives in place of the service.
struct Own(Box<Response<Body>>);

impl From<Response<Body>> for Own {
    fn from(response: Response<Body>) -> Self {
        Self(Box::new(response))
    }
}

/// What a middleware that has let a request pass does with the response.
enum Layer<'a> {
    Headers(&'a Headers, headers::Seen),
    User(User),
    /// The names of cookies that only the server of `forwardauth` sets, and what it has set.
    Cookies(&'a [String], Vec<HeaderValue>),
    InFlight(Slot),
    /// The room for the body of the request.
    Body(Share),
    Buffering(&'a Buffering),
    Compress(&'a Compress, compress::Accepted),
    ContentType,
}

/// The way of one request.
struct Passage<'a> {
    route: &'a Route,
    forwarder: &'a Forwarder,
    layers: Vec<Layer<'a>>,
    /// Only the forwarding is repeated, so that several of them do not multiply. The last counts.
    retry: Option<&'a Retry>,
    /// Whether a middleware has replaced the path.
    is_replaced: bool,
}

/// What middlewares remember between requests.
pub(super) struct Steps {
    env: Env,
    budget: Budget,
    counters: Counters,
    passwords: Passwords,
}

impl Steps {
    pub(super) fn new(env: &Env) -> Self {
        Self {
            env: env.clone(),
            budget: Budget::default(),
            counters: Counters::default(),
            passwords: Passwords::default(),
        }
    }

    /// The response to a request, from the service of a route or from one of its middlewares.
    pub(super) async fn respond(
        &self,
        route: &Route,
        request: Inbound,
        forwarder: &Forwarder,
    ) -> Response<Body> {
        if route.middlewares.is_empty() {
            return forwarder.forward(&route.backend, request).await;
        }
        let mut passage = Passage {
            route,
            forwarder,
            layers: Vec::new(),
            retry: None,
            is_replaced: false,
        };
        // Boxed, so that requests without middlewares do not pay for its size.
        Box::pin(async move {
            let inner = self.pass(&mut passage, request).await;
            let mut response = inner.unwrap_or_else(|own| *own.0);
            while let Some(layer) = passage.layers.pop() {
                response = self.leave(layer, response).await;
            }
            response
        })
        .await
    }

    /// Counts a connection of a TCP route, if the route has a limit. `None`: it is one too many.
    pub(super) fn open(&self, route: &TcpRoute, client: IpAddr) -> Option<Option<Slot>> {
        let Some(most) = route.connections_max else {
            return Some(None);
        };
        let key = Place::new(&route.backend, &route.name, 0).of_address("connection", client);
        self.counters.occupy(key, most).map(Some)
    }

    async fn pass(
        &self,
        passage: &mut Passage<'_>,
        mut request: Inbound,
    ) -> Result<Response<Body>, Own> {
        for position in 0..passage.route.middlewares.len() {
            self.enter(passage, position, &mut request).await?;
        }
        let (forwarder, backend) = (passage.forwarder, &passage.route.backend);
        match passage.retry {
            Some(retry) => Box::pin(retry::forward(self, retry, forwarder, backend, request)).await,
            None => Ok(forwarder.forward(backend, request).await),
        }
    }

    /// What one middleware does with a request.
    async fn enter(
        &self,
        passage: &mut Passage<'_>,
        position: usize,
        request: &mut Inbound,
    ) -> Result<(), Own> {
        let (route, layers) = (passage.route, &mut passage.layers);
        let place = Place::new(&route.backend, &route.name, position);
        let middleware = &route.middlewares[position];
        match middleware {
            Middleware::StripPrefix(_)
            | Middleware::StripPrefixToSlash(_)
            | Middleware::StripPrefixRegex(_) => {
                path::strip(middleware, request)?;
            }
            Middleware::AddPrefix(prefix) => path::prepend(prefix, request)?,
            Middleware::ReplacePath(new) => path::replace(new, request, &mut passage.is_replaced)?,
            Middleware::ReplacePathRegex(rewrite) => {
                path::rewrite(rewrite, request, &mut passage.is_replaced)?
            }
            Middleware::RedirectScheme {
                scheme,
                port,
                permanent,
            } => {
                redirect::to_scheme(scheme, *port, *permanent, request)?;
            }
            Middleware::RedirectRegex { rewrite, permanent } => {
                redirect::by_regex(rewrite, *permanent, request)?;
            }
            Middleware::BasicAuth(auth) => {
                let user = self.passwords.check(&self.env, auth, request).await?;
                layers.push(Layer::User(user));
            }
            Middleware::ForwardAuth(auth) => {
                let asked = forward_auth::ask(self, passage.forwarder, auth, request);
                layers.extend(Box::pin(asked).await?);
            }
            Middleware::IpAllowList {
                ranges,
                strategy,
                rejected,
            } => {
                let client = source::address(strategy, request);
                if !client.is_some_and(|ip| ranges.iter().any(|range| range.contains(ip))) {
                    return Err(with_reason(*rejected).into());
                }
            }
            Middleware::PassCertificate(wanted) => client_certificate::pass(wanted, request),
            Middleware::Headers(wanted) => {
                layers.push(Layer::Headers(wanted, headers::enter(wanted, request)?));
            }
            Middleware::RateLimit(limit) => {
                let (key, clock) = (place.key(&limit.source, request), &self.env.clock);
                if let Some(wait) = self.counters.reserve(key, limit, clock.now())? {
                    clock.sleep(wait).await;
                }
            }
            Middleware::InFlight(limit) => {
                let key = place.key(&limit.source, request);
                let slot = self.counters.occupy(key, limit.amount);
                layers.push(Layer::InFlight(slot.ok_or_else(|| limits::busy(limit))?));
            }
            Middleware::Retry(retry) => passage.retry = Some(retry),
            Middleware::Buffering(sizes) => {
                let share = buffering::request(&self.budget, sizes, request).await?;
                layers.extend(share.map(Layer::Body));
                layers.push(Layer::Buffering(sizes));
            }
            Middleware::Compress(wanted) => {
                let accepted = compress::accepted(wanted, request);
                layers.extend(accepted.map(|accepted| Layer::Compress(wanted, accepted)));
            }
            Middleware::ContentType(detects) => {
                layers.extend(detects.then_some(Layer::ContentType))
            }
            // An HTTP route has neither.
            Middleware::Chain(_) | Middleware::InFlightConn(_) => {}
        }
        Ok(())
    }

    /// What one middleware does with a response.
    async fn leave(&self, layer: Layer<'_>, mut response: Response<Body>) -> Response<Body> {
        match layer {
            // As in Traefik.
            Layer::Headers(..) if response.status() == StatusCode::SWITCHING_PROTOCOLS => {}
            Layer::Headers(wanted, seen) => {
                headers::leave(&self.env, wanted, seen, response.headers_mut());
            }
            Layer::User(user) => {
                response.extensions_mut().get_or_insert(user);
            }
            Layer::Cookies(names, cookies) => {
                forward_auth::replace_cookies(names, cookies, response.headers_mut());
            }
            Layer::Body(share) => drop(share),
            Layer::InFlight(slot) => return response.map(|body| slot.during(body)),
            Layer::Buffering(sizes) => {
                return buffering::response(&self.budget, sizes, response).await;
            }
            Layer::Compress(wanted, accepted) => {
                return compress::response(wanted, accepted, response).await;
            }
            Layer::ContentType => return content_type::complete(response).await,
        }
        response
    }
}

/// A response without a `Content-Type`, as most of Traefik's own.
fn bare(status: StatusCode, body: impl Into<Body>) -> Response<Body> {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    response
}

/// A response whose body is the name of its status.
fn with_reason(status: StatusCode) -> Response<Body> {
    let reason = match status {
        StatusCode::PAYLOAD_TOO_LARGE => "Request Entity Too Large",
        _ => status.canonical_reason().unwrap_or_default(),
    };
    bare(status, reason)
}

/// The host with its port, as earlier middlewares have left it.
fn current_host(request: &Inbound) -> &str {
    header(request, HOST.as_str()).unwrap_or(request.host())
}

/// The first value of a header, if it is a text that is not empty.
fn header<'a>(request: &'a Inbound, name: &str) -> Option<&'a str> {
    let value = request.headers().get(name)?.to_str().ok();
    value.filter(|value| !value.is_empty())
}

/// A response with a sentence, which no browser takes for anything but text.
fn error(status: StatusCode, reason: &'static str) -> Own {
    let mut response = text(status, reason);
    let nosniff = HeaderValue::from_static("nosniff");
    response
        .headers_mut()
        .insert(X_CONTENT_TYPE_OPTIONS, nosniff);
    response.into()
}
