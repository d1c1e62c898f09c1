//! Counts for `ratelimit`, `inflightreq` and `inflightconn`.
//!
//! **Owns** the counts. They are kept by name, so they outlive a change of the routes.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use http_body_util::BodyExt;
use hyper::StatusCode;
use hyper::header::{HeaderValue, RETRY_AFTER};
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use tokio::time::Instant;

use super::{Own, bare, current_host, source, with_reason};
use crate::forward::Inbound;
use crate::routes::Backend;
use crate::routes::middleware::{InFlight, RateLimit, Source};
use tumen_model::text::duration;

/// A source is forgotten once between one and two times this many others have sent requests.
const GENERATION: usize = 50_000;

/// Stands for one source at one limit. It is a hash, since a source may be a header of any length.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key([u8; 32]);

/// Where a limit is. Routers of different services may have the same name.
pub(super) struct Place<'a> {
    backend: &'a Backend,
    router: &'a str,
    /// That of the limit among the middlewares.
    position: usize,
}

impl<'a> Place<'a> {
    pub(super) fn new(backend: &'a Backend, router: &'a str, position: usize) -> Self {
        Self {
            backend,
            router,
            position,
        }
    }

    pub(super) fn key(&self, source: &Source, request: &Inbound) -> Key {
        match source {
            Source::Address(strategy) => {
                // Else all who do not come through the proxy would share one count.
                let peer = || strategy.subnet(request.client.addr.ip());
                self.of_address(
                    "request",
                    source::address(strategy, request).unwrap_or_else(peer),
                )
            }
            Source::Header(name) => {
                let value = request.headers().get(name);
                self.hash("header", value.map_or(&[], HeaderValue::as_bytes))
            }
            Source::Host => self.hash("host", current_host(request).to_lowercase().as_bytes()),
        }
    }

    pub(super) fn of_address(&self, kind: &str, ip: IpAddr) -> Key {
        match ip.to_canonical() {
            IpAddr::V4(ip) => self.hash(kind, &ip.octets()),
            IpAddr::V6(ip) => self.hash(kind, &ip.octets()),
        }
    }

    fn hash(&self, kind: &str, source: &[u8]) -> Key {
        let mut hash = Sha256::new_with_prefix(self.position.to_le_bytes());
        for name in [
            kind,
            self.backend.namespace.as_str(),
            &self.backend.service,
            self.router,
        ] {
            hash.update(name.len().to_le_bytes());
            hash.update(name);
        }
        Key(hash.chain_update(source).finalize().into())
    }
}

#[derive(Default)]
pub(super) struct Counters {
    buckets: Mutex<Buckets>,
    in_flight: Arc<Mutex<BTreeMap<Key, u64>>>,
}

/// For each source, the number of requests that it could send at some time. It is below 0 while some
/// of them wait.
#[derive(Default)]
struct Buckets {
    recent: BTreeMap<Key, (f64, Instant)>,
    older: BTreeMap<Key, (f64, Instant)>,
}

/// A request or connection that counts until this is dropped.
pub(in crate::ingress) struct Slot {
    key: Key,
    in_flight: Arc<Mutex<BTreeMap<Key, u64>>>,
}

impl Counters {
    /// Counts a request. Returns how long it must wait for its turn, if that is at most half of the
    /// time between two requests, and at most half a second.
    pub(super) fn reserve(
        &self,
        key: Key,
        limit: &RateLimit,
        now: Instant,
    ) -> Result<Option<Duration>, Own> {
        if limit.average <= 0.0 {
            return Ok(None);
        }
        let per_second = limit.average / limit.period.as_secs_f64();
        let mut buckets = self.buckets.lock();
        let Buckets { recent, older } = &mut *buckets;
        if recent.len() >= GENERATION {
            *older = std::mem::take(recent);
        }
        let known = || older.remove(&key).unwrap_or((limit.burst, now));
        let (left, since) = recent.entry(key).or_insert_with(known);
        let new = now.saturating_duration_since(*since).as_secs_f64() * per_second;
        (*left, *since) = ((*left + new).min(limit.burst), now.max(*since));
        let seconds = ((1.0 - *left) / per_second).max(0.0);
        let wait = Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX);
        if seconds > 0.5 / per_second.max(1.0) {
            return Err(too_many(wait));
        }
        *left -= 1.0;
        Ok((!wait.is_zero()).then_some(wait))
    }

    /// `None` if the source has that many already.
    pub(super) fn occupy(&self, key: Key, most: u64) -> Option<Slot> {
        let mut all = self.in_flight.lock();
        let count = all.get(&key).copied().unwrap_or(0);
        (count < most).then(|| {
            all.insert(key, count + 1);
            let in_flight = self.in_flight.clone();
            Slot { key, in_flight }
        })
    }
}

impl Slot {
    /// The same body, which keeps the slot until it is sent or abandoned.
    pub(super) fn during(self, body: Body) -> Body {
        Body::new(body.map_err(move |error| {
            let _held = &self;
            error
        }))
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut all = self.in_flight.lock();
        match all.get_mut(&self.key) {
            Some(count @ 2..) => *count -= 1,
            _ => drop(all.remove(&self.key)),
        }
    }
}

fn too_many(wait: Duration) -> Own {
    let mut response = with_reason(StatusCode::TOO_MANY_REQUESTS);
    let seconds = wait.as_secs_f64().ceil() as u64;
    response.headers_mut().insert(RETRY_AFTER, seconds.into());
    if let Ok(exact) = HeaderValue::try_from(duration::format(wait)) {
        response.headers_mut().insert("x-retry-in", exact);
    }
    response.into()
}

pub(super) fn busy(limit: &InFlight) -> Own {
    let reason = format!("max connections reached: {}", limit.amount);
    bare(StatusCode::TOO_MANY_REQUESTS, reason).into()
}
