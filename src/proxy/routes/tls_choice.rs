//! Chooses the TLS options for a handshake, when only the host is known and not yet the request.
//!
//! Pure. The choice is no guard: a request whose route has other options is refused later.

use std::net::Ipv4Addr;
use std::sync::Arc;

use hyper::HeaderMap;

use super::path::NormalPath;
use super::rule::{Request, Rule};
use super::{Entry, Options, Problem, Route, Routes};

impl Routes {
    /// Those of the HTTP routers that name the host, or else of those with a pattern for it. If they
    /// differ, the default ones.
    pub(crate) fn tls_options_for(&self, entry: &Entry, host: &str) -> Option<Arc<Options>> {
        let host = host.trim_end_matches('.');
        let is_here = |route: &&Route| route.is_at(entry, true);
        let mut routes: Vec<_> = self.naming(host).filter(is_here).collect();
        if routes.is_empty() {
            let serves = self.serving(host);
            let possible = self.index.any_path(host).map(|at| &*self.list[at]);
            let fits = |route: &&Route| serves(&route.backend) && has_host(&route.rule, host);
            routes.extend(possible.filter(is_here).filter(fits));
        }
        if routes
            .iter()
            .any(|route| route.origin.absent_since.is_none())
        {
            routes.retain(|route| route.origin.absent_since.is_none());
        }
        let mut all = routes.into_iter().map(|route| route.tls_options.as_ref());
        let agreed = all.next().filter(|first| all.all(|other| other == *first));
        agreed.unwrap_or(self.default_tls_options.as_ref()).cloned()
    }

    /// A problem for each router whose options no handshake gets.
    pub(super) fn unusable_tls_options(&self) -> Vec<Problem> {
        let reason = |route: &Route| {
            if !route.rule.needs_host() {
                return Some("tls.options needs a host in the rule".to_string());
            }
            let entries = || self.entries.iter().filter(|entry| route.is_at(entry, true));
            let own = &route.tls_options;
            let mut hosts = route.rule.hosts().into_iter();
            let host =
                hosts.find(|host| entries().any(|at| self.tls_options_for(at, host) != *own))?;
            Some(format!("the routers for {host} differ in tls.options"))
        };
        let present = self
            .list
            .iter()
            .filter(|one| one.origin.absent_since.is_none());
        let special = present.filter(|route| route.tls_options != self.default_tls_options);
        let problem = |route: &Arc<Route>| {
            let reason = format!("router {}: {}", route.name, reason(route)?);
            Some(Problem::of(&route.backend, reason))
        };
        special.filter_map(problem).collect()
    }
}

/// Whether one of the matchers of a rule asks for this host.
fn has_host(rule: &Rule, host: &str) -> bool {
    match rule {
        Rule::Any(rules) | Rule::All(rules) => rules.iter().any(|rule| has_host(rule, host)),
        Rule::Host(_) | Rule::HostRegexp(_) => rule.matches(&Request {
            host,
            port: 0,
            method: "",
            path: &NormalPath::default(),
            query: "",
            headers: &HeaderMap::new(),
            client: Ipv4Addr::UNSPECIFIED.into(),
        }),
        _ => false,
    }
}
