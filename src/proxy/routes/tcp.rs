//! Routes for TCP connections: by port, and by the host that a client names with TLS (SNI).
//!
//! Pure.

use std::net::IpAddr;
use std::sync::Arc;

use hyper::HeaderMap;

use super::middleware::Middleware;
use super::options::Options;
use super::path::NormalPath;
use super::rule::{Request, Rule};
use super::{Backend, MIDDLEWARES_MAX, PLAIN, Routes, SECURE, Service, add_middlewares, take_tls};
use tumen_model::text::address::IpRange;
use tumen_model::traffic::EntryPoint;

/// Where connections that fulfil a rule go.
#[derive(Debug)]
pub struct TcpRoute {
    pub name: String,
    pub rule: Rule,
    /// The rule as it is written.
    pub text: String,
    pub priority: i64,
    /// Names in small letters, or `:PORT`. Empty: all.
    pub entry_points: Vec<String>,
    pub tls: TlsMode,
    /// The names in `tls.domains`.
    pub domains: Vec<String>,
    /// A client must be in each of these lists.
    allow_lists: Vec<Vec<IpRange>>,
    pub backend: Backend,
}

/// What the ingress does about TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsMode {
    /// It passes on whatever arrives.
    None,
    /// It decrypts the connection.
    Terminate,
    /// It reads the host, and the instance decrypts the connection.
    Passthrough,
}

impl TcpRoute {
    /// Whether it takes connections to this port of an ingress.
    pub fn is_at(&self, entry: &EntryPoint) -> bool {
        let is_possible = match entry.name.as_str() {
            EntryPoint::HTTP => false,
            EntryPoint::HTTPS => self.tls != TlsMode::None,
            _ => true,
        };
        is_possible && is_among(entry, &self.entry_points)
    }

    /// Whether its middlewares let a client connect.
    pub fn admits(&self, client: IpAddr) -> bool {
        let mut lists = self.allow_lists.iter();
        lists.all(|ranges| ranges.iter().any(|range| range.contains(client)))
    }
}

impl Routes {
    /// The route for a connection. `host`: the one in its TLS handshake, in small letters and possibly
    /// empty; `None` without TLS. On the port for HTTPS, hosts with an HTTP route have no other.
    pub fn find_tcp(
        &self,
        entry: &EntryPoint,
        host: Option<&str>,
        client: IpAddr,
    ) -> Option<&Arc<TcpRoute>> {
        let wanted = Request {
            host: host.unwrap_or_default().trim_end_matches('.'),
            method: "",
            path: &NormalPath::default(),
            query: "",
            headers: &HeaderMap::new(),
            client,
        };
        let serves = self.serving(wanted.host);
        let here = self
            .tcp
            .iter()
            .filter(|route| route.is_at(entry) && serves(&route.backend));
        let possible = here.filter(|route| host.is_some() || route.tls == TlsMode::None);
        let matching = possible.filter(|route| route.rule.matches(&wanted));
        let found = matching.min_by_key(|route| route.tls == TlsMode::None)?;
        let mut secure = self.http_for(wanted.host).filter(|route| route.secure);
        let is_http = entry.name == EntryPoint::HTTPS
            && secure.any(|route| route.rule.hosts().contains(&wanted.host));
        let is_refused = self.refused_tcp.iter().any(|refused| {
            // Routes with TLS come before those without, whatever their priority.
            (refused.priority >= found.priority || host.is_some() && found.tls == TlsMode::None)
                && is_among(entry, &refused.entry_points)
                && refused.closes(&found.backend, &wanted)
        });
        (!is_http && !is_refused).then_some(found)
    }

    /// Whether connections to a port may be routed by their TLS handshake.
    pub fn expects_tls(&self, entry: &EntryPoint) -> bool {
        let mut routes = self.tcp.iter();
        let mut refused = self.refused_tcp.iter();
        entry.name == EntryPoint::HTTPS
            || refused.any(|one| one.needs_host() && is_among(entry, &one.entry_points))
            || routes.any(|route| route.tls != TlsMode::None && route.is_at(entry))
    }

    /// The TCP routes that need a certificate.
    pub(super) fn terminating(&self) -> impl Iterator<Item = &Arc<TcpRoute>> {
        self.tcp
            .iter()
            .filter(|route| route.tls == TlsMode::Terminate)
    }
}

impl Service<'_> {
    pub(super) fn tcp_route(&self, name: &str, mut options: Options) -> Result<TcpRoute, String> {
        let text = options.take("rule").ok_or("it has no rule")?;
        let rule = Rule::parse_tcp(&text)?;
        let passthrough = options.take_bool("tls.passthrough")?;
        let domains = take_tls(&mut options)?;
        let tls = match (passthrough, &domains) {
            (Some(true), _) => TlsMode::Passthrough,
            (Some(false), _) | (None, Some(_)) => TlsMode::Terminate,
            (None, None) => TlsMode::None,
        };
        let entry_points = options.take_list("entrypoints");
        let entry_points: Vec<_> = entry_points.iter().map(|name| entry_point(name)).collect();
        if tls == TlsMode::None && rule.needs_host() {
            return Err("without tls, clients name no host: use HostSNI(`*`)".to_string());
        }
        if entry_points.is_empty() && !rule.needs_host() {
            return Err("a rule for all hosts needs entrypoints".to_string());
        }
        let priority = options
            .take_number("priority")?
            .filter(|priority| *priority != 0);
        let allow_lists = self.allow_lists(&options.take_list("middlewares"))?;
        let service = options.take("service");
        options.take("rulesyntax");
        options.finish()?;
        Ok(TcpRoute {
            name: name.to_string(),
            priority: priority.unwrap_or(i64::try_from(text.len()).unwrap_or(i64::MAX)),
            rule,
            text,
            entry_points,
            tls,
            domains: domains.unwrap_or_default(),
            allow_lists,
            backend: self.backend(&self.labels.tcp, service.as_deref())?,
        })
    }

    fn allow_lists(&self, names: &[String]) -> Result<Vec<Vec<IpRange>>, String> {
        let (mut middlewares, mut left) = (Vec::new(), MIDDLEWARES_MAX);
        let find = |name: &str| self.labels.tcp.middlewares.get(name);
        add_middlewares(names, &find, &mut left, &mut middlewares)?;
        let ranges = |middleware| match middleware {
            Middleware::IpAllowList { ranges, .. } => Ok(ranges),
            _ => Err("the only middleware for TCP is ipallowlist".to_string()),
        };
        middlewares.into_iter().map(ranges).collect()
    }
}

/// Whether a router with these entry points is for a port.
fn is_among(entry: &EntryPoint, entry_points: &[String]) -> bool {
    let names = |name: &String| match name.strip_prefix(':') {
        Some(port) => port.parse() == Ok(entry.port),
        None => *name == entry.name,
    };
    entry_points.is_empty() || entry_points.iter().any(names)
}

/// The one spelling of the name of an entry point.
pub fn entry_point(name: &str) -> String {
    match name.to_ascii_lowercase() {
        name if SECURE.contains(&name.as_str()) => EntryPoint::HTTPS.to_string(),
        name if PLAIN.contains(&name.as_str()) => EntryPoint::HTTP.to_string(),
        name => name,
    }
}
