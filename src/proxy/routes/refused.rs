//! What is left of a router that is not understood: its requests must not take a more general route,
//! which may lack its password.
//!
//! Pure.

use super::entry::Entry;
use super::index::{self, Key};
use super::labels::Kind;
use super::options::Options;
use super::router::{take_entry_points, take_priority};
use super::rule::{Request, Rule};
use super::service::{Origin, Router};
use super::{Backend, Route, fabio, http};
use tumen_model::Namespace;
use tumen_model::text::address::join_host_port;
use tumen_model::traffic::EntryPoint;

/// The options of a router that keep no client out.
const HARMLESS: [&str; 6] = [
    "rule",
    "priority",
    "entrypoints",
    "tls",
    "tls.certresolver",
    "tls.passthrough",
];

/// The requests or connections of a router without a route.
#[derive(Debug)]
pub(super) struct Refused {
    pub(super) kind: Kind,
    namespace: Namespace,
    service: String,
    variants: Vec<usize>,
    /// Those of its instances, which other services may have, too.
    addresses: Vec<String>,
    /// The hosts at which it closes the routes of the whole namespace.
    hosts: Vec<String>,
    pub(super) rule: Rule,
    /// Whether `rule` is the router's, and not all that it may mean.
    pub(super) is_exact: bool,
    pub(super) keys: Vec<Key>,
    pub(super) priority: i64,
    fabio: Option<fabio::Place>,
    /// Empty: all.
    entry_points: Vec<String>,
}

impl Refused {
    /// `None`: nothing needs to be closed.
    ///
    /// An HTTP router with a guard closes its requests for its whole namespace, at the hosts that it
    /// names. If its rule is not understood, it closes all that it may mean, but only at its service.
    pub(super) fn new(router: &Router<'_>) -> Option<Self> {
        let (mut options, has_guard) = (router.options.clone(), has_guard(router));
        let (text, parse): (_, fn(&str) -> _) = match router.kind {
            Kind::Http => (http::take_rule(&mut options, router), Rule::parse),
            Kind::Tcp => (options.take("rule").unwrap_or_default(), Rule::parse_tcp),
            Kind::Udp => return None,
        };
        let priority = take_priority(&mut options, &text);
        let (mut rule, priority, is_exact) = match (parse(&text), priority) {
            (Ok(rule), Ok(priority)) if router.kind == Kind::Http => (rule, priority, true),
            (rule, _) if has_guard => {
                let rule = rule.unwrap_or_else(|_| Rule::widest(&text, parse));
                (rule, given_priority(router.options.clone()), false)
            }
            _ => return None,
        };
        if let Some(extras) = &router.fabio {
            rule = extras.narrowed(rule);
        }
        let mut entry_points = take_entry_points(&mut options);
        if entry_points.iter().any(|name| name == EntryPoint::HTTP) {
            entry_points.push(EntryPoint::HTTPS.to_string());
        }
        let hosts = rule.hosts().into_iter().filter(|_| has_guard && is_exact);
        let instances = router.instances();
        Some(Self {
            kind: router.kind,
            namespace: router.instance().namespace.clone(),
            service: router.instance().name.clone(),
            variants: router.origin().variants,
            addresses: instances
                .map(|one| join_host_port(&one.address, one.port))
                .collect(),
            hosts: hosts.map(str::to_string).collect(),
            keys: index::keys(&rule),
            rule,
            is_exact,
            priority,
            fabio: router.fabio.as_ref().map(|extras| extras.place),
            entry_points,
        })
    }

    pub(super) fn is_at(&self, entry: &Entry) -> bool {
        self.entry_points.is_empty() || entry.is_in(&self.entry_points)
    }

    /// Whether it would have got the requests that both are for.
    pub(super) fn precedes(&self, route: &Route) -> bool {
        match (self.fabio, route.fabio) {
            (Some(own), Some(other)) => own.rank >= other.rank,
            _ => self.priority >= route.priority,
        }
    }

    /// Whether one of its requests must not go to this backend. Instances of its service with other
    /// tags keep their routes, so that a canary with a mistake takes no site down.
    pub(super) fn closes(&self, backend: &Backend, origin: &Origin, request: &Request<'_>) -> bool {
        let mut targets = backend.targets.iter();
        if self.namespace != backend.namespace {
            false
        } else if self.service == backend.service {
            self.variants
                .iter()
                .any(|own| origin.variants.contains(own))
        } else {
            self.hosts.iter().any(|host| host == request.host)
                || targets.any(|one| self.addresses.contains(&one.address))
        }
    }
}

/// Without a number, it is the highest: the length of the rule that was meant is not known.
fn given_priority(mut options: Options) -> i64 {
    match options.take_number("priority") {
        Ok(Some(priority)) if priority != 0 => priority,
        _ => i64::MAX,
    }
}

/// Whether a router may be meant to keep some clients out.
fn has_guard(router: &Router<'_>) -> bool {
    let mut options = router.options.clone();
    for name in HARMLESS {
        options.take(name);
    }
    options.take_all("tls.domains[");
    !options.is_empty() || router.fabio.as_ref().is_some_and(fabio::Extras::has_guard)
}
