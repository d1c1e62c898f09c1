//! Keeps the routes of each service, and makes them anew only for the services that have changed.
//!
//! Pure. Routes outlive their last instance: for a moment while instances change their tags, and for
//! longer while a service has none at all, so that its hosts are unavailable and not unknown.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use super::definitions::Definitions;
use super::entry::Entry;
use super::labels::{Kind, Labels};
use super::options::Options;
use super::service::{Context, Health, ServiceRoutes};
use super::variant::{Servers, Variant};
use super::{Routes, fabio};
use crate::instances::works;
use tumen_model::ingress_hosts::HostOwners;
use tumen_model::service::ServiceHealth;
use tumen_model::{JobKey, Namespace, ServiceRegistration};

/// How long tags count that no instance of a service has any more.
const REPLACED_FOR: Duration = Duration::from_secs(3);
/// How long they count if it has no instances at all, unless its job is stopped.
const MISSING_FOR: Duration = Duration::from_secs(3600);

/// The services that have tags for routes.
pub struct RouteTable {
    entries: Vec<Entry>,
    file: Definitions,
    owners: HostOwners,
    services: BTreeMap<(Namespace, String), Service>,
}

#[derive(Default)]
struct Service {
    /// All that are registered, also those without tags for routes; the newest first.
    instances: Vec<ServiceRegistration>,
    /// The newest first, and those that are absent last.
    variants: Vec<Variant>,
    health: Health,
    /// `None`: they are outdated.
    routes: Option<ServiceRoutes>,
}

impl RouteTable {
    /// For an ingress with these TCP entry points. `web` and `websecure` always count.
    pub fn new(mut entries: Vec<Entry>) -> Self {
        for standard in [false, true].map(Entry::standard) {
            if !entries.iter().any(|entry| entry.name == standard.name) {
                entries.push(standard);
            }
        }
        Self {
            entries,
            file: Definitions::default(),
            owners: HostOwners::default(),
            services: BTreeMap::new(),
        }
    }

    /// A host with an owner takes only the routes of that namespace.
    pub fn set_owners(&mut self, owners: HostOwners) {
        self.owners = owners;
    }

    /// Takes what `NAME@file` means.
    pub fn set_file(&mut self, file: Definitions) {
        self.file = file;
        for service in self.services.values_mut() {
            service.routes = None;
        }
    }

    /// Takes all instances of the cluster. Without `now`, no route outlives its instances.
    pub fn set_instances(&mut self, instances: &[ServiceRegistration], now: Option<Instant>) {
        let mut by_name: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for instance in instances {
            let name = (instance.namespace.clone(), instance.name.clone());
            by_name.entry(name).or_default().push(instance);
        }
        for (name, service) in &mut self.services {
            service.update(by_name.remove(name).unwrap_or_default(), now);
        }
        for (name, instances) in by_name {
            if instances.iter().any(|one| asks_for_routes(one)) {
                self.services
                    .entry(name)
                    .or_default()
                    .update(instances, now);
            }
        }
        self.forget(|_, _| false);
    }

    /// The jobs of the services that have lost all their instances.
    pub(crate) fn missing_jobs(&self) -> BTreeSet<JobKey> {
        let missing = self
            .services
            .values()
            .filter(|one| one.instances.is_empty());
        missing.flat_map(|one| &one.variants).map(job_of).collect()
    }

    /// Removes the routes without instances of a job that is not meant to run.
    pub(crate) fn forget_job(&mut self, job: &JobKey) {
        self.forget(|variant, _| job_of(variant) == *job);
    }

    /// When [`expire`](Self::expire) has something to do.
    pub(crate) fn next_expiry(&self) -> Option<Instant> {
        let ends = self.services.values().flat_map(|service| {
            let variants = service.variants.iter();
            variants.filter_map(|variant| Some(variant.absent_since? + service.patience()))
        });
        ends.min()
    }

    pub(crate) fn expire(&mut self, now: Instant) {
        self.forget(|_, end| end <= now);
    }

    /// Removes absent variants. `is_over` gets each with the end of its time.
    fn forget(&mut self, is_over: impl Fn(&Variant, Instant) -> bool) {
        self.services.retain(|_, service| {
            let (count, patience) = (service.variants.len(), service.patience());
            let stays =
                |one: &Variant| one.absent_since.is_none_or(|t| !is_over(one, t + patience));
            service.variants.retain(stays);
            if service.variants.len() < count {
                service.routes = None;
            }
            !service.variants.is_empty()
        });
    }

    /// The routes of all services.
    pub fn routes(&mut self) -> Routes {
        let mut new = self.outdated().into_iter();
        for service in self.services.values_mut() {
            if let Some(routes) = new.next().flatten() {
                service.routes = Some(routes);
            }
        }
        let all = self.services.values().filter_map(|one| one.routes.as_ref());
        Routes::of_services(all, &self.entries, &self.owners, &self.file)
    }

    /// For each service, its new routes if it needs any.
    fn outdated(&self) -> Vec<Option<ServiceRoutes>> {
        let middlewares = LazyCell::new(|| self.shared_middlewares());
        let services = LazyCell::new(|| self.shared_services());
        let anew = |((namespace, _), service): (&(Namespace, _), &Service)| {
            let key = |kind, name: &str| (namespace.clone(), kind, name.to_string());
            let context = Context {
                file: &self.file,
                entries: &self.entries,
                middleware: &|kind, name| {
                    middlewares
                        .get(&key(kind, name))
                        .cloned()
                        .unwrap_or_default()
                },
                service: &|kind, name| services.get(&key(kind, name)).cloned().unwrap_or_default(),
            };
            let is_current = service
                .routes
                .as_ref()
                .is_some_and(|of| of.is_current(context));
            (!is_current).then(|| ServiceRoutes::new(&service.variants, service.health, context))
        };
        self.services.iter().map(anew).collect()
    }

    /// The services in the tags of each namespace.
    fn shared_services(&self) -> BTreeMap<(Namespace, Kind, String), Vec<Servers>> {
        let mut shared: BTreeMap<_, Vec<_>> = BTreeMap::new();
        let variants = self.services.values().flat_map(|one| &one.variants);
        for variant in variants.filter(|one| one.labels.enable != Some(false)) {
            for kind in Kind::ALL {
                for (name, options) in variant.services(kind) {
                    let instances = variant.instances.clone();
                    let key = (instances[0].namespace.clone(), kind, name);
                    shared
                        .entry(key)
                        .or_default()
                        .push(Servers { instances, options });
                }
            }
        }
        shared
    }

    /// The different definitions of each middleware in the tags of a namespace. The newest instance of
    /// a service speaks for it, and an absent one only if no other does.
    fn shared_middlewares(&self) -> BTreeMap<(Namespace, Kind, String), Vec<Options>> {
        let [mut present, mut absent] = [BTreeMap::new(), BTreeMap::new()];
        for ((namespace, _), service) in &self.services {
            let mut seen = BTreeSet::new();
            for (variant, kind) in service
                .variants
                .iter()
                .flat_map(|one| Kind::ALL.map(|kind| (one, kind)))
            {
                let shared = if variant.absent_since.is_some() {
                    &mut absent
                } else {
                    &mut present
                };
                let defined = variant.labels.objects[kind].middlewares.iter();
                for (name, options) in defined.filter(|(name, _)| seen.insert((kind, *name))) {
                    let key = (namespace.clone(), kind, name.clone());
                    let all: &mut Vec<_> = shared.entry(key).or_default();
                    if !all.contains(options) {
                        all.push(options.clone());
                    }
                }
            }
        }
        absent.append(&mut present);
        absent
    }
}

impl Service {
    fn patience(&self) -> Duration {
        if self.instances.is_empty() {
            MISSING_FOR
        } else {
            REPLACED_FOR
        }
    }

    fn update(&mut self, mut instances: Vec<&ServiceRegistration>, now: Option<Instant>) {
        instances.sort_by_key(|one| std::cmp::Reverse((one.create_index, &one.id)));
        if self.instances.iter().eq(instances.iter().copied()) {
            return;
        }
        self.instances = instances.into_iter().cloned().collect();
        self.routes = None;
        let working = self.instances.iter().filter(|one| works(one)).count();
        let since = if self.health.working > 0 {
            now
        } else {
            self.health.idle_since
        };
        self.health = Health {
            working,
            idle_since: since.filter(|_| working == 0),
        };
        let mut before = std::mem::take(&mut self.variants);
        let mut positions = BTreeMap::new();
        for instance in &self.instances {
            let tags: Vec<_> = route_tags(instance).cloned().collect();
            if tags.is_empty() {
                continue;
            }
            let position = *positions.entry(tags).or_insert_with_key(|tags| {
                self.variants.push(Variant {
                    tags: tags.clone(),
                    labels: Labels::parse(tags),
                    instances: Vec::new(),
                    absent_since: None,
                });
                self.variants.len() - 1
            });
            self.variants[position].instances.push(instance.clone());
        }
        before.retain(|variant| now.is_some() && !positions.contains_key(&variant.tags));
        for mut variant in before {
            variant.absent_since = variant.absent_since.or(now);
            variant.instances.truncate(1);
            variant.instances[0].health = ServiceHealth::Critical;
            self.variants.push(variant);
        }
    }
}

/// Whether an instance has tags for Traefik or Fabio.
pub fn asks_for_routes(instance: &ServiceRegistration) -> bool {
    route_tags(instance).next().is_some()
}

fn route_tags(instance: &ServiceRegistration) -> impl Iterator<Item = &String> {
    let tags = instance.tags.iter();
    tags.filter(|tag| tag.starts_with("traefik.") || tag.starts_with(fabio::PREFIX))
}

fn job_of(variant: &Variant) -> JobKey {
    let instance = &variant.instances[0];
    JobKey {
        namespace: instance.namespace.clone(),
        id: instance.job_id.clone(),
    }
}
