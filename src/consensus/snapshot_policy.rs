//! When to take a snapshot, and how much of the log to keep behind it.

use std::{sync::Arc, time::Duration};

use openraft::async_runtime::WatchReceiver;
use tokio_util::sync::CancellationToken;

use super::Inner;
use tumen_env::Env;

/// How often the policy is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The log is purged to at most this many times [`SnapshotPolicy::log_bytes`].
const KEPT_LOG_FACTOR: u64 = 4;

/// When to take a snapshot. Everything counts from the last one; one condition is enough. The first
/// two apply once the log has grown by as much as the last snapshot has.
#[derive(Clone, Copy, Debug)]
pub struct SnapshotPolicy {
    /// After this many entries.
    pub entries: u64,
    /// After this many bytes written to the log.
    pub log_bytes: u64,
    /// After this time, if there are at least `interval_entries` new entries.
    pub interval: Duration,
    pub interval_entries: u64,
    /// Entries kept in the log behind a snapshot, for servers that are a little behind.
    pub keep: u64,
}

impl Default for SnapshotPolicy {
    fn default() -> Self {
        Self {
            entries: 16_384,
            log_bytes: 64 << 20,
            interval: Duration::from_secs(600),
            interval_entries: 1024,
            keep: 10_240,
        }
    }
}

/// Triggers a snapshot whenever one is due, then purges the log. Publishes the metrics as well.
pub(super) async fn run(inner: Arc<Inner>, policy: SnapshotPolicy, token: CancellationToken) {
    let policy = spread(policy, &inner.env);
    let mut last_at = inner.env.clock.now();
    let mut last_bytes = inner.log.written_bytes();
    let mut last_index = 0;
    loop {
        tokio::select! {
            biased;
            () = token.cancelled() => return,
            () = inner.env.clock.sleep(CHECK_INTERVAL) => {}
        }
        inner.publish_metrics();
        let progress = *inner.progress.borrow();
        let covered = progress.snapshot.max(last_index);
        let entries = progress.applied.saturating_sub(covered);
        let bytes = inner.log.written_bytes() - last_bytes;
        let interval_over = inner.env.clock.now() - last_at >= policy.interval;
        // A snapshot costs as much as the state is large: without this, a large one would be written
        // again and again.
        let has_grown = bytes >= progress.snapshot_bytes;
        let due = (has_grown && entries >= policy.entries)
            || (has_grown && bytes >= policy.log_bytes && entries > 0)
            || (interval_over && entries >= policy.interval_entries);
        if !due || inner.failed().is_some() {
            continue;
        }
        if let Err(error) = inner.raft.trigger().snapshot().await {
            tracing::warn!(target: "raft", %error, "could not trigger a snapshot");
            continue;
        }
        purge_log(&inner, policy.log_bytes * KEPT_LOG_FACTOR).await;
        last_index = progress.applied;
        last_at = inner.env.clock.now();
        last_bytes = inner.log.written_bytes();
    }
}

/// Purges the oldest entries behind the snapshot until the rest occupies at most `bytes`.
/// openraft's own purge keeps a number of entries, however large they are.
async fn purge_log(inner: &Inner, bytes: u64) {
    let (snapshot, purged) = {
        let metrics = inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        (metrics.snapshot, metrics.purged)
    };
    let upto = inner.log.last_beyond(bytes);
    let upto = upto.min(snapshot.map(|id| id.index));
    if let Some(upto) = upto.filter(|upto| purged.is_none_or(|id| id.index < *upto))
        && let Err(error) = inner.raft.trigger().purge_log(upto).await
    {
        tracing::warn!(target: "raft", %error, "could not purge the log");
    }
}

/// Varies the thresholds by up to a quarter, so that the servers do not all write a snapshot at the
/// same index.
fn spread(policy: SnapshotPolicy, env: &Env) -> SnapshotPolicy {
    let spread = |n: u64| {
        let quarter = n / 4;
        n - quarter + env.entropy.range(0..quarter * 2 + 1)
    };
    SnapshotPolicy {
        entries: spread(policy.entries),
        log_bytes: spread(policy.log_bytes),
        ..policy
    }
}
