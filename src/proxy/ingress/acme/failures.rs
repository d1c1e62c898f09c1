//! The cluster's memory of failed attempts. Authorities count them: Let's Encrypt allows five an hour
//! for a host.

use std::collections::BTreeSet;
use std::time::Duration;

use jiff::Timestamp;

use super::{Acme, AcmeError, later, origin};
use crate::ingress::variables::VariableError;
use crate::routes::certificate::{FAILURES, Failure};

/// Stands for all hosts.
pub(super) const ALL: &str = "";
/// The first and the longest pause after a refusal, and while a server does not work.
const AFTER_REFUSAL: (Duration, Duration) = (Duration::from_secs(900), Duration::from_secs(86400));
const AFTER_OUTAGE: (Duration, Duration) = (Duration::from_secs(30), Duration::from_secs(900));
/// The longest `Retry-After`. The limits of Let's Encrypt last for up to a week.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(8 * 86400);
/// How long the failure of a host that needs nothing is kept after its pause.
const KEPT_FOR: Duration = Duration::from_secs(3600);
const REASON_CHARS_MAX: usize = 2000;

fn path(host: &str) -> String {
    // The names of hosts have a dot.
    origin::path(FAILURES, if host == ALL { "ca" } else { host })
}

impl Acme {
    /// The failure that counts for a host. One from before this agent's start does not, if the
    /// configuration has been changed since.
    fn failure(&self, host: &str) -> Option<Failure> {
        let entries = self.failures.entries.borrow();
        let entry = entries.get(&path(host))?;
        let counts = |one: &&Failure| !entry.is_from_before || one.settings == self.settings;
        entry.value.as_ref().filter(counts).cloned()
    }

    /// When the next attempt for a host may begin.
    pub(super) fn retry_at(&self, host: &str) -> Timestamp {
        let times = [host, ALL].map(|of| Some(self.failure(of)?.retry_at));
        times.into_iter().flatten().max().unwrap_or(Timestamp::MIN)
    }

    /// The number of the next attempt.
    pub(super) fn next_attempt(&self, host: &str) -> u32 {
        self.failure(host)
            .map_or(1, |last| last.attempts.saturating_add(1))
    }

    /// Records a failure, and returns the time of the next attempt. `error`: `None` for an attempt that has only
    /// begun, which counts as failed if its agent stops.
    pub(super) async fn record(
        &self,
        host: &str,
        attempts: u32,
        error: Option<&AcmeError>,
    ) -> Result<Timestamp, VariableError> {
        let is_outage = host == ALL && error.is_some_and(AcmeError::is_outage);
        let (first, longest) = if is_outage {
            AFTER_OUTAGE
        } else {
            AFTER_REFUSAL
        };
        let pause = first.saturating_mul(2_u32.saturating_pow(attempts - 1));
        let asked = error.and_then(AcmeError::retry_after).unwrap_or_default();
        let pause = pause.min(longest).max(asked.min(RETRY_AFTER_MAX));
        let begun = || "an attempt has begun, and has not ended".to_string();
        let reason = error.map_or_else(begun, ToString::to_string);
        let failure = Failure {
            host: host.to_string(),
            reason: reason.chars().take(REASON_CHARS_MAX).collect(),
            attempts,
            // It is stored in whole seconds.
            retry_at: later(self.now(), pause + Duration::from_secs(1)),
            settings: self.settings.clone(),
        };
        self.put(&path(host), None, failure.items()).await?;
        Ok(failure.retry_at)
    }

    pub(super) async fn forget(&self, host: &str) -> Result<(), VariableError> {
        self.delete(&path(host)).await
    }

    pub(super) fn has_failed(&self, host: &str) -> bool {
        self.failures.entries.borrow().contains_key(&path(host))
    }

    /// Removes the old failures of all but the hosts that are `due`. Recent ones stay, so that a job
    /// which is stopped and run again does not cause an attempt.
    pub(super) async fn forget_old(&self, due: &BTreeSet<&str>) -> Result<(), VariableError> {
        let now = self.now();
        let is_old = |one: &Failure| {
            let is_needed = due.contains(one.host.as_str()) || (one.host == ALL && !due.is_empty());
            !is_needed && later(one.retry_at, KEPT_FOR) < now
        };
        let old: Vec<String> = {
            let entries = self.failures.entries.borrow();
            let old = entries
                .iter()
                .filter(|(_, one)| one.value.as_ref().is_some_and(is_old));
            old.map(|(path, _)| path.clone()).collect()
        };
        for path in old {
            self.delete(&path).await?;
        }
        Ok(())
    }
}
