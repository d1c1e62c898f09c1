//! The catalog as users of Consul see it: which instances a name stands for.

mod agents;

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use self::agents::Agents;
pub(super) use self::agents::ServerWatch;
use crate::Ctx;
use crate::access::Rights;
use tumen_model::catalog::{AgentNames, CatalogQuery, Listing, Scope, folded};
use tumen_model::{Access, JobStatus, Namespace, ServiceRegistration};
use tumen_state::{Key, Snapshot, Table};

/// What a blocking read waits for.
pub(super) fn keys(ctx: &Ctx, query: &CatalogQuery) -> Vec<Key> {
    let nodes = Key::Table(Table::Nodes);
    match &query.name {
        None => vec![Key::Table(Table::Services), nodes],
        Some(name) if agents::names(ctx).contains(name) => {
            vec![Key::ServiceName(folded(name)), nodes]
        }
        Some(name) => vec![Key::ServiceName(folded(name))],
    }
}

pub(super) fn read(ctx: &Ctx, view: &Snapshot, query: &CatalogQuery, rights: &Rights) -> Listing {
    let permits = |access: Access| match rights {
        Rights::All | Rights::Node(_) => true,
        Rights::Limited(acl) => acl.permits(&access),
    };
    let may_read = |namespace: &Namespace| permits(Access::Services(namespace.clone()));
    let (names, default) = (agents::names(ctx), Namespace::default());
    let mut instances = match &query.name {
        Some(name) => view.services_called(name),
        None => view.services().cloned().collect(),
    };
    instances.retain(|one| may_read(&one.namespace));
    let mut has_agents = query.name.as_ref().is_none_or(|name| names.contains(name));
    match &query.scope {
        Scope::All => {
            instances.retain(|one| one.namespace == default || !names.contains(&one.name))
        }
        Scope::From(home) => keep_nearest(&mut instances, view, home, may_read(&default), &names),
        Scope::Only(named) => {
            let namespace = spelled(view, named);
            instances.retain(|one| one.namespace == namespace);
            has_agents &= namespace == default;
        }
    }
    let mut nodes = Vec::new();
    if has_agents {
        let agents = Agents::of(ctx, view);
        let is_asked_for = |one: &ServiceRegistration| {
            let name = query.name.as_ref();
            name.is_none_or(|name| name.eq_ignore_ascii_case(&one.name))
        };
        instances.extend(agents.instances(&names).filter(is_asked_for));
        if *query == CatalogQuery::all() && permits(Access::ReadNodes) {
            nodes = agents.nodes();
        }
    }
    Listing { instances, nodes }
}

/// Keeps for each name the instances of the first namespace that has it: `home`, `default`, or all
/// others together.
///
/// A namespace also has the names in its jobs that have not ended. Otherwise others could step in
/// whenever the last instance restarts.
fn keep_nearest(
    instances: &mut Vec<ServiceRegistration>,
    view: &Snapshot,
    home: &Namespace,
    sees_default: bool,
    agents: &AgentNames,
) {
    #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
    enum Distance {
        Home,
        Default,
        Other,
    }
    let default = Namespace::default();
    let distance = |one: &ServiceRegistration| match &one.namespace {
        own if own == home => Distance::Home,
        own if *own == default => Distance::Default,
        _ => Distance::Other,
    };
    let mut nearest = BTreeMap::new();
    for one in instances.iter() {
        let known = nearest.entry(folded(&one.name)).or_insert(Distance::Other);
        *known = distance(one).min(*known);
    }
    let at_home = LazyCell::new(|| declared(view, home));
    let in_default = LazyCell::new(|| declared(view, &default));
    for (name, nearest) in &mut nearest {
        if *nearest > Distance::Home && (agents.contains(name) || at_home.contains(name)) {
            *nearest = Distance::Home;
        } else if *nearest > Distance::Default && sees_default && in_default.contains(name) {
            *nearest = Distance::Default;
        }
    }
    instances.retain(|one| nearest.get(&folded(&one.name)) == Some(&distance(one)));
}

/// The folded names of the services in the jobs of a namespace that have not ended.
fn declared(view: &Snapshot, namespace: &Namespace) -> BTreeSet<String> {
    let jobs = view.jobs_of_namespace(namespace);
    jobs.filter(|job| !job.stop && job.status != JobStatus::Dead)
        .flat_map(|job| &job.spec.groups)
        .flat_map(|group| group.all_services())
        .map(|service| folded(&service.name))
        .collect()
}

/// The namespace that is spelled exactly like `named`, or else with other capitals.
pub(super) fn spelled(view: &Snapshot, named: &Namespace) -> Namespace {
    if view.namespace(named).is_some() {
        return named.clone();
    }
    // Small letters sort last.
    let mut all = view.namespaces().into_iter().rev().map(|one| one.name);
    let found = all.find(|name| name.as_str().eq_ignore_ascii_case(named.as_str()));
    found.unwrap_or_else(|| named.clone())
}
