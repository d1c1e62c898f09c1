//! Routes for HTTP requests.
//!
//! Pure.

use std::sync::Arc;

use super::entry::Entry;
use super::error::RouterError;
use super::middleware::Middleware;
use super::options::Options;
use super::router::{Scope, Tls, middlewares, take_entry_points, take_priority};
use super::rule::Rule;
use super::service::{Origin, Router};
use super::variant::dashed;
use super::{Backend, fabio, index};
use tumen_model::traffic::EntryPoint;

/// Where requests that fulfil a rule go.
#[derive(Clone, Debug)]
pub struct Route {
    pub name: String,
    pub rule: Rule,
    /// The rule as it is written.
    pub text: String,
    pub priority: i64,
    /// Whether some entry point has it for requests without TLS, and for those with it.
    pub plain: bool,
    pub secure: bool,
    /// Names in small letters. Empty: the default ones.
    pub entry_points: Vec<String>,
    /// Whether its router asks for TLS.
    pub has_tls: bool,
    /// The names in `tls.domains`, such as `*.example.com`.
    pub domains: Vec<String>,
    /// The name in `tls.certresolver`.
    pub resolver: Option<String>,
    pub(crate) tls_options: Option<Arc<Options>>,
    pub middlewares: Vec<Middleware>,
    pub backend: Arc<Backend>,
    pub(super) fabio: Option<fabio::Place>,
    pub(super) origin: Origin,
    /// The same route after the middlewares of an entry point, by the name of that.
    at_entries: Vec<(String, Route)>,
}

impl Route {
    pub(super) fn new(
        router: &Router<'_>,
        scope: &Scope<'_>,
        entries: &[Entry],
    ) -> Result<Self, RouterError> {
        let mut options = router.options.clone();
        let text = take_rule(&mut options, router);
        let mut rule = Rule::parse(&text).map_err(RouterError::Rule)?;
        let priority = take_priority(&mut options, &text)?;
        let mut middlewares = middlewares(&options.take_list("middlewares"), scope)?;
        let tls = Tls::take(&mut options, scope.file)?;
        let mut entry_points = take_entry_points(&mut options);
        options.finish()?;
        let names = |name: &str| entry_points.iter().any(|one| one == name);
        // Port 80 is of no use to it.
        if tls.is_enabled && names(EntryPoint::HTTP) && !names(EntryPoint::HTTPS) {
            entry_points.push(EntryPoint::HTTPS.to_string());
        }
        let mut backend = router.backend(scope.file)?;
        if let Some(extras) = &router.fabio {
            rule = extras.narrowed(rule);
            middlewares = extras.middlewares()?;
            extras.adjust(&mut backend);
        }
        let mut route = Self {
            name: router.name.clone(),
            text,
            priority,
            plain: false,
            secure: false,
            entry_points,
            has_tls: tls.is_enabled,
            domains: tls.domains,
            resolver: tls.resolver,
            tls_options: tls.options,
            middlewares,
            backend: Arc::new(backend),
            fabio: router.fabio.as_ref().map(|extras| extras.place),
            origin: Origin {
                keys: index::keys(&rule),
                ..router.origin()
            },
            rule,
            at_entries: Vec::new(),
        };
        let anywhere = |is_secure| entries.iter().any(|entry| route.is_at(entry, is_secure));
        (route.plain, route.secure) = (anywhere(false), anywhere(true));
        let own = entries
            .iter()
            .filter(|entry| route.is_at(entry, true) || route.is_at(entry, false));
        let own = own.filter(|entry| !entry.middlewares.is_empty());
        let copies = own.map(|entry| Ok((entry.name.clone(), route.behind(entry, scope)?)));
        route.at_entries = copies.collect::<Result<_, RouterError>>()?;
        Ok(route)
    }

    fn behind(&self, entry: &Entry, scope: &Scope<'_>) -> Result<Self, RouterError> {
        let first = middlewares(&entry.middlewares, &Scope::of_file(scope.file, scope.kind))?;
        let mut route = self.clone();
        route.middlewares.splice(..0, first);
        Ok(route)
    }

    /// The route with the middlewares of an entry point.
    pub(super) fn at(&self, entry: &Entry) -> &Self {
        let own = self.at_entries.iter().find(|(name, _)| *name == entry.name);
        own.map_or(self, |(_, route)| route)
    }

    /// Whether it takes requests with or without TLS at an entry point.
    pub fn is_at(&self, entry: &Entry, is_secure: bool) -> bool {
        let is_default = self.entry_points.is_empty() && entry.is_default;
        is_secure == (self.has_tls || entry.is_secure)
            && (is_default || entry.is_in(&self.entry_points))
    }

    /// When it lost its last instance that worked, if it has none.
    pub(crate) fn vacant_since(&self) -> Option<tokio::time::Instant> {
        self.origin.absent_since.or(self.origin.idle_since)
    }

    /// Whether other instances of its service may take its requests over at any moment.
    pub(crate) fn has_successors(&self) -> bool {
        self.origin.has_successors
    }
}

/// By default, the name of the service is its host, also as Traefik spells it.
pub(super) fn take_rule(options: &mut Options, router: &Router<'_>) -> String {
    let name = &router.instance().name;
    options.take("rule").unwrap_or_else(|| match dashed(name) {
        same if same.eq_ignore_ascii_case(name) => format!("Host(`{name}`)"),
        other => format!("Host(`{name}`, `{other}`)"),
    })
}
