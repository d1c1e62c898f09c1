//! Sets headers, answers the preflight requests of CORS, and checks hosts.

use axum::body::Body;
use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use hyper::header::{
    ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_REQUEST_METHOD, CONTENT_SECURITY_POLICY,
    CONTENT_SECURITY_POLICY_REPORT_ONLY, HeaderMap, HeaderName, HeaderValue, ORIGIN, VARY,
};
use hyper::{Method, StatusCode};

use super::{Own, bare, current_host, error, header, redirect};
use crate::forward::{Inbound, remove_alike};
use crate::routes::middleware::{Cors, Headers, Security};
use tumen_env::Env;

/// In a content security policy, it stands for a random value.
const NONCE: &str = "$NONCE";

/// What the headers of a response depend on.
pub(super) struct Seen {
    /// What `Access-Control-Allow-Origin` says.
    origin: Option<HeaderValue>,
    has_tls: bool,
}

pub(super) fn enter(wanted: &Headers, request: &mut Inbound) -> Result<Seen, Own> {
    let origin = wanted.cors.as_ref().and_then(|cors| allowed(cors, request));
    if let Some(cors) = wanted.cors.as_ref().filter(|_| is_preflight(request)) {
        let mut response = bare(StatusCode::OK, Body::empty());
        let headers = response.headers_mut();
        headers.clone_from(&cors.preflight);
        headers.extend(origin.map(|origin| (ACCESS_CONTROL_ALLOW_ORIGIN, origin)));
        return Err(response.into());
    }
    set(request.headers_mut(), &wanted.request);
    let mut signs = wanted.security.tls_signs.iter();
    let has_tls = request.client.is_secure
        || signs.any(|(name, value)| request.headers().get(name) == Some(value));
    if let Err(mut own) = admit(&wanted.security, has_tls, request) {
        set_custom(wanted, origin, own.0.headers_mut());
        return Err(own);
    }
    Ok(Seen { origin, has_tls })
}

pub(super) fn leave(env: &Env, wanted: &Headers, seen: Seen, headers: &mut HeaderMap) {
    let security = &wanted.security;
    let with_tls = security.with_tls.iter().filter(|_| seen.has_tls);
    let mut nonce = None;
    for (name, value) in security.always.iter().chain(with_tls) {
        let is_policy =
            [CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY_REPORT_ONLY].contains(name);
        let policy = value
            .to_str()
            .ok()
            .filter(|text| is_policy && text.contains(NONCE));
        let policy =
            policy.map(|text| text.replace(NONCE, nonce.get_or_insert_with(|| new_nonce(env))));
        let policy = policy.and_then(|text| HeaderValue::try_from(text).ok());
        headers.insert(name, policy.unwrap_or_else(|| value.clone()));
    }
    set_custom(wanted, seen.origin, headers);
}

fn new_nonce(env: &Env) -> String {
    let mut bytes = [0; 16];
    env.entropy.fill(&mut bytes);
    format!("'nonce-{}'", STANDARD_NO_PAD.encode(bytes))
}

fn set(headers: &mut HeaderMap, wanted: &[(HeaderName, Option<HeaderValue>)]) {
    for (name, value) in wanted {
        remove_alike(headers, name);
        if let Some(value) = value {
            headers.insert(name, value.clone());
        }
    }
}

/// Sets the custom headers of a response, and those of CORS.
fn set_custom(wanted: &Headers, origin: Option<HeaderValue>, headers: &mut HeaderMap) {
    set(headers, &wanted.response);
    let Some(cors) = &wanted.cors else {
        return;
    };
    for (name, value) in &cors.response {
        headers.insert(name, value.clone());
    }
    if let Some(origin) = origin {
        headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    }
    if cors.varies && headers.get(VARY).is_none_or(|first| first != "Origin") {
        let all = headers.get_all(VARY).iter().map(HeaderValue::as_bytes);
        let all: Vec<_> = all.chain([&b"Origin"[..]]).collect();
        if let Ok(all) = HeaderValue::from_bytes(&all.join(&b',')) {
            headers.insert(VARY, all);
        }
    }
}

fn is_preflight(request: &Inbound) -> bool {
    request.method() == Method::OPTIONS
        && header(request, ORIGIN.as_str()).is_some()
        && header(request, ACCESS_CONTROL_REQUEST_METHOD.as_str()).is_some()
}

fn allowed(cors: &Cors, request: &Inbound) -> Option<HeaderValue> {
    let origin = request.headers().get(ORIGIN);
    let listed = cors
        .origins
        .iter()
        .find(|one| *one == "*" || Some(*one) == origin);
    let matches = |origin: &&HeaderValue| {
        let mut regexes = cors.origin_regexes.iter();
        origin
            .to_str()
            .is_ok_and(|text| regexes.any(|regex| regex.is_match(text)))
    };
    listed.or_else(|| origin.filter(matches)).cloned()
}

/// Refuses other hosts, and redirects to TLS.
fn admit(security: &Security, has_tls: bool, request: &Inbound) -> Result<(), Own> {
    let mut named = security.host_headers.iter();
    let named = named.find_map(|name| header(request, name.as_str()));
    let host = named.unwrap_or_else(|| current_host(request));
    let allowed = &security.allowed_hosts;
    if !allowed.is_empty() && !allowed.iter().any(|one| one.eq_ignore_ascii_case(host)) {
        return Err(error(StatusCode::INTERNAL_SERVER_ERROR, "Bad Host\n"));
    }
    let wanted = security.tls_host.as_deref().unwrap_or(host);
    let lacks_tls = security.redirects && !has_tls && redirect::client_scheme(request) != "https";
    if lacks_tls || security.forces_host && !wanted.eq_ignore_ascii_case(host) {
        let status = if security.is_temporary {
            StatusCode::TEMPORARY_REDIRECT
        } else {
            StatusCode::MOVED_PERMANENTLY
        };
        return Err(redirect::to(
            &format!("https://{wanted}{}", request.target()),
            status,
        ));
    }
    Ok(())
}
