//! Lets a task find its own instance in the first list of its group's services. That is registered
//! while the task is prepared, and a member of a cluster that is not among its peers may give up.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use tumen_drivers::task_env::TaskEnv;
use tumen_model::Allocation;
use tumen_model::catalog::{CatalogQuery, Scope};
use tumen_model::job::{LifecycleHook, Task};
use tumen_template::{Data, Dependency};

/// How long the first rendering waits: the instance may have been deregistered.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// The services in which an allocation is about to be listed.
pub(super) struct OwnServices {
    alloc: String,
    services: BTreeSet<Dependency>,
    until: Instant,
}

impl OwnServices {
    pub(super) fn new(alloc: &Allocation, task: &Task, env: &TaskEnv, now: Instant) -> Self {
        let hook = task.lifecycle.map(|lifecycle| lifecycle.hook);
        let group = alloc.task_group();
        let group = group.filter(|_| hook != Some(LifecycleHook::Poststop));
        let services = group.into_iter().flat_map(|group| &group.services);
        let services = services.filter(|service| service.task.is_none());
        let services = services.flat_map(|service| {
            let (name, namespace) = (env.interpolate(&service.name), &alloc.namespace);
            let in_catalog = |scope| Dependency::Catalog(CatalogQuery::named(&name, scope));
            [
                in_catalog(Scope::From(namespace.clone())),
                in_catalog(Scope::Only(namespace.clone())),
                Dependency::Service {
                    namespace: namespace.to_string(),
                    name,
                },
            ]
        });
        Self {
            alloc: alloc.id.to_string(),
            services: services.collect(),
            until: now + WAIT_MAX,
        }
    }

    /// Until when to wait, if one of these values is a list that still lacks the allocation.
    pub(super) fn awaited(
        &self,
        known: &BTreeMap<Dependency, Arc<Data>>,
        now: Instant,
    ) -> Option<Instant> {
        let lacks = |key| match known.get(key).map(|data| &**data) {
            Some(Data::Service(all)) => all.iter().all(|one| one.alloc_id != self.alloc),
            _ => false,
        };
        (now < self.until && self.services.iter().any(lacks)).then_some(self.until)
    }
}
