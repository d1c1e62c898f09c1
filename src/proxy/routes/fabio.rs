//! Fabio's tags: `urlprefix-HOST/PATH OPTION=VALUE …`.
//!
//! Pure.

use std::sync::Arc;

use super::middleware::Middleware;
use super::options::Options;
use super::path::spelling;
use super::rule::Rule;
use super::{Backend, Protocol, Requests, Route, Routes, Service};

impl Service<'_> {
    /// Adds the route for what follows `urlprefix-`, or else keeps its requests from other routes.
    pub(super) fn add_fabio_route(&self, tag: &str, routes: &mut Routes) -> Result<(), String> {
        let words: Vec<&str> = tag.split_whitespace().collect();
        let (source, options) = words.split_first().ok_or("it is empty")?;
        if options.contains(&"proto=tcp") {
            let router = tcp_router(source)?;
            let is_known = |word: &str| word == "proto=tcp" || word.starts_with("weight=");
            if let Some(word) = options.iter().find(|word| !is_known(word)) {
                routes
                    .refused_tcp
                    .push(self.refuse_widely(router, Rule::parse_tcp));
                return Err(format!("the option {word} is not supported"));
            }
            routes.tcp.push(Arc::new(self.tcp_route(source, router)?));
            return Ok(());
        }
        let (requests, middlewares) = parse(tag).inspect_err(|_| {
            let guards = ["allow=", "deny=", "auth="];
            let has_guard = options
                .iter()
                .any(|word| guards.iter().any(|name| word.starts_with(name)));
            let refused = requests(tag).map(|requests| self.refuse(requests, has_guard));
            routes.refused.extend(refused);
        })?;
        let protocol = match (
            options.contains(&"proto=https"),
            options.contains(&"tlsskipverify=true"),
        ) {
            (false, _) => Protocol::Http1,
            (true, false) => Protocol::Https,
            (true, true) => Protocol::UnverifiedHttps,
        };
        let backend = self.backend_with(Options::default())?;
        routes.list.push(Route {
            name: source.to_string(),
            priority: requests.priority,
            plain: true,
            secure: true,
            domains: Vec::new(),
            rule: requests.rule,
            text: requests.text,
            middlewares,
            backend: Arc::new(Backend {
                protocol,
                ..backend
            }),
        });
        Ok(())
    }
}

/// `:PORT` takes all connections to a port, `HOST/` those with TLS for a host.
fn tcp_router(source: &str) -> Result<Options, String> {
    let mut options = Options::default();
    let mut set = |name: &str, value: &str| options.set(name.to_string(), value.to_string());
    let host = source.trim_end_matches('/');
    if source.starts_with(':') {
        set("rule", "HostSNI(`*`)");
        set("entrypoints", source);
    } else if host.is_empty() || host.contains([':', '/', '*']) {
        return Err("only TCP routes of the forms :PORT and HOST/ are supported".to_string());
    } else {
        set("rule", &format!("HostSNI(`{host}`)"));
        set("tls.passthrough", "true");
    }
    Ok(options)
}

/// Which requests the tag is for. `tag`: what follows `urlprefix-`.
fn requests(tag: &str) -> Result<Requests, String> {
    let source = tag.split_whitespace().next().unwrap_or_default();
    let Some((host, path)) = source.split_once('/') else {
        return Err("only routes of the form HOST/PATH are supported".to_string());
    };
    let host = match host.strip_prefix("*.") {
        Some(domain) => format!("HostRegexp(`{{any:.+}}.{domain}`) && "),
        None if host.is_empty() => String::new(),
        None => format!("Host(`{host}`) && "),
    };
    Requests::parse(format!("{host}PathPrefix(`/{path}`)"))
}

/// Parses what follows `urlprefix-`.
fn parse(tag: &str) -> Result<(Requests, Vec<Middleware>), String> {
    let mut middlewares = Vec::new();
    for word in tag.split_whitespace().skip(1) {
        match word.split_once('=') {
            Some(("strip", prefix)) => {
                middlewares.push(Middleware::StripPrefix(vec![spelling(prefix)]));
            }
            Some(("prepend", prefix)) => {
                middlewares.push(Middleware::AddPrefix(prefix.to_string()));
            }
            // All instances have the same weight.
            Some(("weight", _)) => {}
            Some(("proto", "http" | "https") | ("tlsskipverify", "true" | "false")) => {}
            _ => return Err(format!("the option {word} is not supported")),
        }
    }
    Ok((requests(tag)?, middlewares))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_is_a_host_a_path_and_options() {
        for (tag, rule, middlewares) in [
            ("a.example/", "Host(`a.example`) && PathPrefix(`/`)", 0),
            ("/api strip=/api", "PathPrefix(`/api`)", 1),
            (
                "*.a.example/x weight=0.5",
                "HostRegexp(`{any:.+}.a.example`) && PathPrefix(`/x`)",
                0,
            ),
        ] {
            let (requests, found) = parse(tag).unwrap();
            assert_eq!(requests.text, rule);
            assert_eq!(found.len(), middlewares);
        }
        for tag in [":1234", "a/ auth=basic", "a/ allow=ip:10.0.0.0/8"] {
            assert!(parse(tag).is_err(), "{tag}");
        }
    }
}
