//! The hosts that the ingress routes to the services of one namespace only.

use std::collections::BTreeMap;

use crate::ids::Namespace;
use crate::job::JobSpec;
use crate::namespace::NamespaceSpec;

/// The longest name in DNS, and its longest label (RFC 1035).
const NAME_MAX: usize = 253;
const LABEL_MAX: usize = 63;

/// Which namespace has which hosts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostOwners(BTreeMap<String, Namespace>);

impl HostOwners {
    pub fn new<'a>(namespaces: impl IntoIterator<Item = &'a NamespaceSpec>) -> Self {
        let hosts = namespaces.into_iter().flat_map(|namespace| {
            let hosts = namespace.ingress_hosts.iter();
            hosts.map(|host| (canonical(host), namespace.name.clone()))
        });
        Self(hosts.collect())
    }

    /// The namespace that has a host, which is [`canonical`].
    pub fn owner(&self, host: &str) -> Option<&Namespace> {
        if self.0.is_empty() {
            return None;
        }
        // A longer domain is in no pattern.
        let dots = host.rmatch_indices('.').map(|(at, _)| &host[at..]);
        let mut domains = dots.take_while(|domain| domain.len() <= NAME_MAX);
        let wildcard = || domains.find_map(|domain| self.0.get(&format!("*{domain}")));
        self.0.get(host).or_else(wildcard)
    }

    /// A namespace other than `own` that has this host, or one of the hosts of this pattern.
    pub fn other_owner(&self, own: &Namespace, pattern: &str) -> Option<&Namespace> {
        let pattern = canonical(pattern);
        let below = pattern.strip_prefix('*').into_iter().flat_map(|domain| {
            let below = self
                .0
                .iter()
                .filter(move |(host, _)| host.ends_with(domain));
            below.map(|(_, owner)| owner)
        });
        let mut owners = self.owner(&pattern).into_iter().chain(below);
        owners.find(|owner| *owner != own)
    }

    /// A warning for each host of another namespace in the routes of a job.
    pub fn warnings(&self, job: &JobSpec) -> Vec<String> {
        let mut found = Vec::new();
        for service in job.groups.iter().flat_map(|group| group.all_services()) {
            let tags = service.tags.iter().chain(&service.canary_tags);
            for host in tags.flat_map(|tag| named_in(tag)) {
                let text = format!("service {:?}: {}", service.name, foreign(host));
                if self.other_owner(&job.namespace, host).is_some() && !found.contains(&text) {
                    found.push(text);
                }
            }
        }
        found
    }
}

/// What a user is told about a route for the host of another namespace.
pub fn foreign(host: &str) -> String {
    format!("the host {host} is in the ingress_hosts of another namespace, which gets its requests")
}

/// The one spelling of a host: in small letters, without a final dot.
pub fn canonical(host: &str) -> String {
    host.trim_end_matches('.').to_ascii_lowercase()
}

/// Whether a namespace can have this: a name, which may begin with `*.`.
pub(crate) fn is_pattern(pattern: &str) -> bool {
    let name = pattern.strip_prefix("*.").unwrap_or(pattern);
    let fits = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    let is_label = |label: &str| (1..=LABEL_MAX).contains(&label.len()) && label.chars().all(fits);
    name.len() <= NAME_MAX && name.split('.').all(is_label)
}

/// The hosts that a tag for Traefik or Fabio spells out. Good for warnings only: it parses no rule.
fn named_in(tag: &str) -> Vec<&str> {
    if let Some(source) = tag.strip_prefix("urlprefix-") {
        return source.split(['/', ' ']).take(1).collect();
    }
    let Some((key, value)) = tag.strip_prefix("traefik.").and_then(|t| t.split_once('=')) else {
        return Vec::new();
    };
    if !key.trim().to_ascii_lowercase().ends_with(".rule") {
        return Vec::new();
    }
    let calls = value.split(')').filter_map(|call| call.rsplit_once('('));
    let is_host = |before: &str| {
        let mut matchers = ["Host", "HostHeader", "HostSNI"].iter();
        matchers.any(|name| {
            let rest = before.trim_end().strip_suffix(name);
            rest.is_some_and(|rest| !rest.trim_end().ends_with('!'))
        })
    };
    let args = calls.filter(|(before, _)| is_host(before));
    let hosts = args.flat_map(|(_, args)| args.split(['`', '"']).skip(1).step_by(2));
    hosts.filter(|host| *host != "*").collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_has_all_hosts_below_its_domain() {
        let owners = HostOwners::new([&NamespaceSpec {
            name: "shop".into(),
            ingress_hosts: vec!["Shop.example".into(), "*.shop.test".into()],
            ..NamespaceSpec::default()
        }]);
        for (host, is_taken) in [
            ("shop.example", true),
            ("SHOP.example.", true),
            ("www.shop.example", false),
            ("*.shop.example", false),
            ("*.example", true),
            ("shop.test", false),
            ("myshop.test", false),
            ("a.b.shop.test", true),
            ("*.b.shop.test", true),
            ("*.shop.test", true),
            ("*.test", true),
            ("", false),
        ] {
            let other = owners.other_owner(&"blog".into(), host);
            assert_eq!(other.is_some(), is_taken, "{host}");
            assert_eq!(owners.other_owner(&"shop".into(), host), None);
        }
    }

    #[test]
    fn a_pattern_is_a_name() {
        for good in ["a", "a-b.example", "*.example", "192.0.2.1"] {
            assert!(is_pattern(good), "{good}");
        }
        for bad in [
            "",
            "*",
            "*.",
            "a.*.b",
            "*a.b",
            "a:80",
            "a/b",
            "a..b",
            "a.",
            "ä.example",
        ] {
            assert!(!is_pattern(bad), "{bad}");
        }
    }

    #[test]
    fn tags_name_hosts() {
        let rule = "traefik.http.routers.a.rule=(Host(`a`, \"b\") || Path(`/c`)) && !Host(`d`)";
        assert_eq!(named_in(rule), ["a", "b"]);
        assert_eq!(named_in("traefik.tcp.routers.a.rule=HostSNI(`a`)"), ["a"]);
        assert_eq!(named_in("urlprefix-*.a/x strip=/x"), ["*.a"]);
        assert_eq!(named_in("other=Host(`a`)"), [""; 0]);
    }
}
