//! The HTTP and TCP routes that services ask for with their tags, in the languages of Traefik and Fabio.
//!
//! Pure. A service whose tags are not understood has no route, and the reason is listed: without one
//! of its middlewares, a route might admit requests that it should refuse.

mod backend;
pub mod certificate;
mod certified;
pub mod cookie;
mod fabio;
mod labels;
pub mod middleware;
mod options;
mod password;
pub mod path;
mod refused;
pub mod rule;
pub mod tcp;
#[cfg(test)]
mod tests;
pub mod transport;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tumen_model::ingress_hosts::{self, HostOwners};
use tumen_model::{Namespace, ServiceRegistration};

use backend::Transports;
pub use backend::{Backend, Protocol, Target};
use labels::{Labels, Objects};
use middleware::Middleware;
pub use options::OptionError;
use options::Options;
use refused::{Refused, has_guard};
use rule::{Request, Rule};
use tcp::TcpRoute;

/// How many middlewares a router may have, with those in chains, which may contain each other.
const MIDDLEWARES_MAX: usize = 100;
/// Traefik's names of the entry points with and without TLS, by convention.
const SECURE: [&str; 4] = ["websecure", "https", "web-secure", "web_secure"];
const PLAIN: [&str; 3] = ["web", "http", "insecure"];

/// All routes, those with the highest priority first.
#[derive(Debug, Default)]
pub struct Routes {
    pub list: Vec<Route>,
    pub tcp: Vec<Arc<TcpRoute>>,
    pub problems: Vec<Problem>,
    refused: Vec<Refused>,
    refused_tcp: Vec<Refused>,
    owners: HostOwners,
}

/// Where requests that fulfil a rule go.
#[derive(Clone, Debug)]
pub struct Route {
    pub name: String,
    pub rule: Rule,
    /// The rule as it is written.
    pub text: String,
    pub priority: i64,
    /// Whether it is for requests without TLS, and for those with it.
    pub plain: bool,
    pub secure: bool,
    /// The names in `tls.domains`, such as `*.example.com`.
    pub domains: Vec<String>,
    pub middlewares: Vec<Middleware>,
    pub backend: Arc<Backend>,
}

/// Why a tag has no effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    pub namespace: Namespace,
    pub service: String,
    pub reason: String,
}

/// What to do with a request.
#[derive(Debug)]
pub enum Found<'a> {
    Route(&'a Route),
    /// There is a route, but only for requests with TLS.
    OnlySecure,
    /// The service has a route for the request that is not understood.
    Refused,
    /// A service may take its path for one that another route guards.
    Ambiguous,
    Nothing,
}

impl Routes {
    /// The routes that these services ask for, where no namespace has hosts of its own.
    pub fn new(services: &[ServiceRegistration]) -> Self {
        Self::with_owners(services, HostOwners::default())
    }

    /// The routes that these services ask for. A host with an owner takes only those of that namespace.
    pub fn with_owners(services: &[ServiceRegistration], owners: HostOwners) -> Self {
        let mut instances: BTreeMap<(&Namespace, &str), Vec<&ServiceRegistration>> =
            BTreeMap::new();
        for service in services {
            let name = (&service.namespace, service.name.as_str());
            instances.entry(name).or_default().push(service);
        }
        let services: Vec<Service<'_>> = instances.into_values().map(Service::new).collect();
        let mut middlewares: BTreeMap<(&Namespace, &str), &Options> = BTreeMap::new();
        for service in &services {
            for (name, options) in &service.labels.http.middlewares {
                middlewares.insert((service.namespace(), name), options);
            }
        }
        let mut routes = Self {
            owners,
            ..Self::default()
        };
        for service in &services {
            let find = |name: &str| {
                let own = service.labels.http.middlewares.get(name);
                own.or_else(|| middlewares.get(&(service.namespace(), name)).copied())
            };
            service.add_to(&mut routes, &find);
        }
        let key = |route: &Route| (std::cmp::Reverse(route.priority), route.name.clone());
        routes.list.sort_by_cached_key(key);
        routes
            .tcp
            .sort_by_key(|route| std::cmp::Reverse(route.priority));
        let foreign = routes.foreign_hosts();
        routes.problems.extend(foreign);
        routes
    }

    /// The route for a request.
    pub fn find(&self, request: &Request<'_>, is_secure: bool) -> Found<'_> {
        match self.first(request, is_secure) {
            Found::Route(route) if self.evades_guard(route, request, is_secure) => Found::Ambiguous,
            found => found,
        }
    }

    fn first(&self, request: &Request<'_>, is_secure: bool) -> Found<'_> {
        let mut only_secure = false;
        let possible = self.http_for(request.host);
        for route in possible.filter(|route| route.rule.matches(request)) {
            let is_for = if is_secure { route.secure } else { route.plain };
            if is_for {
                let mut higher = self.refused.iter().filter(|r| r.priority >= route.priority);
                return if higher.any(|refused| refused.closes(&route.backend, request)) {
                    Found::Refused
                } else {
                    Found::Route(route)
                };
            }
            only_secure |= route.secure;
        }
        if only_secure {
            Found::OnlySecure
        } else {
            Found::Nothing
        }
    }

    /// Whether the service of a route may read the path as one that another route guards: `/admin` in
    /// `/%2Fadmin` and `/;/admin`, or `/api/admin` in `/apiadmin` without the prefix `/api`.
    fn evades_guard(&self, route: &Route, request: &Request<'_>, is_secure: bool) -> bool {
        let loose = request.path.loose();
        let mut middlewares = route.middlewares.iter();
        let prefix = middlewares.find_map(|one| one.stripped(request.path));
        let split =
            prefix.and_then(|prefix| loose.as_ref().unwrap_or(request.path).split_after(prefix));
        let mut readings = loose.iter().chain(&split);
        readings.any(
            |path| match self.first(&Request { path, ..*request }, is_secure) {
                Found::Route(other) => {
                    !std::ptr::eq(other, route)
                        && other.middlewares.iter().any(Middleware::is_guard)
                }
                Found::Refused | Found::Ambiguous => true,
                Found::OnlySecure | Found::Nothing => false,
            },
        )
    }

    /// Tells which backends may get what is sent to a host.
    fn serving(&self, host: &str) -> impl Fn(&Backend) -> bool + use<'_> {
        let owner = self.owners.owner(host);
        move |backend| owner.is_none_or(|owner| *owner == backend.namespace)
    }

    /// The HTTP routes that may get requests for a host.
    fn http_for(&self, host: &str) -> impl Iterator<Item = &Route> + use<'_> {
        let serves = self.serving(host);
        self.list.iter().filter(move |route| serves(&route.backend))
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
            problems.extend(foreign.into_iter().map(|host| Problem {
                namespace: backend.namespace.clone(),
                service: backend.service.clone(),
                reason: format!("{kind} {name}: {}", ingress_hosts::foreign(host)),
            }));
        }
        problems
    }
}

/// Which requests a route is for.
#[derive(Clone, Debug)]
struct Requests {
    rule: Rule,
    text: String,
    priority: i64,
}

impl Requests {
    /// The longest rule has the highest priority.
    fn parse(text: String) -> Result<Self, String> {
        Ok(Self {
            rule: Rule::parse(&text)?,
            priority: i64::try_from(text.len()).unwrap_or(i64::MAX),
            text,
        })
    }
}

/// A service with its tags.
struct Service<'a> {
    /// Not empty; the newest first, whose tags count.
    instances: Vec<&'a ServiceRegistration>,
    labels: Labels,
}

impl<'a> Service<'a> {
    fn new(mut instances: Vec<&'a ServiceRegistration>) -> Self {
        instances.sort_by_key(|instance| std::cmp::Reverse((instance.create_index, &instance.id)));
        let labels = Labels::parse(&instances[0].tags);
        Self { instances, labels }
    }

    fn namespace(&self) -> &'a Namespace {
        &self.instances[0].namespace
    }

    fn name(&self) -> &'a str {
        &self.instances[0].name
    }

    fn add_to<'m>(&self, routes: &mut Routes, find: &dyn Fn(&str) -> Option<&'m Options>) {
        let mut reasons = Vec::new();
        let unknown = self.labels.unknown.iter();
        reasons.extend(unknown.map(|tag| format!("{tag}: the tag is not supported")));
        if self.labels.enable != Some(false) {
            let mut routers = self.labels.http.routers.clone();
            if routers.is_empty()
                && self.labels.tcp.routers.is_empty()
                && self.labels.enable == Some(true)
            {
                routers.insert(self.name().to_ascii_lowercase(), Options::default());
            }
            for (name, options) in routers {
                if let Err(reason) = self.add_route(&name, options, find, routes) {
                    reasons.push(format!("router {name}: {reason}"));
                }
            }
            for (name, options) in &self.labels.tcp.routers {
                let route = self
                    .complete()
                    .and_then(|()| self.tcp_route(name, options.clone()));
                match route {
                    Ok(route) => routes.tcp.push(Arc::new(route)),
                    Err(reason) => {
                        if has_guard(options) {
                            let refused = self.refuse_widely(options.clone(), Rule::parse_tcp);
                            routes.refused_tcp.push(refused);
                        }
                        reasons.push(format!("TCP router {name}: {reason}"));
                    }
                }
            }
        }
        for tag in &self.instances[0].tags {
            if let Some(source) = tag.strip_prefix("urlprefix-")
                && let Err(reason) = self.add_fabio_route(source, routes)
            {
                reasons.push(format!("{tag}: {reason}"));
            }
        }
        routes
            .problems
            .extend(reasons.into_iter().map(|reason| Problem {
                namespace: self.namespace().clone(),
                service: self.name().to_string(),
                reason,
            }));
    }

    /// Adds the route of a router, or else keeps its requests from other routes.
    fn add_route<'m>(
        &self,
        name: &str,
        written: Options,
        find: &dyn Fn(&str) -> Option<&'m Options>,
        routes: &mut Routes,
    ) -> Result<(), String> {
        let (mut options, has_guard) = (written.clone(), has_guard(&written));
        let requests = self.requests(&mut options).inspect_err(|_| {
            if has_guard {
                routes
                    .refused
                    .push(self.refuse_widely(written, Rule::parse));
            }
        })?;
        let route = self
            .complete()
            .and_then(|()| self.route(name, requests.clone(), options, find));
        let route = route.inspect_err(|_| routes.refused.push(self.refuse(requests, has_guard)))?;
        routes.list.push(route);
        Ok(())
    }

    /// An error if a tag that is not understood may belong to any of the routers.
    fn complete(&self) -> Result<(), String> {
        if self.labels.are_incomplete() {
            return Err("it may need a tag that is not supported".to_string());
        }
        Ok(())
    }

    /// The requests that a router is for.
    fn requests(&self, options: &mut Options) -> Result<Requests, String> {
        let text = options.take("rule");
        let text = text.unwrap_or_else(|| format!("Host(`{}`)", self.name()));
        let mut requests = Requests::parse(text)?;
        let priority = options.take_number("priority")?;
        if let Some(priority) = priority.filter(|priority| *priority != 0) {
            requests.priority = priority;
        }
        Ok(requests)
    }

    fn route<'m>(
        &self,
        name: &str,
        requests: Requests,
        mut options: Options,
        find: &dyn Fn(&str) -> Option<&'m Options>,
    ) -> Result<Route, String> {
        let (mut middlewares, mut left) = (Vec::new(), MIDDLEWARES_MAX);
        let names = options.take_list("middlewares");
        add_middlewares(&names, find, &mut left, &mut middlewares)?;
        let domains = take_tls(&mut options)?;
        let tls = domains.is_some();
        let points = options.take_list("entrypoints");
        let names = |known: &[&str]| {
            let mut points = points.iter();
            points.any(|point| known.contains(&point.to_ascii_lowercase().as_str()))
        };
        let (secure, plain) = (names(&SECURE), names(&PLAIN));
        if !points.is_empty() && !secure && !plain {
            let known = "there are web (http) and websecure (https)";
            return Err(format!("entrypoints={}: {known}", points.join(",")));
        }
        let service = options.take("service");
        options.take("rulesyntax");
        options.finish()?;
        Ok(Route {
            name: name.to_string(),
            priority: requests.priority,
            plain: !tls && (plain || points.is_empty()),
            secure: tls || secure || points.is_empty(),
            domains: domains.unwrap_or_default(),
            rule: requests.rule,
            text: requests.text,
            middlewares,
            backend: Arc::new(self.backend(&self.labels.http, service.as_deref())?),
        })
    }

    /// The instances as the tags describe them; `named`: the service in the tags that a router uses.
    fn backend(&self, objects: &Objects, named: Option<&str>) -> Result<Backend, String> {
        let services = &objects.services;
        let options = match named.map(own_name) {
            Some(Ok(name)) => {
                let found = services.get(&name.to_ascii_lowercase());
                found.ok_or_else(|| format!("its service {name} is not in the same tags"))?
            }
            Some(Err(reason)) => return Err(reason),
            None => match services.values().next() {
                Some(only) if services.len() == 1 => only,
                Some(_) => return Err("it must name one of the services in the tags".to_string()),
                None => &Options::default(),
            },
        };
        self.backend_with(options.clone())
    }

    fn backend_with(&self, options: Options) -> Result<Backend, String> {
        Backend::new(&self.instances, options, &Transports::new()).map_err(|e| e.to_string())
    }
}

/// Removes the options of a router for TLS. Returns the names in `tls.domains`; `None`: it has no TLS.
fn take_tls(options: &mut Options) -> Result<Option<Vec<String>>, String> {
    let enabled = options.take_bool("tls")?;
    let all = options.take_all("tls.");
    // `tls.options` is how clients are asked for certificates.
    let is_known = |name: &str, value: &str| {
        name == "certresolver"
            || name.starts_with("domains[")
            || (name, value) == ("options", "default")
    };
    if let Some((name, _)) = all.iter().find(|(name, value)| !is_known(name, value)) {
        return Err(format!("the option tls.{name} is not supported"));
    }
    let domains = all.iter().filter(|(name, _)| name.starts_with("domains["));
    let domains = domains.flat_map(|(_, names)| names.split(','));
    let domains = domains.map(|name| name.trim().to_ascii_lowercase());
    Ok(enabled
        .unwrap_or(!all.is_empty())
        .then(|| domains.collect()))
}

/// A name in the tags of services, without the provider that Traefik appends.
fn own_name(name: &str) -> Result<&str, String> {
    match name.split_once('@') {
        None => Ok(name),
        Some((name, "consulcatalog" | "nomad")) => Ok(name),
        Some(_) => Err(format!("{name} is not in the tags of a service")),
    }
}

fn add_middlewares<'m>(
    names: &[String],
    find: &dyn Fn(&str) -> Option<&'m Options>,
    left: &mut usize,
    all: &mut Vec<Middleware>,
) -> Result<(), String> {
    for name in names {
        *left = left.checked_sub(1).ok_or("it has too many middlewares")?;
        let own = own_name(name).map_err(|reason| format!("middleware {reason}"))?;
        let options = find(&own.to_ascii_lowercase());
        let options = options.ok_or_else(|| format!("there is no middleware {own}"))?;
        let parsed = Middleware::parse(options);
        match parsed.map_err(|reason| format!("middleware {own}: {reason}"))? {
            Middleware::Chain(names) => add_middlewares(&names, find, left, all)?,
            one => all.push(one),
        }
    }
    Ok(())
}
