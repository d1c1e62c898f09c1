//! What is left of a router that is not understood: its requests must not take a more general route,
//! which may lack its password.
//!
//! Pure.

use super::options::Options;
use super::rule::{Request, Rule};
use super::tcp::entry_point;
use super::{Backend, Requests, Service};
use tumen_model::Namespace;
use tumen_model::text::address::join_host_port;

/// The requests or connections of a router without a route.
#[derive(Debug)]
pub(super) struct Refused {
    namespace: Namespace,
    service: String,
    /// Those of its instances, which other services may have, too.
    addresses: Vec<String>,
    /// The hosts at which it closes the routes of the whole namespace.
    hosts: Vec<String>,
    rule: Rule,
    pub(super) priority: i64,
    /// As in [`TcpRoute`](super::tcp::TcpRoute).
    pub(super) entry_points: Vec<String>,
}

impl Refused {
    pub(super) fn needs_host(&self) -> bool {
        self.rule.needs_host()
    }

    /// Whether the request is one of them, and must not go to this backend.
    pub(super) fn closes(&self, backend: &Backend, request: &Request<'_>) -> bool {
        let reaches = || {
            let mut targets = backend.targets.iter();
            self.service == backend.service
                || self.hosts.iter().any(|host| host == request.host)
                || targets.any(|one| self.addresses.contains(&one.address))
        };
        self.namespace == backend.namespace && self.rule.matches(request) && reaches()
    }
}

/// Whether a router may be meant to keep some clients out.
pub(super) fn has_guard(options: &Options) -> bool {
    let mut options = options.clone();
    let harmless = [
        "rule",
        "rulesyntax",
        "priority",
        "service",
        "entrypoints",
        "tls",
    ];
    for name in harmless
        .into_iter()
        .chain(["tls.certresolver", "tls.passthrough"])
    {
        options.take(name);
    }
    options.take_all("tls.domains[");
    options.finish().is_err()
}

impl Service<'_> {
    /// For a router whose requests are known. With a guard, it closes them for its whole namespace, at
    /// the hosts that it names.
    pub(super) fn refuse(&self, requests: Requests, has_guard: bool) -> Refused {
        let instances = self.instances.iter();
        let addresses = instances.map(|one| join_host_port(&one.address, one.port));
        let hosts = requests.rule.hosts().into_iter().filter(|_| has_guard);
        Refused {
            namespace: self.namespace().clone(),
            service: self.name().to_string(),
            addresses: addresses.collect(),
            hosts: hosts.map(str::to_string).collect(),
            rule: requests.rule,
            priority: requests.priority,
            entry_points: Vec::new(),
        }
    }

    /// For a router with a guard whose rule or priority may not be understood: all that they may mean,
    /// but only at this service.
    pub(super) fn refuse_widely(
        &self,
        mut options: Options,
        parse: fn(&str) -> Result<Rule, String>,
    ) -> Refused {
        let text = options.take("rule").unwrap_or_default();
        let priority = match options.take_number("priority") {
            Ok(Some(priority)) if priority != 0 => priority,
            // The length of the rule that was meant is not known.
            _ => i64::MAX,
        };
        let requests = Requests {
            rule: parse(&text).unwrap_or_else(|_| Rule::widest(&text, parse)),
            text,
            priority,
        };
        let names = options.take_list("entrypoints");
        Refused {
            entry_points: names.iter().map(|name| entry_point(name)).collect(),
            ..self.refuse(requests, false)
        }
    }
}
