//! Refuses what web pages of other origins send: a page must not act with the access of the user
//! whose browser shows it.
//!
//! Such a page may link to this agent, and read the paths that are open to it
//! ([`is_cross_origin`]). Everything else needs `http_allowed_origins`. Programs other than
//! browsers send neither `Sec-Fetch-Site` nor `Origin`, and are not affected.
//!
//! On a loopback address, the `Host` is checked as well. Otherwise a page could read everything
//! here under a name of its own that resolves to 127.0.0.1 (DNS rebinding).

use std::net::IpAddr;

use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, StatusCode, header};

use tumen_rpc::AgentInfo;

use super::error::HttpError;
use super::routes::is_cross_origin;

/// Decides which requests are served, by the headers that browsers set.
pub(super) struct OriginPolicy {
    /// Such as `https://tumen.example.com`; `*` allows all.
    allowed: Vec<String>,
    /// Whether the listener has a loopback address.
    loopback: bool,
    agent_name: String,
    /// The zones whose names nobody outside can resolve to an address of their choice.
    zones: &'static [&'static str],
}

impl OriginPolicy {
    pub(super) fn new(info: &AgentInfo, loopback: bool) -> Self {
        // Pages of this origin are meant to read the responses.
        let is_cors = |name: &str| name.eq_ignore_ascii_case("Access-Control-Allow-Origin");
        let cors = info.response_headers.iter();
        let cors = cors
            .filter(|(name, _)| is_cors(name))
            .map(|(_, value)| value);
        Self {
            allowed: info.allowed_origins.iter().chain(cors).cloned().collect(),
            loopback,
            agent_name: info.name.clone(),
            zones: &[".localhost"],
        }
    }

    /// Lets programs find the listener as `consul.service.consul`, or by the name of its node.
    pub(super) fn accept_cluster_names(&mut self) {
        self.zones = &[".localhost", ".consul"];
    }

    /// Returns an error with status 403 for a request that must not be served.
    pub(super) fn check(&self, request: &Parts) -> Result<(), HttpError> {
        let host = text(&request.headers, "host").unwrap_or_default();
        if self.loopback && !self.is_known_host(host) {
            return Err(HttpError::new(
                StatusCode::FORBIDDEN,
                format!(
                    "this agent is not known as {host:?}: add its origin to http_allowed_origins in \
                     the agent's configuration"
                ),
            ));
        }
        if is_foreign(&request.headers, host) && !is_open(request) {
            let origin = text(&request.headers, "origin").unwrap_or("another origin");
            if !self.allows(origin) {
                return Err(HttpError::new(
                    StatusCode::FORBIDDEN,
                    format!(
                        "a web page of {origin} must not use this agent: allow it with \
                         http_allowed_origins in the agent's configuration"
                    ),
                ));
            }
        }
        Ok(())
    }

    fn allows(&self, origin: &str) -> bool {
        let mut allowed = self.allowed.iter();
        allowed.any(|one| one == "*" || one.eq_ignore_ascii_case(origin))
    }

    /// Whether this agent may be addressed as `host`, which may contain a port.
    fn is_known_host(&self, host: &str) -> bool {
        let name = without_port(host);
        let is = |known: &str| known.eq_ignore_ascii_case(name);
        let lower = name.to_ascii_lowercase();
        let local = self.zones.iter().any(|zone| lower.ends_with(zone));
        let mut allowed = self.allowed.iter();
        name.is_empty()
            || name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || is("localhost")
            || local
            || is(&self.agent_name)
            || allowed.any(|one| one == "*" || is(without_port(authority(one))))
    }
}

/// Whether a page of another origin sent the request.
fn is_foreign(headers: &HeaderMap, host: &str) -> bool {
    match text(headers, "sec-fetch-site") {
        Some(site) => !matches!(site, "same-origin" | "none"),
        // Older browsers, and all on plain http outside loopback addresses.
        None => text(headers, "origin")
            .is_some_and(|origin| !authority(origin).eq_ignore_ascii_case(host)),
    }
}

/// Whether pages of all origins may send the request: it follows a link, or reads an open path.
fn is_open(request: &Parts) -> bool {
    let is = |name, value| text(&request.headers, name) == Some(value);
    let reads = [Method::GET, Method::HEAD, Method::OPTIONS].contains(&request.method);
    let follows_link = is("sec-fetch-mode", "navigate") && is("sec-fetch-dest", "document");
    let upgrades = request.headers.contains_key(header::UPGRADE);
    let path = request.uri.path();
    // Nomad's API deletes files by GET there.
    let deletes = path.starts_with("/v1/client/") && path.ends_with("/gc");
    reads && !upgrades && !deletes && (follows_link || is_cross_origin(path))
}

/// A header's value; `?` if it is not text.
fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).map(|value| value.to_str().unwrap_or("?"))
}

/// The part of an origin after `https://`.
fn authority(origin: &str) -> &str {
    origin.split_once("://").map_or("", |(_, rest)| rest)
}

fn without_port(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|b| b.is_ascii_digit()) => name,
        Some(_) | None => host,
    }
}

#[cfg(test)]
mod tests {
    use axum::http::Request;

    use super::*;

    /// The status of a request with these headers, for an agent that allows one origin.
    fn status(method: &str, path: &str, headers: &str) -> u16 {
        let policy = OriginPolicy {
            allowed: vec!["https://ops.example.com".to_string()],
            loopback: true,
            agent_name: "node1".to_string(),
            zones: &[".localhost"],
        };
        let mut request = Request::builder().method(method).uri(path);
        for header in headers.split(';').filter(|header| !header.is_empty()) {
            let (name, value) = header.split_once('=').unwrap();
            request = request.header(name, value);
        }
        let (parts, ()) = request.body(()).unwrap().into_parts();
        policy
            .check(&parts)
            .map_or_else(|error| error.status.as_u16(), |()| 200)
    }

    #[test]
    fn pages_of_other_origins_only_link_and_read_what_is_open() {
        let post = |headers: &str| status("POST", "/v1/jobs", headers);
        assert_eq!(post("host=127.0.0.1:4646"), 200);
        assert_eq!(post("host=127.0.0.1:4646;sec-fetch-site=same-origin"), 200);
        assert_eq!(post("host=127.0.0.1:4646;sec-fetch-site=none"), 200);
        assert_eq!(post("host=127.0.0.1:4646;sec-fetch-site=same-site"), 403);
        assert_eq!(post("host=127.0.0.1:4646;sec-fetch-site=cross-site"), 403);
        assert_eq!(post("host=10.0.0.1:4646;origin=http://10.0.0.1:4646"), 200);
        assert_eq!(post("host=10.0.0.1:4646;origin=http://10.0.0.1:80"), 403);
        assert_eq!(post("host=10.0.0.1:4646;origin=null"), 403);
        let allowed = "sec-fetch-site=cross-site;origin=https://ops.example.com";
        assert_eq!(post(allowed), 200);

        let get = |path: &str, headers: &str| {
            status("GET", path, &format!("sec-fetch-site=cross-site;{headers}"))
        };
        assert_eq!(get("/v1/jobs", ""), 403);
        assert_eq!(
            get("/ui/", "sec-fetch-mode=navigate;sec-fetch-dest=document"),
            200
        );
        assert_eq!(
            get("/ui/", "sec-fetch-mode=navigate;sec-fetch-dest=iframe"),
            403
        );
        assert_eq!(get("/v1/client/fs/logs/1", "sec-fetch-mode=cors"), 200);
        let link = "sec-fetch-mode=navigate;sec-fetch-dest=document";
        assert_eq!(get("/v1/client/gc", link), 403);
        assert_eq!(get("/v1/client/allocation/1/gc", link), 403);
        let exec = "/v1/client/allocation/1/exec";
        assert_eq!(get(exec, "sec-fetch-mode=websocket;upgrade=websocket"), 403);
        let form = "sec-fetch-site=cross-site;sec-fetch-mode=navigate;sec-fetch-dest=document";
        assert_eq!(post(form), 403);
    }

    #[test]
    fn a_loopback_address_has_no_unknown_names() {
        let get = |host: &str| status("GET", "/v1/jobs", &format!("host={host}"));
        for known in [
            "127.0.0.1:4646",
            "[::1]:4646",
            "[::1]",
            "10.1.2.3",
            "localhost:4646",
            "web.LOCALHOST",
            "node1:4646",
            "ops.example.com",
        ] {
            assert_eq!(get(known), 200, "{known}");
        }
        for unknown in [
            "evil.example:4646",
            "localhost.evil.example",
            "127.0.0.1.evil.example",
        ] {
            assert_eq!(get(unknown), 403, "{unknown}");
        }
        assert_eq!(status("GET", "/v1/jobs", ""), 200, "HTTP/1.0 needs no host");
    }
}
