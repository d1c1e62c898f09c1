//! The routes of one service. Each instance is in the routes that its own tags name.
//!
//! Pure.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::time::Instant;

use super::backend::take_proxy_protocol;
use super::definitions::Definitions;
use super::entry::Entry;
use super::error::RouterError;
use super::index::Key;
use super::labels::{Kind, Labels};
use super::options::Options;
use super::refused::Refused;
use super::router::Scope;
use super::tcp::TcpRoute;
use super::udp::UdpRoute;
use super::variant::{Destination, Servers, Variant};
use super::{Backend, Problem, Route, fabio};
use crate::instances::works;
use tumen_model::ServiceRegistration;

/// The options of a service in which instances may differ that take turns at one route.
const OF_INSTANCE: [&str; 2] = ["server.port", "server.weight"];

/// Where a route comes from, and how it is found.
#[derive(Clone, Debug, Default)]
pub(super) struct Origin {
    /// The positions of the variants that ask for it.
    pub(super) variants: Vec<usize>,
    /// Since when all of them are absent.
    pub(super) absent_since: Option<Instant>,
    /// Whether none of their instances works.
    pub(super) is_idle: bool,
    /// Since when no instance of its service works.
    pub(super) idle_since: Option<Instant>,
    /// Whether instances of its service work that it does not lead to, such as canaries.
    pub(super) has_successors: bool,
    pub(super) keys: Vec<Key>,
}

/// How a whole service is doing.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Health {
    /// How many instances work, with any tags.
    pub(super) working: usize,
    /// When the last one stopped working, if none does.
    pub(super) idle_since: Option<Instant>,
}

/// A router with the instances that ask for it.
pub(super) struct Router<'a> {
    pub(super) kind: Kind,
    pub(super) name: String,
    pub(super) options: Options,
    /// Those of the first variant; the others have the same middlewares.
    pub(super) labels: &'a Labels,
    pub(super) fabio: Option<fabio::Extras>,
    /// Those that have it, with their positions.
    variants: Vec<(usize, &'a Variant)>,
    health: Health,
    /// Where it leads.
    servers: Result<Vec<Servers>, RouterError>,
}

/// What a service adds to the routes.
#[derive(Debug, Default)]
pub(super) struct ServiceRoutes {
    pub(super) http: Vec<Arc<Route>>,
    pub(super) tcp: Vec<Arc<TcpRoute>>,
    pub(super) udp: Vec<Arc<UdpRoute>>,
    pub(super) refused: Vec<Arc<Refused>>,
    pub(super) problems: Vec<Problem>,
    /// What it has looked for in the tags of other services, with what it found.
    middlewares: BTreeMap<(Kind, String), Vec<Options>>,
    services: BTreeMap<(Kind, String), Vec<Servers>>,
}

/// What routes depend on beside the tags of their service.
#[derive(Clone, Copy)]
pub(super) struct Context<'a> {
    pub(super) file: &'a Definitions,
    pub(super) entries: &'a [Entry],
    /// They find a name in the tags of the namespace.
    pub(super) middleware: &'a dyn Fn(Kind, &str) -> Vec<Options>,
    pub(super) service: &'a dyn Fn(Kind, &str) -> Vec<Servers>,
}

impl ServiceRoutes {
    /// `variants`: not empty; the newest first.
    pub(super) fn new(variants: &[Variant], health: Health, context: Context<'_>) -> Self {
        let (mut routes, mut reasons) = (Self::default(), Vec::new());
        let borrowed = RefCell::new(BTreeMap::new());
        let mut others = |kind, name: &str| {
            let found = routes.services.entry((kind, name.to_string()));
            found
                .or_insert_with(|| (context.service)(kind, name))
                .clone()
        };
        for router in routers(variants, health, &mut others, &mut reasons) {
            let find = |name: &str| {
                let own = router.labels.objects[router.kind].middlewares.get(name);
                own.map(|own| vec![own.clone()]).unwrap_or_else(|| {
                    let found = (context.middleware)(router.kind, name);
                    let key = (router.kind, name.to_string());
                    borrowed.borrow_mut().insert(key, found.clone());
                    found
                })
            };
            let scope = Scope {
                tags: Some(&find),
                ..Scope::of_file(context.file, router.kind)
            };
            let added = routes.add(&router, &scope, context.entries);
            match added {
                _ if router.origin().absent_since.is_some() => {}
                Ok(notes) => reasons.extend(
                    notes
                        .iter()
                        .map(|note| format!("{}: {note}", router.title())),
                ),
                Err(error) => {
                    routes.refused.extend(Refused::new(&router).map(Arc::new));
                    reasons.push(format!("{}: {error}", router.title()));
                }
            }
        }
        let first = &variants[0].instances[0];
        for reason in reasons {
            let problem = Problem {
                namespace: first.namespace.clone(),
                service: first.name.clone(),
                reason,
            };
            if !routes.problems.contains(&problem) {
                routes.problems.push(problem);
            }
        }
        routes.middlewares = borrowed.into_inner();
        routes
    }

    /// Whether what it took from the tags of other services is still the same.
    pub(super) fn is_current(&self, context: Context<'_>) -> bool {
        let (mut middlewares, mut services) = (self.middlewares.iter(), self.services.iter());
        middlewares.all(|((kind, name), found)| *found == (context.middleware)(*kind, name))
            && services.all(|((kind, name), found)| *found == (context.service)(*kind, name))
    }

    /// Returns the options of its service that have no effect.
    fn add(
        &mut self,
        router: &Router<'_>,
        scope: &Scope<'_>,
        entries: &[Entry],
    ) -> Result<&[String], RouterError> {
        if router.labels.are_incomplete && router.fabio.is_none() {
            return Err(RouterError::Incomplete);
        }
        let backend: &Backend = match router.kind {
            Kind::Http => {
                let route = Route::new(router, scope, entries)?;
                &append(&mut self.http, route.into()).backend
            }
            Kind::Tcp => {
                let route = TcpRoute::new(router, scope)?;
                &append(&mut self.tcp, route.into()).backend
            }
            Kind::Udp => {
                let route = UdpRoute::new(router, scope.file)?;
                &append(&mut self.udp, route.into()).backend
            }
        };
        Ok(&backend.notes)
    }
}

/// Adds a route to a list, and returns it.
fn append<T>(routes: &mut Vec<T>, route: T) -> &T {
    routes.push(route);
    &routes[routes.len() - 1]
}

/// The routers of all variants, each once. What has no effect is added to `reasons`.
fn routers<'a>(
    variants: &'a [Variant],
    health: Health,
    others: &mut dyn FnMut(Kind, &str) -> Vec<Servers>,
    reasons: &mut Vec<String>,
) -> Vec<Router<'a>> {
    let mut all = BTreeMap::new();
    for (position, variant) in variants.iter().enumerate() {
        let (labels, mut notes) = (&variant.labels, variant.labels.notes.clone());
        for tag in tagged(variant, &mut notes) {
            let kind = tag.kind;
            let shared = tag
                .destination
                .as_ref()
                .map(shared_part)
                .map_err(ToString::to_string);
            let middlewares = (&labels.objects[kind].middlewares, labels.are_incomplete);
            let same = (
                kind,
                tag.name.clone(),
                tag.options.clone(),
                tag.fabio.clone(),
            );
            let router = all.entry((same, shared, middlewares)).or_insert(Router {
                kind,
                name: tag.name,
                options: tag.options,
                labels,
                fabio: tag.fabio,
                variants: Vec::new(),
                health,
                servers: Ok(Vec::new()),
            });
            router.variants.push((position, variant));
            match (tag.destination, &mut router.servers) {
                (Ok(Destination::Own(options)), Ok(servers)) => {
                    let instances = variant.instances.clone();
                    servers.push(Servers { instances, options });
                }
                (Ok(Destination::Other(name)), servers) if variant.absent_since.is_none() => {
                    let found = Some(others(kind, &name)).filter(|found| !found.is_empty());
                    *servers = found.ok_or(RouterError::NoService(name));
                }
                (Err(error), servers) => *servers = Err(error),
                (Ok(_), _) => {}
            }
        }
        if variant.absent_since.is_none() {
            reasons.append(&mut notes);
        }
    }
    all.into_values().collect()
}

/// A router as the tags of one variant have it.
pub(super) struct Tagged {
    pub(super) kind: Kind,
    pub(super) name: String,
    pub(super) options: Options,
    pub(super) destination: Result<Destination, RouterError>,
    pub(super) fabio: Option<fabio::Extras>,
}

fn tagged(variant: &Variant, notes: &mut Vec<String>) -> Vec<Tagged> {
    let mut all = Vec::new();
    let http = &variant.labels.objects[Kind::Http].routers;
    let has_rule = |router: &Options| router.clone().take("rule").is_some();
    let some_have_rules = http.values().any(has_rule);
    for (kind, name, mut options) in variant.routers() {
        // Its name may be misspelled, and its middlewares meant for another one.
        if kind == Kind::Http && some_have_rules && !has_rule(&options) {
            notes.push(format!(
                "router {name}: it has no rule, so its host is the name of the service"
            ));
        }
        if !options.take_all("observability.").is_empty() {
            notes.push(format!("router {name}: observability has no effect"));
        }
        options.take("rulesyntax");
        let destination = variant.destination(kind, options.take("service").as_deref());
        all.push(Tagged {
            kind,
            name,
            options,
            destination,
            fabio: None,
        });
    }
    for tag in &variant.tags {
        match tag.strip_prefix(fabio::PREFIX).map(fabio::parse) {
            Some(Ok(router)) => all.push(router),
            Some(Err(error)) => notes.push(format!("{tag}: {error}")),
            None => {}
        }
    }
    all
}

/// What must be the same for instances that take turns.
fn shared_part(destination: &Destination) -> Destination {
    let mut destination = destination.clone();
    if let Destination::Own(options) = &mut destination {
        for name in OF_INSTANCE {
            options.take(&format!("loadbalancer.{name}"));
        }
        if let Some(url) = options.take("loadbalancer.server.url") {
            let scheme = url.split(':').next().unwrap_or_default();
            options.set("loadbalancer.server.scheme".to_string(), scheme.to_string());
        }
    }
    destination
}

impl Router<'_> {
    /// What messages call it.
    fn title(&self) -> String {
        match &self.fabio {
            Some(_) => format!("{}{}", fabio::PREFIX, self.name),
            None => format!("{} {}", self.kind.router(), self.name),
        }
    }

    /// Those that it leads to, or else those that have it.
    pub(super) fn instances(&self) -> impl Iterator<Item = &ServiceRegistration> {
        let servers = self.servers.as_deref().unwrap_or_default();
        let own = self.variants.iter().filter(|_| servers.is_empty());
        let own = own.flat_map(|(_, variant)| &variant.instances);
        servers.iter().flat_map(|one| &one.instances).chain(own)
    }

    /// The newest instance that has it.
    pub(super) fn instance(&self) -> &ServiceRegistration {
        &self.variants[0].1.instances[0]
    }

    /// Without `keys`.
    pub(super) fn origin(&self) -> Origin {
        let since = self.variants.iter().map(|(_, one)| one.absent_since);
        let since: Option<Vec<_>> = since.collect();
        let working = self.instances().filter(|one| works(one)).count();
        Origin {
            variants: self.variants.iter().map(|(at, _)| *at).collect(),
            absent_since: since.into_iter().flatten().max(),
            is_idle: working == 0,
            idle_since: self.health.idle_since.filter(|_| working == 0),
            has_successors: working < self.health.working,
            keys: Vec::new(),
        }
    }

    /// It has the name of the service with the router, wherever that leads.
    pub(super) fn backend(&self, file: &Definitions) -> Result<Backend, RouterError> {
        let (mut first, mut targets) = (None, Vec::new());
        for Servers { instances, options } in self.servers.as_ref().map_err(Clone::clone)? {
            let instances: Vec<_> = instances.iter().collect();
            let mut options = options.clone();
            let header = (self.kind == Kind::Tcp).then(|| take_proxy_protocol(&mut options));
            let backend = Backend {
                proxy_protocol: header.transpose()?.flatten(),
                ..Backend::new(&instances, options, &file.transports)?
            };
            targets.extend_from_slice(&backend.targets);
            first.get_or_insert(backend);
        }
        let (own, targets) = (self.instance(), targets.into_iter().collect());
        let plain = Backend::plain(own.namespace.clone(), own.name.clone(), targets);
        Ok(match first {
            Some(first) => Backend {
                service: plain.service,
                targets: plain.targets,
                ..first
            },
            None => plain,
        })
    }
}
