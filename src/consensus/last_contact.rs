//! How stale this server's state can be: the time since its last contact with the leader, or as the
//! leader with a majority.

use std::time::Duration;

use openraft::{Instant as _, async_runtime::WatchReceiver};

use super::Consensus;
use tumen_model::Timestamp;

impl Consensus {
    /// The time since the last contact with the leader; zero on a leader that a majority confirms.
    pub fn last_contact(&self) -> Duration {
        let inner = &self.inner;
        let is_leader = inner.leadership.borrow().is_leader;
        if let Some(since) = self.unconfirmed().filter(|_| is_leader) {
            return since;
        }
        let last_append = *inner.service.last_append.lock();
        match last_append {
            Some(at) => inner.env.clock.now().saturating_duration_since(at),
            // None since this server started: use the timestamp of the newest command.
            None => Timestamp(inner.env.clock.wall()).since(self.snapshot().clock()),
        }
    }

    /// The time since a majority last confirmed this leader; `None` if none ever has. Zero while
    /// another server cannot have been elected yet.
    fn unconfirmed(&self) -> Option<Duration> {
        let watched = self.inner.raft.metrics();
        let metrics = watched.borrow_watched();
        let me = self.id();
        let alone = metrics.membership_config.voter_ids().eq([me]);
        let since = match &metrics.last_quorum_acked {
            _ if alone => Duration::ZERO,
            confirmed => confirmed.as_ref()?.elapsed(),
        };
        let timing = &self.inner.timing;
        let recent = since <= timing.timers().election_min + timing.round_trip() * 2;
        Some(if recent { Duration::ZERO } else { since })
    }
}
