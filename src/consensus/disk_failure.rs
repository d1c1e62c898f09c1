//! Disk failures: the server stops taking part in Raft, reports the cause, and detects when a
//! restart would help. A disk that does not respond has failed, too, if others can take over.
//!
//! What a failed write has left on the disk is unknown, so nothing is retried on the same log. The
//! other servers continue without this one: its Raft core has stopped, so it neither votes nor
//! leads.

use std::{io, sync::Arc, time::Duration};

use bytes::Bytes;
use openraft::error::Fatal;
use tokio_util::sync::CancellationToken;

use super::{Consensus, Inner, types::TypeConfig};
use tumen_env::files::disk::Open;

/// How often a failed disk is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The free space that the disk needs before the log is opened again. With less, it would soon be
/// full again.
const FREE_BYTES_MIN: usize = 16 << 20;
const CHUNK: &[u8] = &[1; 1 << 20];

/// How often the log is checked for a write that does not return.
const HANG_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The disk hangs if so many checks in a row find the same write. They are counted, because a clock
/// cannot tell a disk that hangs from a process that was paused.
const HANG_CHECKS: u32 = 5;

impl Inner {
    /// Why this server has stopped taking part in Raft, if it has. The text names the server,
    /// because clients of other servers may read it.
    pub(super) fn failed(&self) -> Option<String> {
        let failure = self.log.failure();
        let cause = failure.borrow().clone()?;
        let name = &self.me.name;
        Some(format!(
            "server {name} has stopped taking part in Raft because its disk has failed: {cause}"
        ))
    }

    /// Records why openraft has stopped: the cause may be one that the log has not seen.
    pub(super) fn raft_stopped(&self, cause: &Fatal<TypeConfig>) {
        match cause {
            Fatal::Stopped => {}
            Fatal::StorageError(_) | Fatal::Panicked => {
                self.log.fail(io::Error::other(cause.to_string()));
            }
        }
    }

    /// Stops the log when the disk hangs. A server that is alone keeps waiting: nobody could take
    /// over.
    pub(super) async fn detect_hang(self: Arc<Self>, token: CancellationToken) {
        let (mut batch, mut checks) = (None, 0);
        loop {
            let pause = self.env.clock.sleep(HANG_CHECK_INTERVAL);
            if token.run_until_cancelled(pause).await.is_none() {
                return;
            }
            let current = self.log.current_batch();
            let same = current.is_some() && current == batch;
            checks = if same { checks + 1 } else { 0 };
            batch = current;
            if checks >= HANG_CHECKS && self.raft.voter_ids().nth(1).is_some() {
                break;
            }
        }
        // While the disk hangs, the others confirm a leader's writes. A successor interrupts them for
        // a moment only; an election would wait for its timeout. This server cannot take part in
        // it, and so does not notice its end.
        let consensus = Consensus {
            inner: self.clone(),
        };
        let transfer = consensus.transfer_leadership(None);
        if let Some(Err(error)) = token.run_until_cancelled(transfer).await {
            tracing::debug!(target: "raft", %error, "leadership not transferred before the log stops");
        }
        let text = "a write to the disk does not return";
        self.log.fail(io::Error::new(io::ErrorKind::TimedOut, text));
    }

    /// Waits for a failure, logs it, stops openraft and wakes all blocking queries.
    pub(super) async fn report_failure(self: Arc<Self>, token: CancellationToken) {
        let mut failure = self.log.failure();
        let failed = async { failure.wait_for(Option::is_some).await.is_ok() };
        if token.run_until_cancelled(failed).await == Some(true) {
            let why = self.failed().unwrap_or_default();
            tracing::error!(target: "raft", "{why}");
            self.store.wake_all();
            // Without a write it would not notice, and a leader would go on sending heartbeats.
            drop(token.run_until_cancelled(self.raft.shutdown()).await);
        }
    }

    /// Checks that the disk is writable and has enough free space, by writing a file.
    async fn check_disk(&self) -> io::Result<()> {
        let disk = &self.env.disk;
        let path = self.dir.join("room.tmp");
        let written = async {
            let file = disk.open(&path, Open::Truncate).await?;
            for offset in (0..FREE_BYTES_MIN).step_by(CHUNK.len()) {
                file.write_at(offset as u64, Bytes::from_static(CHUNK))
                    .await?;
            }
            file.sync_data().await
        };
        let written = written.await;
        let removed = disk.remove(&path).await;
        written.and(removed)
    }
}

impl Consensus {
    /// Why this server has stopped taking part in Raft, once its disk has failed.
    pub fn failed(&self) -> Option<String> {
        self.inner.failed()
    }

    /// Waits until the disk has failed and works again, so that a restart helps. Never returns if
    /// the log is damaged: then the operator must act.
    pub async fn disk_recovered(&self) {
        let mut failure = self.inner.log.failure();
        let failed = failure.wait_for(|failure| {
            let kind = failure.as_ref().map(|cause| cause.kind());
            kind.is_some_and(|kind| kind != io::ErrorKind::InvalidData)
        });
        if failed.await.is_err() {
            return std::future::pending().await;
        }
        loop {
            self.inner.env.clock.sleep(CHECK_INTERVAL).await;
            if self.inner.log.current_batch().is_some() {
                continue; // the disk still hangs
            }
            match self.inner.check_disk().await {
                Ok(()) => return,
                Err(error) => {
                    tracing::warn!(target: "raft", %error, "the disk still fails");
                }
            }
        }
    }
}
