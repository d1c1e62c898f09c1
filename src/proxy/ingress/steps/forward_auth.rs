//! Asks another server whether a request may pass.

use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use hyper::body::Body as _;
use hyper::header::{
    AUTHORIZATION, CONNECTION, CONTENT_LENGTH, EXPECT, HOST, HeaderMap, HeaderName, HeaderValue,
    LOCATION, SET_COOKIE, TE, TRAILER, TRANSFER_ENCODING, UPGRADE,
};
use hyper::{Request, Response, StatusCode};
use url::{Position, Url};

use super::budget::Budget;
use super::held::Held;
use super::redirect::{client_scheme, own_scheme, port_of};
use super::{Layer, Own, Steps, User, bare, buffering, current_host};
use crate::forward::{Forwarder, Inbound, remove_alike};
use crate::routes::Protocol;
use crate::routes::middleware::{ForwardAuth, Trust};
use tumen_env::timeout;

/// How long the server may take.
const ANSWER_MAX: Duration = Duration::from_secs(30);
/// How much of its body is read by default before it counts, so that the connection can be used again.
const BODY_READ: usize = 64 * 1024;
/// The headers that say how one message is sent. They never go from one message into another.
const FRAMING: [HeaderName; 8] = [
    CONNECTION,
    CONTENT_LENGTH,
    EXPECT,
    HOST,
    TE,
    TRAILER,
    TRANSFER_ENCODING,
    UPGRADE,
];

/// Lets a request pass only if the server responds with 2xx. Any other response is for the client.
pub(super) async fn ask<'a>(
    Steps { env, budget, .. }: &Steps,
    forwarder: &Forwarder,
    auth: &'a ForwardAuth,
    request: &mut Inbound,
) -> Result<Vec<Layer<'a>>, Own> {
    let refuse = |status| Own::from(bare(status, Body::empty()));
    let share = budget.take(request.body_size(), auth.body_max.unwrap_or(0));
    let share = share.ok_or_else(|| refuse(StatusCode::SERVICE_UNAVAILABLE))?;
    let body = match auth.body_max {
        Some(max) => buffering::hold(request, max).await?,
        None => Some(Bytes::new()),
    };
    let body = body.ok_or_else(|| refuse(StatusCode::UNAUTHORIZED))?;
    let asked = exchange(budget, forwarder, auth, question(auth, request, body));
    let answer = timeout(&*env.clock, ANSWER_MAX, asked).await;
    let answer = answer.unwrap_or(Err(NoAnswer::Late)).map_err(|reason| {
        tracing::debug!(target: "ingress", server = %auth.address, %reason, "forwardauth failed");
        refuse(StatusCode::INTERNAL_SERVER_ERROR)
    })?;
    if auth
        .response_max
        .is_some_and(|max| answer.body().start().len() > max)
    {
        return Err(refuse(StatusCode::UNAUTHORIZED));
    }
    if !answer.status().is_success() {
        return Err(denial(auth, answer.map(Body::new)).into());
    }
    let mut layers = admit(auth, answer.headers(), request.headers_mut());
    layers.push(Layer::Body(share));
    Ok(layers)
}

/// Why the server has not decided.
#[derive(Debug, thiserror::Error)]
enum NoAnswer {
    #[error("its address is no valid target of a request")]
    Address(#[from] hyper::http::uri::InvalidUri),
    #[error(transparent)]
    Failed(#[from] crate::forward::Failure),
    #[error("its response breaks off")]
    Broken,
    #[error("it takes too long")]
    Late,
    #[error("too many bodies are held")]
    NoRoom,
}

async fn exchange(
    budget: &Budget,
    forwarder: &Forwarder,
    auth: &ForwardAuth,
    mut question: Request<Bytes>,
) -> Result<Response<Held>, NoAnswer> {
    let url = &auth.address;
    *question.uri_mut() = url[Position::BeforePath..Position::AfterQuery].parse()?;
    let port = url.port_or_known_default().unwrap_or_default();
    let address = format!("{}:{port}", url.host_str().unwrap_or_default());
    let protocol = match url.scheme() {
        "https" => Protocol::Https,
        _ => Protocol::Http1,
    };
    let answer = forwarder
        .ask(&address, protocol, &auth.transport, question)
        .await?;
    let (parts, body) = answer.into_parts();
    let share = budget.take(body.size_hint().exact(), auth.response_max.unwrap_or(0));
    let share = share.ok_or(NoAnswer::NoRoom)?;
    let body = Held::read(body, auth.response_max.unwrap_or(BODY_READ))
        .await
        .with(share);
    if body.is_broken() || parts.status.is_informational() {
        return Err(NoAnswer::Broken);
    }
    Ok(Response::from_parts(parts, body))
}

/// The request for the server, without its target.
fn question(auth: &ForwardAuth, request: &Inbound, body: Bytes) -> Request<Bytes> {
    let mut question = Request::new(body);
    if auth.keeps_method {
        question.method_mut().clone_from(request.method());
    }
    let headers = question.headers_mut();
    for (name, value) in request.headers() {
        let is_listed = auth.request_headers.is_empty() || auth.request_headers.contains(name);
        let is_of_proxy = name.as_str().starts_with("x-forwarded-") || name == "x-real-ip";
        let is_wanted = match auth.trust {
            Trust::All if is_of_proxy => true,
            Trust::Nothing if is_of_proxy => false,
            _ => is_listed && !FRAMING.contains(name),
        };
        if is_wanted {
            headers.append(name, value.clone());
        }
    }
    say_origin(auth.trust, request, headers);
    if let Ok(host) = auth.address[Position::BeforeHost..Position::AfterPort].parse() {
        headers.insert(HOST, host);
    }
    if let Some(credentials) = &auth.credentials {
        headers.entry(AUTHORIZATION).or_insert(credentials.clone());
    }
    question
}

/// Tells the server who has asked for what.
fn say_origin(trust: Trust, request: &Inbound, headers: &mut HeaderMap) {
    let mut say = |name: &'static str, text: &str| {
        let is_believed = trust == Trust::All && headers.get(name).is_some_and(|v| !v.is_empty());
        if !is_believed {
            // What cannot be said must not be left to what somebody else has said.
            headers.remove(name);
            headers.extend(
                text.parse()
                    .map(|value| (HeaderName::from_static(name), value)),
            );
        }
    };
    let host = current_host(request);
    say("x-forwarded-method", request.method().as_str());
    say("x-forwarded-proto", own_scheme(request));
    say("x-forwarded-host", host);
    say("x-forwarded-uri", request.target());
    match trust {
        Trust::All => {
            headers.insert("x-forwarded-for", request.forwarded_for());
            return;
        }
        Trust::Details => {}
        Trust::Nothing => {
            let default = if client_scheme(request) == "https" {
                443
            } else {
                80
            };
            say(
                "x-forwarded-port",
                &port_of(host).unwrap_or(default).to_string(),
            );
        }
    }
    say(
        "x-forwarded-for",
        &request.client.addr.ip().to_canonical().to_string(),
    );
}

/// The server's response for the client.
fn denial(auth: &ForwardAuth, mut answer: Response<Body>) -> Response<Body> {
    if let Some(sign_in) = &auth.sign_in
        && answer.status() == StatusCode::UNAUTHORIZED
    {
        let mut response = bare(StatusCode::FOUND, Body::empty());
        response.headers_mut().insert(LOCATION, sign_in.clone());
        return response;
    }
    let location = answer
        .headers()
        .get(LOCATION)
        .and_then(|value| value.to_str().ok());
    let relative =
        location.filter(|location| !auth.keeps_location && Url::parse(location).is_err());
    let whole = relative.and_then(|location| auth.address.join(location).ok());
    if let Some(Ok(whole)) = whole.map(|url| url.as_str().parse()) {
        answer.headers_mut().insert(LOCATION, whole);
    }
    answer
}

/// Puts what the server says in place of what the client has claimed, also where the server says nothing.
fn admit<'a>(auth: &'a ForwardAuth, said: &HeaderMap, headers: &mut HeaderMap) -> Vec<Layer<'a>> {
    let is_matched = |name: &str| {
        auth.response_regex
            .as_ref()
            .is_some_and(|re| re.is_match(name))
    };
    let claimed = headers
        .keys()
        .filter(|name| is_matched(name.as_str()) || is_matched(&name.as_str().replace('_', "-")));
    let claimed: Vec<_> = claimed.cloned().collect();
    for name in claimed
        .iter()
        .chain(&auth.response_headers)
        .chain(&auth.user_header)
    {
        if !FRAMING.contains(name) {
            remove_alike(headers, name);
        }
    }
    for (name, value) in said {
        let is_wanted = auth.response_headers.contains(name) || is_matched(name.as_str());
        if is_wanted && !FRAMING.contains(name) {
            headers.append(name, value.clone());
        }
    }
    let user = auth.user_header.as_ref().and_then(|name| said.get(name));
    let user = user.map(|name| User(String::from_utf8_lossy(name.as_bytes()).into_owned()));
    let cookies = said.get_all(SET_COOKIE).iter();
    let cookies = cookies.filter(|cookie| is_among(cookie, &auth.cookies));
    let cookies: Vec<_> = cookies.cloned().collect();
    let cookies = (!cookies.is_empty()).then(|| Layer::Cookies(&auth.cookies, cookies));
    user.map(Layer::User).into_iter().chain(cookies).collect()
}

/// Sets the server's cookies in place of the service's with one of these names.
pub(super) fn replace_cookies(names: &[String], own: Vec<HeaderValue>, headers: &mut HeaderMap) {
    let others = headers.get_all(SET_COOKIE).iter();
    let others: Vec<_> = others
        .filter(|cookie| !is_among(cookie, names))
        .cloned()
        .collect();
    headers.remove(SET_COOKIE);
    for cookie in others.into_iter().chain(own) {
        headers.append(SET_COOKIE, cookie);
    }
}

fn is_among(cookie: &HeaderValue, names: &[String]) -> bool {
    let name = cookie.as_bytes().split(|byte| *byte == b'=').next();
    let name = name.unwrap_or_default().trim_ascii();
    names.iter().any(|one| one.as_bytes() == name)
}
