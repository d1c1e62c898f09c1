//! The routes of one service. Each instance is in the routes that its own tags name.
//!
//! Pure.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::time::Instant;

use super::definitions::Definitions;
use super::entry::Entry;
use super::error::RouterError;
use super::index::Key;
use super::labels::{Kind, Labels};
use super::options::Options;
use super::refused::Refused;
use super::router::{Name, Scope};
use super::tcp::TcpRoute;
use super::udp::UdpRoute;
use super::{Backend, Problem, Route, fabio};
use tumen_model::ServiceRegistration;

/// The options of a service in which instances may differ that take turns at one route.
const OF_INSTANCE: [&str; 2] = ["server.port", "server.weight"];

/// The instances of a service that have the same tags for routes.
#[derive(Debug)]
pub(super) struct Variant {
    pub(super) tags: Vec<String>,
    pub(super) labels: Labels,
    /// Not empty; the newest first.
    pub(super) instances: Vec<ServiceRegistration>,
    /// Since when none has these tags any more. `instances` are then the last ones, as critical.
    pub(super) absent_since: Option<Instant>,
}

/// Where a route comes from, and how it is found.
#[derive(Clone, Debug, Default)]
pub(super) struct Origin {
    /// The positions of the variants that ask for it.
    pub(super) variants: Vec<usize>,
    /// Since when all of them are absent.
    pub(super) absent_since: Option<Instant>,
    /// Whether none of their instances works.
    pub(super) is_idle: bool,
    pub(super) keys: Vec<Key>,
}

/// A router with the instances that ask for it.
pub(super) struct Router<'a> {
    pub(super) kind: Kind,
    pub(super) name: String,
    pub(super) options: Options,
    /// Those of the first variant; the others have the same middlewares.
    pub(super) labels: &'a Labels,
    pub(super) fabio: Option<fabio::Extras>,
    members: Vec<Member<'a>>,
}

struct Member<'a> {
    position: usize,
    variant: &'a Variant,
    /// The options of its service; `None`: the router leads nowhere.
    service: Result<Option<Options>, RouterError>,
}

/// What a service adds to the routes.
#[derive(Debug, Default)]
pub(super) struct ServiceRoutes {
    pub(super) http: Vec<Arc<Route>>,
    pub(super) tcp: Vec<Arc<TcpRoute>>,
    pub(super) udp: Vec<Arc<UdpRoute>>,
    pub(super) refused: Vec<Arc<Refused>>,
    pub(super) problems: Vec<Problem>,
    /// The middlewares that it has looked for in the tags of other services, with what it found.
    pub(super) borrowed: BTreeMap<(Kind, String), Option<Options>>,
}

/// What routes depend on beside the tags of their service.
#[derive(Clone, Copy)]
pub(super) struct Context<'a> {
    pub(super) file: &'a Definitions,
    pub(super) entries: &'a [Entry],
    /// Finds a middleware in the tags of the namespace.
    pub(super) shared: &'a dyn Fn(Kind, &str) -> Option<Options>,
}

impl ServiceRoutes {
    /// `variants`: not empty; the newest first.
    pub(super) fn new(variants: &[Variant], context: Context<'_>) -> Self {
        let (mut routes, mut reasons) = (Self::default(), Vec::new());
        let borrowed = RefCell::new(BTreeMap::new());
        for router in routers(variants, &mut reasons) {
            let find = |name: &str| {
                let own = router.labels.objects[router.kind].middlewares.get(name);
                own.cloned().or_else(|| {
                    let found = (context.shared)(router.kind, name);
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
        routes.borrowed = borrowed.into_inner();
        routes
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
        Ok(match router.kind {
            Kind::Http => {
                &self
                    .http
                    .push_mut(Route::new(router, scope, entries)?.into())
                    .backend
                    .notes
            }
            Kind::Tcp => {
                &self
                    .tcp
                    .push_mut(TcpRoute::new(router, scope)?.into())
                    .backend
                    .notes
            }
            Kind::Udp => {
                &self
                    .udp
                    .push_mut(UdpRoute::new(router, scope.file)?.into())
                    .backend
                    .notes
            }
        })
    }
}

/// The routers of all variants, each once. What has no effect is added to `reasons`.
fn routers<'a>(variants: &'a [Variant], reasons: &mut Vec<String>) -> Vec<Router<'a>> {
    let mut all = BTreeMap::new();
    for (position, variant) in variants.iter().enumerate() {
        let (labels, mut notes) = (&variant.labels, variant.labels.notes.clone());
        let mut add = |kind, name: String, options: Options, service, fabio| {
            let member = Member {
                position,
                variant,
                service,
            };
            let middlewares = &labels.objects[kind].middlewares;
            let same = (kind, name.clone(), options.clone(), member.shared_options());
            let same = (
                same,
                middlewares,
                labels.are_incomplete,
                Option::clone(&fabio),
            );
            let router = all.entry(same).or_insert(Router {
                kind,
                name,
                options,
                labels,
                fabio,
                members: Vec::new(),
            });
            router.members.push(member);
        };
        for (kind, name, mut options) in variant.traefik_routers() {
            if !options.take_all("observability.").is_empty() {
                notes.push(format!("router {name}: observability has no effect"));
            }
            options.take("rulesyntax");
            let service = variant.service(kind, options.take("service").as_deref());
            add(kind, name, options, service, None);
        }
        for tag in variant
            .tags
            .iter()
            .filter(|tag| tag.starts_with(fabio::PREFIX))
        {
            match fabio::parse(tag) {
                Ok(tag) => add(
                    tag.kind,
                    tag.name,
                    tag.router,
                    Ok(Some(tag.service)),
                    Some(tag.extras),
                ),
                Err(error) => notes.push(format!("{tag}: {error}")),
            }
        }
        if variant.absent_since.is_none() {
            reasons.append(&mut notes);
        }
    }
    all.into_values().collect()
}

impl Variant {
    fn traefik_routers(&self) -> Vec<(Kind, String, Options)> {
        let of_kind = |kind| {
            let routers = self.labels.objects[kind].routers.clone().into_iter();
            routers.map(move |(name, options)| (kind, name, options))
        };
        match self.labels.enable {
            Some(false) => Vec::new(),
            Some(true) if !self.labels.have_routers() => {
                let name = self.instances[0].name.to_ascii_lowercase();
                vec![(Kind::Http, name, Options::default())]
            }
            _ => Kind::ALL.into_iter().flat_map(of_kind).collect(),
        }
    }

    /// The options of the service that a router names, or of the only one.
    fn service(&self, kind: Kind, named: Option<&str>) -> Result<Option<Options>, RouterError> {
        let services = &self.labels.objects[kind].services;
        let mut options = match named {
            Some("noop@internal") => return Ok(None),
            Some(named) => {
                let (Name::Near(name) | Name::Tags(name)) = Name::parse(named)? else {
                    return Err(RouterError::NoService(named.to_string()));
                };
                // Traefik makes a service under the registered name.
                let is_registered = dashed(name) == dashed(&self.instances[0].name);
                let found = services.get(&name.to_ascii_lowercase()).cloned();
                let found = found.or_else(|| is_registered.then(Options::default));
                found.ok_or_else(|| RouterError::NoService(name.to_string()))?
            }
            None if services.len() > 1 => return Err(RouterError::SeveralServices),
            None => services.values().next().cloned().unwrap_or_default(),
        };
        // Sidecar proxies pass no datagrams on.
        if let Some(connect) = (kind == Kind::Udp).then_some(false).or(self.labels.connect) {
            options.set("connect".to_string(), connect.to_string());
        }
        Ok(Some(options))
    }
}

/// A name as Traefik spells it: its letters and digits, with one dash for whatever is between them.
fn dashed(name: &str) -> String {
    let words = name.split(|c: char| !c.is_alphanumeric());
    let words: Vec<_> = words.filter(|word| !word.is_empty()).collect();
    words.join("-").to_lowercase()
}

impl Member<'_> {
    /// What must be the same for instances that take turns.
    fn shared_options(&self) -> Result<Option<Options>, String> {
        let mut options = self.service.clone().map_err(|error| error.to_string())?;
        if let Some(options) = &mut options {
            for name in OF_INSTANCE {
                options.take(&format!("loadbalancer.{name}"));
            }
            if let Some(url) = options.take("loadbalancer.server.url") {
                let scheme = url.split(':').next().unwrap_or_default();
                options.set("loadbalancer.server.scheme".to_string(), scheme.to_string());
            }
        }
        Ok(options)
    }

    fn backend(&self, file: &Definitions) -> Result<Backend, RouterError> {
        let instances: Vec<_> = self.variant.instances.iter().collect();
        let options = self.service.clone()?;
        let leads_nowhere = options.is_none();
        let mut backend = Backend::new(&instances, options.unwrap_or_default(), &file.transports)?;
        if leads_nowhere {
            backend.targets = Default::default();
        }
        Ok(backend)
    }
}

impl Router<'_> {
    /// What messages call it.
    fn title(&self) -> String {
        match &self.fabio {
            Some(_) => format!("{}{}", fabio::PREFIX, self.name),
            None => format!("{} {}", self.kind.router(), self.name),
        }
    }

    pub(super) fn instances(&self) -> impl Iterator<Item = &ServiceRegistration> {
        self.members.iter().flat_map(|one| &one.variant.instances)
    }

    /// The newest of its instances.
    pub(super) fn instance(&self) -> &ServiceRegistration {
        &self.members[0].variant.instances[0]
    }

    /// Without `keys`.
    pub(super) fn origin(&self) -> Origin {
        let since = self.members.iter().map(|one| one.variant.absent_since);
        let since: Option<Vec<_>> = since.collect();
        Origin {
            variants: self.members.iter().map(|one| one.position).collect(),
            absent_since: since.into_iter().flatten().max(),
            is_idle: !self.instances().any(crate::instances::works),
            keys: Vec::new(),
        }
    }

    pub(super) fn backend(&self, file: &Definitions) -> Result<Backend, RouterError> {
        let mut backend = self.members[0].backend(file)?;
        let mut targets = backend.targets.to_vec();
        for member in &self.members[1..] {
            targets.extend_from_slice(&member.backend(file)?.targets);
        }
        backend.targets = targets.into_iter().collect();
        Ok(backend)
    }
}
