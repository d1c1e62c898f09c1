//! Routes for TCP connections: by port, and by the host that a client names with TLS (SNI).
//!
//! Pure.

use std::net::IpAddr;
use std::sync::Arc;

use hyper::HeaderMap;

use super::entry::Entry;
pub use super::entry::entry_point;
use super::error::RouterError;
use super::labels::Kind;
use super::middleware::{IpStrategy, Middleware};
use super::options::Options;
use super::path::NormalPath;
use super::router::{Scope, Tls, middlewares, take_entry_points, take_priority};
use super::rule::{Request, Rule};
use super::service::{Origin, Router};
use super::{Backend, Routes, index};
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
    /// The name in `tls.certresolver`.
    pub resolver: Option<String>,
    pub(crate) tls_options: Option<Arc<Options>>,
    /// A client must be in each of these lists.
    allow_lists: Vec<Vec<IpRange>>,
    /// How many connections one address may have.
    pub(crate) connections_max: Option<u64>,
    pub backend: Backend,
    pub(super) origin: Origin,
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
    pub(super) fn new(router: &Router<'_>, scope: &Scope<'_>) -> Result<Self, RouterError> {
        let mut options = router.options.clone();
        let text = options.take_required("rule")?;
        let rule = Rule::parse_tcp(&text).map_err(RouterError::Rule)?;
        let passthrough = options.take_bool("tls.passthrough")?;
        let tls = Tls::take(&mut options, scope.file)?;
        let mode = match (passthrough, tls.is_enabled) {
            (Some(true), _) => TlsMode::Passthrough,
            (Some(false), _) | (None, true) => TlsMode::Terminate,
            (None, false) => TlsMode::None,
        };
        let entry_points = take_entry_points(&mut options);
        let priority = take_priority(&mut options, &text)?;
        let middlewares = match &router.fabio {
            Some(extras) => extras.middlewares()?,
            None => middlewares(&options.take_list("middlewares"), scope)?,
        };
        options.finish()?;
        if mode == TlsMode::None && rule.needs_host() {
            return Err(RouterError::HostWithoutTls);
        }
        if entry_points.is_empty() && !rule.needs_host() {
            return Err(RouterError::NoEntryPoints);
        }
        let (mut allow_lists, mut connections_max) = (Vec::new(), Vec::new());
        for middleware in middlewares {
            match middleware {
                Middleware::IpAllowList {
                    ranges, strategy, ..
                } if strategy == IpStrategy::default() => allow_lists.push(ranges),
                Middleware::InFlightConn(amount) => connections_max.push(amount),
                _ => return Err(RouterError::NotForTcp),
            }
        }
        Ok(Self {
            name: router.name.clone(),
            text,
            priority,
            entry_points,
            tls: mode,
            domains: tls.domains,
            resolver: tls.resolver,
            tls_options: tls.options,
            allow_lists,
            connections_max: connections_max.into_iter().min(),
            backend: router.backend(scope.file)?,
            origin: Origin {
                keys: index::keys(&rule),
                ..router.origin()
            },
            rule,
        })
    }

    /// Whether it takes connections to this port of an ingress.
    pub fn is_at(&self, entry: &Entry) -> bool {
        self.entry_points.is_empty() && entry.is_tcp_default || entry.is_in(&self.entry_points)
    }

    /// Whether its middlewares let a client connect.
    pub fn admits(&self, client: IpAddr) -> bool {
        let mut lists = self.allow_lists.iter();
        lists.all(|ranges| ranges.iter().any(|range| range.contains(client)))
    }
}

impl Routes {
    /// The route for a connection. `host`: the one in its TLS handshake, in small letters and possibly
    /// empty; `None` without TLS. A host with an HTTP route at the same entry point has no other.
    pub fn find_tcp(
        &self,
        entry: &Entry,
        host: Option<&str>,
        client: IpAddr,
    ) -> Option<&Arc<TcpRoute>> {
        let wanted = Request {
            host: host.unwrap_or_default().trim_end_matches('.'),
            port: entry.port,
            method: "",
            path: &NormalPath::default(),
            query: "",
            headers: &HeaderMap::new(),
            client,
        };
        let serves = self.serving(wanted.host);
        let positions = self.tcp_index.candidates(wanted.host, "");
        let mut matching: Vec<_> = positions.into_iter().map(|at| &self.tcp[at]).collect();
        matching.retain(|route| {
            route.origin.absent_since.is_none()
                && (host.is_some() || route.tls == TlsMode::None)
                && route.is_at(entry)
                && serves(&route.backend)
                && route.rule.matches(&wanted)
        });
        // Routes with TLS come before those without, whatever their priority.
        matching.sort_by_key(|route| route.tls == TlsMode::None);
        let first = *matching.first()?;
        // While the instances with new tags start, the old ones serve what their own tags name.
        let found = matching.into_iter().find(|route| {
            let (one, other) = (&route.backend, &first.backend);
            !route.origin.is_idle
                && (&one.namespace, &one.service) == (&other.namespace, &other.service)
        });
        let found = found.unwrap_or(first);
        let is_http = self
            .naming(wanted.host)
            .any(|route| route.is_at(entry, true));
        let refused = self.refused_for(Kind::Tcp, entry, &wanted);
        let is_refused = refused.iter().any(|refused| {
            (refused.priority >= found.priority || host.is_some() && found.tls == TlsMode::None)
                && refused.closes(&found.backend, &found.origin, &wanted)
        });
        // One router would take all sites of all namespaces off port 80.
        let displaces_http = entry.name == EntryPoint::HTTP
            && found.tls == TlsMode::None
            && self
                .list
                .iter()
                .any(|route| route.is_at(entry, false) || route.has_tls);
        (!is_http && !is_refused && !displaces_http).then_some(found)
    }

    /// Whether connections to a port may be routed by their TLS handshake.
    pub fn expects_tls(&self, entry: &Entry) -> bool {
        let mut routes = self.tcp.iter();
        let mut refused = self.refused.iter().filter(|one| one.kind == Kind::Tcp);
        entry.is_secure
            || self.list.iter().any(|route| route.is_at(entry, true))
            || refused.any(|one| one.rule.needs_host() && one.is_at(entry))
            || routes.any(|route| route.tls != TlsMode::None && route.is_at(entry))
    }

    /// The TCP routes that need a certificate.
    pub(super) fn terminating(&self) -> impl Iterator<Item = &Arc<TcpRoute>> {
        self.tcp
            .iter()
            .filter(|route| route.tls == TlsMode::Terminate)
    }
}
