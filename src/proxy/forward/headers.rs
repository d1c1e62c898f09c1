//! The headers that a proxy reads, adds and removes.
//!
//! Pure.

use hyper::header::{
    CONNECTION, COOKIE, HeaderMap, HeaderName, HeaderValue, PROXY_AUTHENTICATE, TE,
    TRANSFER_ENCODING, UPGRADE,
};

use crate::http_server::{Client, without_port};

/// The headers that are for one connection only.
static HOP_BY_HOP: [HeaderName; 7] = [
    CONNECTION,
    HeaderName::from_static("keep-alive"),
    PROXY_AUTHENTICATE,
    HeaderName::from_static("proxy-connection"),
    TE,
    TRANSFER_ENCODING,
    UPGRADE,
];

/// The headers that say who has asked for what.
static FORWARDED: [HeaderName; 5] = [
    HeaderName::from_static("x-forwarded-for"),
    HeaderName::from_static("x-real-ip"),
    HeaderName::from_static("x-forwarded-proto"),
    HeaderName::from_static("x-forwarded-host"),
    HeaderName::from_static("x-forwarded-port"),
];

/// Whether a client asks for another protocol, such as WebSocket.
pub(super) fn wants_upgrade(headers: &HeaderMap) -> bool {
    let connection = headers.get_all(CONNECTION).iter();
    let mut connection = connection.filter_map(|value| value.to_str().ok());
    let named = connection.any(|value| {
        let mut options = value.split(',');
        options.any(|option| option.trim().eq_ignore_ascii_case("upgrade"))
    });
    named && headers.contains_key(UPGRADE)
}

pub(super) fn cookie_value(headers: &HeaderMap, name: &str) -> Option<String> {
    let all = headers.get_all(COOKIE).iter();
    let mut cookies = all
        .filter_map(|v| v.to_str().ok())
        .flat_map(|v| v.split(';'));
    cookies.find_map(|cookie| {
        let (key, value) = cookie.trim().split_once('=')?;
        (key == name).then(|| value.to_string())
    })
}

/// Removes the headers that are for the connection of the client.
pub(super) fn prepare(headers: &mut HeaderMap, is_upgrade: bool) {
    let upgrade = headers.get(UPGRADE).cloned().filter(|_| is_upgrade);
    remove_hop_by_hop(headers);
    if let Some(upgrade) = upgrade {
        headers.insert(UPGRADE, upgrade);
        headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    }
    // HTTP/2 may split it.
    let cookies: Vec<_> = headers
        .get_all(COOKIE)
        .iter()
        .map(HeaderValue::as_bytes)
        .collect();
    if cookies.len() > 1
        && let Ok(joined) = HeaderValue::from_bytes(&cookies.join(&b"; "[..]))
    {
        headers.insert(COOKIE, joined);
    }
}

/// Says who has asked for what, in place of what the client claims. A trusted proxy knows it better.
pub(super) fn say_origin(headers: &mut HeaderMap, host: &str, client: Client) {
    let is_believed = |name: &str| client.is_trusted && !name.contains('_');
    remove_all(headers, |name| is_of_proxy(name) && !is_believed(name));
    let ip = client.addr.ip().to_canonical().to_string();
    if client.is_trusted {
        let before = headers.get_all(&FORWARDED[0]).iter();
        let all: Vec<_> = before
            .map(HeaderValue::as_bytes)
            .chain([ip.as_bytes()])
            .collect();
        if let Ok(all) = HeaderValue::from_bytes(&all.join(&b", "[..])) {
            headers.insert(&FORWARDED[0], all);
        }
    }
    let proto = if client.is_secure { "https" } else { "http" };
    let default_port = if client.is_secure { "443" } else { "80" };
    let port = host.strip_prefix(without_port(host)).unwrap_or_default();
    let port = port.strip_prefix(':').unwrap_or(default_port);
    headers.reserve(FORWARDED.len());
    for (name, value) in FORWARDED.iter().zip([&ip, &ip, proto, host, port]) {
        if let Ok(value) = HeaderValue::from_str(value) {
            headers.entry(name).or_insert(value);
        }
    }
}

/// Whether services believe a header because only a proxy sets it.
fn is_of_proxy(name: &str) -> bool {
    const PREFIX: &str = "x-forwarded-";
    let start = name.get(..PREFIX.len()).unwrap_or_default();
    is_alike(start, PREFIX) || is_alike(name, "x-real-ip") || name == "forwarded"
}

/// Whether two names are the same for CGI and WSGI, which read `_` and `-` alike.
fn is_alike(one: &str, other: &str) -> bool {
    let dashed = |byte| if byte == b'_' { b'-' } else { byte };
    one.len() == other.len() && one.bytes().map(dashed).eq(other.bytes().map(dashed))
}

/// Removes a header in all the spellings that a service may take for it.
pub(crate) fn remove_alike(headers: &mut HeaderMap, name: &HeaderName) {
    remove_all(headers, |other| is_alike(other, name.as_str()));
}

fn remove_all(headers: &mut HeaderMap, is_unwanted: impl Fn(&str) -> bool) {
    let found = headers.keys().filter(|name| is_unwanted(name.as_str()));
    for name in found.cloned().collect::<Vec<_>>() {
        headers.remove(name);
    }
}

/// Removes the headers for one connection, also those that `Connection` names.
pub(super) fn remove_hop_by_hop(headers: &mut HeaderMap) {
    let options = headers.get_all(CONNECTION);
    let is_named = |name: &HeaderName| {
        let mut named = options
            .iter()
            .flat_map(|value| value.as_bytes().split(|byte| *byte == b','));
        named.any(|option| option.trim_ascii().eq_ignore_ascii_case(name.as_ref()))
    };
    let names = headers.keys();
    let found = names.filter(|name| HOP_BY_HOP.contains(name) || is_named(name));
    let found: Vec<HeaderName> = found.cloned().collect();
    let has_trailers = headers.get(TE).is_some_and(|te| te == "trailers");
    for name in found {
        headers.remove(name);
    }
    // gRPC needs it.
    if has_trailers {
        headers.insert(TE, HeaderValue::from_static("trailers"));
    }
}
