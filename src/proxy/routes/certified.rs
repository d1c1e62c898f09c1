//! Which hosts need certificates.
//!
//! Pure.

use std::collections::BTreeSet;

use super::rule::Rule;
use super::{Backend, Routes};

impl Routes {
    /// The names that need a certificate which everybody accepts, wildcards first: the hosts and the
    /// `tls.domains` of routes only for requests with TLS. No authority signs for names that only this
    /// machine knows.
    pub fn certified_hosts(&self) -> BTreeSet<&str> {
        self.hosts_to_certify(false)
    }

    /// The same. `needs_resolver`: only of routers with a `certresolver`.
    pub(crate) fn hosts_to_certify(&self, needs_resolver: bool) -> BTreeSet<&str> {
        let secure = self
            .list
            .iter()
            .filter(|route| route.secure && !route.plain);
        let http = secure.map(|one| (&one.resolver, &one.rule, &one.domains, &*one.backend));
        let tcp = self.terminating();
        let tcp = tcp.map(|one| (&one.resolver, &one.rule, &one.domains, &one.backend));
        let asking = http
            .chain(tcp)
            .filter(|(resolver, ..)| resolver.is_some() || !needs_resolver);
        let hosts = asking.flat_map(|(_, rule, domains, backend)| {
            self.permitted(
                backend,
                domains.iter().map(String::as_str).chain(rule.hosts()),
            )
        });
        let is_public = |host: &&str| {
            let is_ip = host.parse::<std::net::IpAddr>().is_ok();
            host.contains('.') && !host.ends_with(".localhost") && !is_ip
        };
        hosts.filter(is_public).collect()
    }

    /// Whether a host is among [`Self::secure_hosts`], without a look at all HTTP routes.
    pub(crate) fn is_secure_host(&self, host: &str) -> bool {
        let names = |rule: &Rule, backend: &Backend| {
            rule.hosts().contains(&host) && self.permitted(backend, [host]).count() > 0
        };
        self.naming(host).any(|one| one.secure)
            || self.terminating().any(|one| names(&one.rule, &one.backend))
    }

    /// The hosts that routes with TLS name.
    pub fn secure_hosts(&self) -> BTreeSet<&str> {
        let secure = self.list.iter().filter(|route| route.secure);
        let http = secure.map(|route| (&route.rule, &*route.backend));
        let tcp = self
            .terminating()
            .map(|route| (&route.rule, &route.backend));
        let hosts = http.chain(tcp);
        hosts
            .flat_map(|(rule, backend)| self.permitted(backend, rule.hosts()))
            .collect()
    }
}
