//! The middlewares that send a client elsewhere.

use hyper::header::{HeaderValue, LOCATION};
use hyper::{Method, StatusCode};

use super::{Own, current_host, header, with_reason};
use crate::forward::Inbound;
use crate::http_server::without_port;
use crate::routes::middleware::Rewrite;

/// The scheme of the connection to the ingress.
pub(super) fn own_scheme(request: &Inbound) -> &'static str {
    if request.client.is_secure {
        "https"
    } else {
        "http"
    }
}

/// The scheme that the client has used. Only a trusted proxy or a middleware can have set another one
/// than the connection's.
pub(super) fn client_scheme(request: &Inbound) -> &'static str {
    let said = header(request, "x-forwarded-proto").unwrap_or_default();
    // Each proxy may have appended its own.
    let said = said.split(',').next().unwrap_or_default().trim();
    match said.to_ascii_lowercase().as_str() {
        "https" | "wss" => "https",
        "http" | "ws" => "http",
        _ => own_scheme(request),
    }
}

/// The host and port of a URL, which leaves out the default port.
fn authority(scheme: &str, name: &str, port: Option<u16>) -> String {
    match (scheme, port) {
        (_, None) | ("http", Some(80)) | ("https", Some(443)) => name.to_string(),
        (_, Some(port)) => format!("{name}:{port}"),
    }
}

/// The port that a host names.
pub(super) fn port_of(host: &str) -> Option<u16> {
    let rest = &host[without_port(host).len()..];
    rest.strip_prefix(':')?.parse().ok()
}

pub(super) fn to_scheme(
    scheme: &str,
    port: Option<u16>,
    permanent: bool,
    request: &Inbound,
) -> Result<(), Own> {
    let host = current_host(request);
    let name = without_port(host);
    let wanted = authority(scheme, name, port);
    if scheme == client_scheme(request) && wanted == authority(scheme, name, port_of(host)) {
        return Ok(());
    }
    let location = format!("{scheme}://{wanted}{}", request.target());
    Err(to(&location, status(permanent, request)))
}

/// As in Traefik, the expression sees the scheme of the connection. But nobody is sent to the URL that
/// they have asked a proxy for, which would never end.
pub(super) fn by_regex(rewrite: &Rewrite, permanent: bool, request: &Inbound) -> Result<(), Own> {
    let url = |scheme| format!("{scheme}://{}{}", current_host(request), request.target());
    let seen = url(own_scheme(request));
    match rewrite.apply(&seen)? {
        Some(new) if new != seen && new != url(client_scheme(request)) => {
            Err(to(&new, status(permanent, request)))
        }
        _ => Ok(()),
    }
}

fn status(permanent: bool, request: &Inbound) -> StatusCode {
    match (request.method() == Method::GET, permanent) {
        (true, true) => StatusCode::MOVED_PERMANENTLY,
        (true, false) => StatusCode::FOUND,
        (false, true) => StatusCode::PERMANENT_REDIRECT,
        (false, false) => StatusCode::TEMPORARY_REDIRECT,
    }
}

pub(super) fn to(location: &str, status: StatusCode) -> Own {
    let Ok(location) = HeaderValue::try_from(location) else {
        return with_reason(StatusCode::INTERNAL_SERVER_ERROR).into();
    };
    let mut response = with_reason(status);
    response.headers_mut().insert(LOCATION, location);
    response.into()
}
