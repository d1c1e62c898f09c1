//! Chooses the route of an HTTP request.
//!
//! Pure.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use hyper::header::COOKIE;

use super::entry::Entry;
use super::fabio::SHARES;
use super::labels::Kind;
use super::middleware::Middleware;
use super::refused::Refused;
use super::rule::Request;
use super::{Route, Routes};
use tumen_model::traffic::EntryPoint;

/// Its multiples spread evenly over any stretch of turns.
const GOLDEN_RATIO: f64 = 0.618_033_988_749_895;

/// What to do with a request.
#[derive(Debug)]
pub enum Found<'a> {
    Route(&'a Route),
    /// There is a route, but only for requests with TLS, at [`Routes::secure_twin`].
    OnlySecure,
    /// The service has a route for the request that is not understood.
    Refused,
    /// A service may take its path for one that another route guards.
    Ambiguous,
    Nothing,
}

impl Routes {
    /// The route for a request at the entry point `web` or `websecure`.
    pub fn find(&self, request: &Request<'_>, is_secure: bool) -> Found<'_> {
        self.find_at(&Entry::standard(is_secure), request, is_secure)
    }

    /// The route for a request.
    pub fn find_at(&self, entry: &Entry, request: &Request<'_>, is_secure: bool) -> Found<'_> {
        let equals = match self.best(entry, request, is_secure) {
            Ok(equals) => equals,
            Err(other) => return other,
        };
        let route = self.take_turns(&equals, request);
        let is_guarded = |path| match self.best(entry, &Request { path, ..*request }, is_secure) {
            Ok(others) => others.iter().any(|other| {
                !equals.iter().any(|own| std::ptr::eq(*own, *other))
                    && (other.middlewares.iter().any(Middleware::is_guard)
                        || other.tls_options != route.tls_options)
            }),
            Err(other) => matches!(other, Found::Refused),
        };
        // The service may read the path as one that another route guards: `/admin` in `/%2Fadmin` and
        // `/;/admin`, or `/api/admin` in `/apiadmin` without the prefix `/api`.
        let loose = request.path.loose();
        let mut middlewares = route.middlewares.iter();
        let prefix = middlewares.find_map(|one| one.stripped(request.path));
        let split =
            prefix.and_then(|prefix| loose.as_ref().unwrap_or(request.path).split_after(prefix));
        if loose.iter().chain(&split).any(is_guarded) {
            Found::Ambiguous
        } else {
            Found::Route(route.at(entry))
        }
    }

    /// Where the requests of an entry point go with TLS: from `web` to `websecure`, and else nowhere.
    pub fn secure_twin<'a>(&'a self, entry: &'a Entry) -> &'a Entry {
        let secure = self
            .entries
            .iter()
            .find(|one| one.name == EntryPoint::HTTPS);
        secure
            .filter(|_| entry.name == EntryPoint::HTTP)
            .unwrap_or(entry)
    }

    /// The routes that have an equal claim to a request, at least one.
    fn best(
        &self,
        entry: &Entry,
        request: &Request<'_>,
        is_secure: bool,
    ) -> Result<Vec<&Route>, Found<'_>> {
        let serves = self.serving(request.host);
        let positions = self.index.candidates(request.host, request.path.as_str());
        let mut matching: Vec<&Route> = positions.into_iter().map(|at| &*self.list[at]).collect();
        matching.retain(|route| serves(&route.backend) && route.rule.matches(request));
        let twin = (!is_secure).then(|| self.secure_twin(entry));
        let secure_instead = |twin| matching.iter().any(|route| route.is_at(twin, true));
        let is_here = |route: &&Route| route.is_at(entry, is_secure);
        if !matching.iter().any(is_here) && twin.is_some_and(secure_instead) {
            return Err(Found::OnlySecure);
        }
        matching.retain(is_here);
        let refused = self.refused_for(Kind::Http, entry, request);
        let Some(first) = first_of(&matching) else {
            let is_meant = |one: &&Arc<Refused>| one.is_exact || one.rule.needs_host();
            return Err(if refused.iter().any(is_meant) {
                Found::Refused
            } else {
                Found::Nothing
            });
        };
        matching.retain(|route| {
            let closes = |one: &&Arc<Refused>| {
                one.precedes(route) && one.closes(&route.backend, &route.origin, request)
            };
            (std::ptr::eq(*route, first) || is_equal(route, first)) && !refused.iter().any(closes)
        });
        if matching.is_empty() {
            return Err(Found::Refused);
        }
        Ok(matching)
    }

    /// The routers without a route that a request or connection is for.
    pub(super) fn refused_for(
        &self,
        kind: Kind,
        entry: &Entry,
        request: &Request<'_>,
    ) -> Vec<&Arc<Refused>> {
        let positions = self
            .refused_index
            .candidates(request.host, request.path.as_str());
        let all = positions.into_iter().map(|at| &self.refused[at]);
        all.filter(|one| one.kind == kind && one.is_at(entry) && one.rule.matches(request))
            .collect()
    }

    /// Each route gets requests by the number of its instances. A client with a sticky cookie stays.
    fn take_turns<'r>(&self, equals: &[&'r Route], request: &Request<'_>) -> &'r Route {
        if let [only] = equals {
            return only;
        }
        let cookies = request.headers.get_all(COOKIE);
        let is_sticky = |route: &&&Route| {
            let mut cookies = cookies.iter().filter_map(|value| value.to_str().ok());
            cookies.any(|text| {
                route
                    .backend
                    .targets
                    .iter()
                    .any(|one| text.contains(&one.id))
            })
        };
        if let Some(route) = equals.iter().find(is_sticky) {
            return route;
        }
        let weights = weights(equals);
        let turn = f64::from(self.turn.fetch_add(1, Ordering::Relaxed));
        let mut point = (turn * GOLDEN_RATIO).fract() * weights.iter().sum::<f64>();
        let reached = equals.iter().zip(weights).find(|(_, weight)| {
            point -= weight;
            point < 0.0
        });
        reached.map_or(equals[0], |(route, _)| route)
    }
}

/// The route that gets a request, among those that match it in the order of their priorities.
fn first_of<'r>(matching: &[&'r Route]) -> Option<&'r Route> {
    let all = || matching.iter().copied();
    let present = || all().filter(|route| route.origin.absent_since.is_none());
    let Some(mut first) = present().next() else {
        return all().max_by_key(|route| route.origin.absent_since);
    };
    if first.fabio.is_some() {
        let rank = |route: &&Route| route.fabio.map(|place| place.rank);
        first = present().rev().max_by_key(rank)?;
    }
    // While the instances with new tags start, the old ones serve what their own tags name.
    let stands_in = |route: &&Route| {
        !route.origin.is_idle && (is_of_same_service(route, first) || is_equal(route, first))
    };
    let other = first.origin.is_idle.then(|| present().find(stands_in));
    other.flatten().or(Some(first))
}

fn is_of_same_service(one: &Route, other: &Route) -> bool {
    let (one, other) = (&one.backend, &other.backend);
    one.namespace == other.namespace && one.service == other.service
}

/// Whether both are the same router, as different instances describe it, and `one` has any of them.
fn is_equal(one: &Route, other: &Route) -> bool {
    !one.origin.is_idle
        && (one.priority, &one.name) == (other.priority, &other.name)
        && one.backend.namespace == other.backend.namespace
        && (one.text == other.text || one.backend.service == other.backend.service)
}

/// The instances with a share of their own get it, and the others divide the rest.
fn weights(routes: &[&Route]) -> Vec<f64> {
    let count = |route: &Route| route.backend.targets.len() as f64;
    let fixed = |route: &Route| {
        let share = route.fabio?.share?;
        Some(count(route) * f64::from(share) / f64::from(SHARES))
    };
    let taken: f64 = routes.iter().filter_map(|route| fixed(route)).sum();
    let others = routes.iter().filter(|route| fixed(route).is_none());
    let each = (1.0 - taken).max(0.0) / others.map(|route| count(route)).sum::<f64>().max(1.0);
    let weight = |route: &&Route| fixed(route).unwrap_or(count(route) * each);
    routes.iter().map(weight).collect()
}
