//! The HTTP, TCP and UDP routes that services ask for with their tags, in the languages of Traefik and
//! Fabio.
//!
//! Pure. A router whose tags are not understood has no route, and the reason is listed: without one
//! of its middlewares, a route might admit requests that it should refuse.

mod backend;
pub mod certificate;
mod certified;
pub mod cookie;
mod definitions;
mod entry;
mod error;
mod fabio;
mod find;
mod http;
mod index;
mod labels;
mod mesh;
pub mod middleware;
pub(crate) mod options;
mod password;
pub mod path;
mod refused;
mod router;
pub mod rule;
mod service;
mod table;
pub mod tcp;
#[cfg(test)]
mod tests;
mod tls_choice;
pub(crate) mod tls_options;
mod traefik1;
pub mod transport;
pub mod udp;
mod variant;

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;

use tumen_model::ingress_hosts::{self, HostOwners};
use tumen_model::traffic::EntryPoint;
use tumen_model::{Namespace, Node, ServiceRegistration};

pub use backend::{Backend, Protocol, Target};
pub use definitions::{DefinitionError, Definitions};
pub use entry::Entry;
pub use find::Found;
pub use http::Route;
use index::Index;
use labels::Kind;
pub use options::OptionError;
pub(crate) use options::Options;
use refused::Refused;
use service::ServiceRoutes;
pub use table::{RouteTable, asks_for_routes};
use tcp::TcpRoute;
use udp::UdpRoute;

/// All routes, those with the highest priority first.
#[derive(Debug, Default)]
pub struct Routes {
    pub list: Vec<Arc<Route>>,
    pub tcp: Vec<Arc<TcpRoute>>,
    pub udp: Vec<Arc<UdpRoute>>,
    pub problems: Vec<Problem>,
    /// The operator's TLS options `default`, which are also for hosts without a route.
    pub(crate) default_tls_options: Option<Arc<Options>>,
    refused: Vec<Arc<Refused>>,
    /// Positions in `list`, `tcp` and `refused`.
    index: Index,
    tcp_index: Index,
    refused_index: Index,
    entries: Vec<Entry>,
    owners: HostOwners,
    /// Counts the requests that several routes have an equal claim to.
    turn: AtomicU32,
}

/// Why a tag has no effect.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Problem {
    pub namespace: Namespace,
    pub service: String,
    pub reason: String,
}

impl Problem {
    fn of(backend: &Backend, reason: String) -> Self {
        Self {
            namespace: backend.namespace.clone(),
            service: backend.service.clone(),
            reason,
        }
    }
}

impl Routes {
    /// The routes that these services ask for, where no namespace has hosts of its own.
    pub fn new(services: &[ServiceRegistration]) -> Self {
        Self::with_owners(services, HostOwners::default())
    }

    /// The routes that these services ask for. A host with an owner takes only those of that namespace.
    pub fn with_owners(services: &[ServiceRegistration], owners: HostOwners) -> Self {
        Self::of_nodes(services, owners, &[])
    }

    /// The routes that the ingresses of these nodes have between them, to be listed: the objects of
    /// their files are only known by name.
    pub fn of_nodes(
        services: &[ServiceRegistration],
        owners: HostOwners,
        nodes: &[Arc<Node>],
    ) -> Self {
        let ports = || nodes.iter().flat_map(|node| EntryPoint::of_node(node));
        let entries = |is_udp| {
            let ports = ports().filter(move |port| port.is_udp == is_udp);
            // Nodes do not say which of them are the default.
            let entry = |port| Entry {
                is_default: true,
                ..Entry::from(&port)
            };
            ports.map(entry).collect::<Vec<_>>()
        };
        let names = nodes
            .iter()
            .filter_map(|node| node.attributes.get(Definitions::ATTRIBUTE));
        let mut table = RouteTable::new(entries(false));
        table.set_file(Definitions::named(names.map(String::as_str)));
        table.set_owners(owners);
        table.set_instances(services, None);
        let mut routes = table.routes();
        if !nodes.is_empty() {
            let unserved = routes.without_entry_point(&entries(false), &entries(true));
            routes.problems.extend(unserved);
        }
        routes
    }

    fn of_services<'a>(
        services: impl Iterator<Item = &'a ServiceRoutes>,
        entries: &[Entry],
        owners: &HostOwners,
        file: &Definitions,
    ) -> Self {
        let mut all = Self {
            entries: entries.to_vec(),
            owners: owners.clone(),
            default_tls_options: file.tls_options.get("default").cloned(),
            ..Self::default()
        };
        for service in services {
            all.list.extend_from_slice(&service.http);
            all.tcp.extend_from_slice(&service.tcp);
            all.udp.extend_from_slice(&service.udp);
            all.refused.extend_from_slice(&service.refused);
            all.problems.extend_from_slice(&service.problems);
        }
        all.list
            .sort_by(|a, b| (b.priority, &a.name).cmp(&(a.priority, &b.name)));
        all.tcp.sort_by_key(|route| Reverse(route.priority));
        all.index = Index::new(all.list.iter().map(|one| &one.origin.keys[..]));
        all.tcp_index = Index::new(all.tcp.iter().map(|one| &one.origin.keys[..]));
        all.refused_index = Index::new(all.refused.iter().map(|one| &one.keys[..]));
        let foreign = all.foreign_hosts();
        all.problems.extend(foreign);
        all.problems.extend(all.unusable_tls_options());
        all
    }

    /// A problem for each router that names other entry points than these of TCP and of UDP, or is at
    /// none of them.
    pub fn without_entry_point(&self, tcp: &[Entry], udp: &[Entry]) -> BTreeSet<Problem> {
        let mut problems = BTreeSet::new();
        let mut check =
            |kind: Kind, name, named: &[String], backend, is_at: &dyn Fn(&Entry) -> bool| {
                let (entries, protocol) = if kind == Kind::Udp {
                    (udp, "UDP")
                } else {
                    (tcp, "TCP")
                };
                let is_served = entries.iter().any(is_at);
                // Many ingresses have only one of the standard two.
                let is_spared = |one: &String| {
                    is_served && [EntryPoint::HTTP, EntryPoint::HTTPS].contains(&one.as_str())
                };
                let exists = |one: &String| {
                    entries
                        .iter()
                        .any(|entry| entry.is_in(std::slice::from_ref(one)))
                };
                let unknown = named.iter().filter(|one| !is_spared(one) && !exists(one));
                let what = match unknown.cloned().collect::<Vec<_>>().join(" or ") {
                    none if none.is_empty() && is_served => return,
                    none if none.is_empty() => "for it".to_string(),
                    names => names,
                };
                let reason = format!(
                    "{} {name}: the ingress has no {protocol} entry point {what}",
                    kind.router()
                );
                problems.insert(Problem::of(backend, reason));
            };
        for route in &self.list {
            let is_at = |entry: &Entry| route.is_at(entry, false) || route.is_at(entry, true);
            check(
                Kind::Http,
                &route.name,
                &route.entry_points,
                &*route.backend,
                &is_at,
            );
        }
        for route in &self.tcp {
            check(
                Kind::Tcp,
                &route.name,
                &route.entry_points,
                &route.backend,
                &|at| route.is_at(at),
            );
        }
        for route in &self.udp {
            check(
                Kind::Udp,
                &route.name,
                &route.entry_points,
                &route.backend,
                &|at| route.is_at(at),
            );
        }
        problems
    }

    /// Tells which backends may get what is sent to a host.
    fn serving(&self, host: &str) -> impl Fn(&Backend) -> bool + use<'_> {
        let owner = self.owners.owner(host);
        move |backend| owner.is_none_or(|owner| *owner == backend.namespace)
    }

    /// The HTTP routes whose rule names a host, and that may get its requests.
    pub(crate) fn naming<'a>(&'a self, host: &'a str) -> impl Iterator<Item = &'a Route> {
        let serves = self.serving(host);
        let routes = self.index.naming(host).map(|at| &*self.list[at]);
        routes.filter(move |route| serves(&route.backend) && route.rule.hosts().contains(&host))
    }

    /// The hosts among these that belong to no other namespace than the backend's.
    fn permitted<'a>(
        &'a self,
        backend: &'a Backend,
        hosts: impl IntoIterator<Item = &'a str>,
    ) -> impl Iterator<Item = &'a str> {
        let is_free = |host: &&str| self.owners.other_owner(&backend.namespace, host).is_none();
        hosts.into_iter().filter(is_free)
    }

    /// A problem for each host of another namespace that a route names.
    fn foreign_hosts(&self) -> Vec<Problem> {
        let http = self.list.iter();
        let http = http.map(|r| ("router", &r.name, &r.rule, &r.domains, &*r.backend));
        let tcp = self.tcp.iter();
        let tcp = tcp.map(|r| ("TCP router", &r.name, &r.rule, &r.domains, &r.backend));
        let mut problems = Vec::new();
        for (kind, name, rule, domains, backend) in http.chain(tcp) {
            let named = domains.iter().map(String::as_str).chain(rule.hosts());
            let is_foreign =
                |host: &&str| self.owners.other_owner(&backend.namespace, host).is_some();
            let foreign: BTreeSet<&str> = named.filter(is_foreign).collect();
            problems.extend(foreign.into_iter().map(|host| {
                Problem::of(
                    backend,
                    format!("{kind} {name}: {}", ingress_hosts::foreign(host)),
                )
            }));
        }
        problems
    }
}
