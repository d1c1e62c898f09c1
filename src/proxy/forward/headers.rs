//! The headers that a proxy reads, adds and removes.
//!
//! Pure.

use hyper::header::{
    CONNECTION, COOKIE, HeaderMap, HeaderName, HeaderValue, PROXY_AUTHENTICATE, TE,
    TRANSFER_ENCODING, UPGRADE,
};

use crate::http_server::{Client, without_port};

/// The headers that are for one connection only. Middlewares may read `Proxy-Authorization`, so it is
/// removed after them.
static HOP_BY_HOP: [HeaderName; 7] = [
    CONNECTION,
    HeaderName::from_static("keep-alive"),
    PROXY_AUTHENTICATE,
    HeaderName::from_static("proxy-connection"),
    TE,
    TRANSFER_ENCODING,
    UPGRADE,
];

pub(super) static FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
pub(super) static FORWARDED_SERVER: HeaderName = HeaderName::from_static("x-forwarded-server");
static FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
static FORWARDED_PORT: HeaderName = HeaderName::from_static("x-forwarded-port");
static FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
static REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");
/// How many headers a proxy adds to a request.
const ADDED: usize = 7;

/// The items of a header that is a list.
fn items<'a>(
    headers: &'a HeaderMap,
    name: &HeaderName,
) -> impl Iterator<Item = &'a [u8]> + use<'a> {
    let values = headers.get_all(name).into_iter();
    let items = values.flat_map(|value| value.as_bytes().split(|byte| *byte == b','));
    items.map(<[u8]>::trim_ascii)
}

fn lists(headers: &HeaderMap, name: &HeaderName, item: &str) -> bool {
    items(headers, name).any(|one| one.eq_ignore_ascii_case(item.as_bytes()))
}

/// The protocol that a message asks to change to, such as WebSocket. Never HTTP/2: the requests in such
/// a tunnel would pass no rule and no middleware.
pub(super) fn upgrade_of(headers: &HeaderMap) -> Option<&HeaderValue> {
    let protocol = headers.get(UPGRADE)?;
    (lists(headers, &CONNECTION, "upgrade") && !lists(headers, &UPGRADE, "h2c")).then_some(protocol)
}

pub(super) fn cookie_value<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let all = headers.get_all(COOKIE).into_iter();
    let mut cookies = all.flat_map(|value| value.as_bytes().split(|byte| *byte == b';'));
    cookies.find_map(|cookie| {
        let rest = cookie.trim_ascii().strip_prefix(name.as_bytes())?;
        str::from_utf8(rest.strip_prefix(b"=")?).ok()
    })
}

/// Joins the cookies, which HTTP/2 may split.
pub(super) fn join_cookies(headers: &mut HeaderMap) {
    if headers.get_all(COOKIE).iter().nth(1).is_some() {
        let cookies = joined(headers.get_all(COOKIE).iter(), "; ");
        headers.insert(COOKIE, cookies);
    }
}

fn joined<'a>(values: impl Iterator<Item = &'a HeaderValue>, separator: &str) -> HeaderValue {
    let values: Vec<_> = values.map(HeaderValue::as_bytes).collect();
    HeaderValue::try_from(values.join(separator.as_bytes())).expect("its parts are valid")
}

/// The value of `X-Forwarded-For` with one more address.
pub(super) fn forwarded_for(headers: &HeaderMap, peer: &HeaderValue) -> HeaderValue {
    let mut before = headers.get_all(&FORWARDED_FOR).iter().peekable();
    match before.peek() {
        None => peer.clone(),
        Some(_) => joined(before.chain([peer]), ", "),
    }
}

/// Removes the headers of a request that are for the connection of the client.
pub(super) fn prepare(headers: &mut HeaderMap) {
    if !has_hop_by_hop(headers) {
        return;
    }
    let upgrade = upgrade_of(headers).cloned();
    let has_trailers = lists(headers, &TE, "trailers");
    remove_hop_by_hop(headers);
    if let Some(upgrade) = upgrade {
        headers.insert(UPGRADE, upgrade);
        headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    }
    // gRPC needs it.
    if has_trailers {
        headers.insert(TE, HeaderValue::from_static("trailers"));
    }
}

/// Says who has asked for what, in place of what the client claims. A trusted proxy knows it better.
pub(super) fn say_origin(
    headers: &mut HeaderMap,
    host: &HeaderValue,
    client: &Client,
    peer: &HeaderValue,
) {
    let is_believed = |name: &str| client.is_trusted && !name.contains('_');
    remove_all(headers, |name| is_of_proxy(name) && !is_believed(name));
    headers.reserve(ADDED);
    let proto = match (lists(headers, &UPGRADE, "websocket"), client.is_secure) {
        (false, false) => const { HeaderValue::from_static("http") },
        (false, true) => const { HeaderValue::from_static("https") },
        (true, false) => const { HeaderValue::from_static("ws") },
        (true, true) => const { HeaderValue::from_static("wss") },
    };
    let proto = headers.entry(&FORWARDED_PROTO).or_insert(proto);
    let is_secure = client.is_secure || matches!(proto.as_bytes(), b"https" | b"wss");
    let name = host.to_str().unwrap_or_default();
    let port = name[without_port(name).len()..].strip_prefix(':');
    let port = port.filter(|port| !port.is_empty());
    let port = match port.and_then(|port| HeaderValue::from_str(port).ok()) {
        Some(port) => port,
        None if is_secure => const { HeaderValue::from_static("443") },
        None => const { HeaderValue::from_static("80") },
    };
    headers.entry(&FORWARDED_PORT).or_insert(port);
    headers.entry(&REAL_IP).or_insert_with(|| peer.clone());
    if !host.is_empty() {
        headers
            .entry(&FORWARDED_HOST)
            .or_insert_with(|| host.clone());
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

fn has_hop_by_hop(headers: &HeaderMap) -> bool {
    headers.keys().any(|name| HOP_BY_HOP.contains(name))
}

/// Removes the headers for one connection, also those that `Connection` names.
pub(super) fn remove_hop_by_hop(headers: &mut HeaderMap) {
    let named =
        items(headers, &CONNECTION).filter(|item| !item.eq_ignore_ascii_case(b"keep-alive"));
    let named = named.filter_map(|item| HeaderName::from_bytes(item).ok());
    for name in named
        .filter(|name| headers.contains_key(name))
        .collect::<Vec<_>>()
    {
        headers.remove(name);
    }
    while let Some(name) = headers.keys().find(|name| HOP_BY_HOP.contains(name)) {
        headers.remove(name.clone());
    }
}
