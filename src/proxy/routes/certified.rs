//! Which hosts need certificates.
//!
//! Pure.

use std::collections::BTreeSet;

use super::Routes;

impl Routes {
    /// The hosts that need a certificate which everybody accepts: those with a route only for requests
    /// with TLS, after the wildcards of these routes. No authority signs for names that only this
    /// machine knows.
    pub fn certified_hosts(&self) -> BTreeSet<&str> {
        let secure = self
            .list
            .iter()
            .filter(|route| route.secure && !route.plain);
        let http = secure.map(|route| (&route.rule, &route.domains, &*route.backend));
        let tcp = self
            .terminating()
            .map(|route| (&route.rule, &route.domains, &route.backend));
        let hosts = http.chain(tcp).flat_map(|(rule, domains, backend)| {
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
