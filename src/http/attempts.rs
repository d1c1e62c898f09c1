//! Slows down who guesses tokens or fails to sign in again and again.
//!
//! Each address may fail a number of times per minute ([`Limits::sign_in_failures`]). After that, it
//! gets `429` for every further guess, before anybody looks whether it is right. A token counts once,
//! however often it is sent, and one that was valid is accepted all the time: so neither a program
//! with an expired token nor somebody who guesses locks out the others behind the same address.
//!
//! [`Limits::sign_in_failures`]: super::Limits::sign_in_failures

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use axum::http::{Method, StatusCode};
use parking_lot::Mutex;
use tokio::time::Instant;

use tumen_model::{Access, Caller, Secret};
use tumen_rpc::{Api, ApiError, Query, Read};

use super::error::HttpError;

const MINUTE: Duration = Duration::from_secs(60);
/// How long it is remembered that somebody has sent a token.
const SEEN: Duration = Duration::from_secs(3600);
/// How many tokens and addresses are remembered.
const REMEMBERED_MAX: usize = 10_000;

/// The failures of all addresses.
pub(super) struct Attempts {
    /// How often an address may fail in a minute; 0: without limit.
    limit: u32,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// When an address will have no failures left. Each moves it by a part of a minute.
    busy_until: BTreeMap<IpAddr, Instant>,
    /// The tokens that were sent, with the time.
    seen: BTreeMap<Secret, Instant>,
}

impl Attempts {
    pub(super) fn new(limit: u32) -> Self {
        Self {
            limit,
            state: Mutex::default(),
        }
    }

    /// Returns an error if the caller's token is a guess too many.
    pub(super) async fn check(
        &self,
        now: Instant,
        from: IpAddr,
        caller: &Caller,
        api: &dyn Api,
    ) -> Result<(), HttpError> {
        let Caller::Token(secret) = caller else {
            return Ok(());
        };
        if self.limit == 0 || self.has_seen(now, *secret) {
            return Ok(());
        }
        self.check_address(now, from)?;
        let query = Query {
            caller: caller.clone(),
            ..Query::stale(Read::Authorize(Access::SignedIn))
        };
        match api.read(query).await {
            Ok(_) => {}
            Err(ApiError::Denied) => self.failed(now, from),
            // It is not known whether the token is valid.
            Err(_) => return Ok(()),
        }
        self.remember(now, *secret);
        Ok(())
    }

    /// Returns an error if the address has failed too often.
    pub(super) fn check_address(&self, now: Instant, from: IpAddr) -> Result<(), HttpError> {
        let busy_until = self.state.lock().busy_until.get(&network(from)).copied();
        let left = busy_until.map_or(Duration::ZERO, |at| at.saturating_duration_since(now));
        // There must be room for one more.
        let wait = (left + self.cost()).saturating_sub(MINUTE);
        if self.limit == 0 || wait.is_zero() {
            return Ok(());
        }
        let text = "too many failed attempts to sign in from this address: try again later \
                    (limits.http_max_sign_in_failures)";
        let mut error = HttpError::new(StatusCode::TOO_MANY_REQUESTS, text);
        error.retry_after = wait.as_secs() + 1;
        Err(error)
    }

    /// Counts a failure.
    pub(super) fn failed(&self, now: Instant, from: IpAddr) {
        if self.limit == 0 {
            return;
        }
        let mut state = self.state.lock();
        if state.busy_until.len() >= REMEMBERED_MAX {
            state.busy_until.retain(|_, at| *at > now);
        }
        let cost = self.cost();
        let at = state.busy_until.entry(network(from)).or_insert(now);
        *at = (*at).max(now) + cost;
    }

    fn cost(&self) -> Duration {
        MINUTE / self.limit.max(1)
    }

    fn has_seen(&self, now: Instant, secret: Secret) -> bool {
        let seen = self.state.lock().seen.get(&secret).copied();
        seen.is_some_and(|at| now < at + SEEN)
    }

    fn remember(&self, now: Instant, secret: Secret) {
        let mut state = self.state.lock();
        if state.seen.len() >= REMEMBERED_MAX {
            state.seen.retain(|_, at| now < *at + SEEN);
        }
        if state.seen.len() >= REMEMBERED_MAX {
            state.seen.clear();
        }
        state.seen.insert(secret, now);
    }
}

/// The part of an address that its owner cannot change at will.
pub(super) fn network(from: IpAddr) -> IpAddr {
    match from.to_canonical() {
        IpAddr::V6(ip) => {
            let [a, b, c, d, ..] = ip.segments();
            Ipv6Addr::new(a, b, c, d, 0, 0, 0, 0).into()
        }
        v4 => v4,
    }
}

/// Whether a request is an attempt to sign in.
pub(super) fn signs_in(method: &Method, path: &str) -> bool {
    let paths = [
        "/v1/acl/login",
        "/v1/acl/oidc/complete-auth",
        "/v1/acl/token/onetime/exchange",
        "/ui/sign-in",
    ];
    // Identity providers send browsers to the last one.
    *method != Method::GET && paths.contains(&path) || path == "/ui/settings/tokens"
}

#[cfg(test)]
mod tests {
    use futures_util::future::BoxFuture;

    use super::*;
    use tumen_env::{Clock as _, sim::SimClock};
    use tumen_model::acl::AclObjects;
    use tumen_rpc::{Body, Call, CallResponse, QueryResponse};

    /// Knows a single token.
    struct OneToken(Secret);

    impl Api for OneToken {
        fn read(&self, query: Query) -> BoxFuture<'_, Result<QueryResponse, ApiError>> {
            let valid = query.caller == Caller::Token(self.0);
            let body = Body::Acl(Box::new(AclObjects::Nothing));
            Box::pin(async move {
                if valid {
                    Ok(QueryResponse {
                        index: 1,
                        known_leader: true,
                        last_contact: Duration::ZERO,
                        body,
                    })
                } else {
                    Err(ApiError::Denied)
                }
            })
        }

        fn call(&self, _: Call) -> BoxFuture<'_, Result<CallResponse, ApiError>> {
            unreachable!("nothing is written")
        }
    }

    #[tokio::test(start_paused = true)]
    async fn guesses_are_slowed_down_without_locking_out_others() {
        let clock = SimClock::new();
        let attempts = Attempts::new(3);
        let secret = |n| Secret(uuid::Uuid::from_u128(n));
        let api = OneToken(secret(7));
        let [here, there] = ["10.0.0.1", "10.0.0.2"].map(|ip| ip.parse::<IpAddr>().unwrap());
        let check = async |n, from| {
            let caller = Caller::Token(secret(n));
            let checked = attempts.check(clock.now(), from, &caller, &api).await;
            checked.map_err(|error| (error.status.as_u16(), error.retry_after))
        };
        assert_eq!(check(7, here).await, Ok(()));
        // The same wrong token counts once.
        for n in [1, 1, 1, 1, 2, 3] {
            assert_eq!(check(n, here).await, Ok(()), "{n}");
        }
        assert_eq!(check(4, here).await, Err((429, 21)));
        assert_eq!(check(7, here).await, Ok(()), "a known token still works");
        assert_eq!(check(4, there).await, Ok(()), "other addresses are free");
        clock.sleep(Duration::from_secs(20)).await;
        assert_eq!(check(5, here).await, Ok(()));
        assert_eq!(check(6, here).await, Err((429, 21)));
    }

    #[test]
    fn an_ipv6_network_is_one_address() {
        let same = ["2001:db8:1:2::1", "2001:db8:1:2:ffff::"].map(|ip| ip.parse().unwrap());
        assert_eq!(network(same[0]), network(same[1]));
        let v4 = ["::ffff:10.0.0.1", "10.0.0.1"].map(|ip| ip.parse().unwrap());
        assert_eq!(network(v4[0]), network(v4[1]));
    }
}
