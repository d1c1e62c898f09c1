//! The Raft state machine: the replicated state in memory, and its snapshots on disk.
//!
//! **Owns** the last applied log id and the membership at that point. **Does not** validate commands:
//! that is [`state`](tumen_state).
//!
//! At start, openraft installs the newest snapshot and applies the committed entries after it.

use std::io;

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use openraft::{
    OptionalSend, RaftSnapshotBuilder,
    storage::{EntryResponder, RaftStateMachine, Snapshot},
};
use tokio::sync::watch;

use super::{
    snapshot::{self, SnapshotFiles},
    types::{LeaderId, LogId, Payload, Peer, ServerId, SnapshotMeta, StoredMembership, TypeConfig},
};
use tumen_state::{Snapshot as StateSnapshot, State, Store};

type RaftSnapshot = Snapshot<LeaderId, ServerId, Peer, Bytes>;

/// How many entries are applied before their results are published and other tasks can run.
const APPLY_BATCH_MAX: usize = 128;

/// How far this server has applied the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The index of the last applied entry.
    pub applied: u64,
    /// The index of the last entry in the newest snapshot.
    pub snapshot: u64,
    /// The size of that snapshot, if this server has written it.
    pub snapshot_bytes: u64,
}

pub(super) struct StateMachine {
    store: Store,
    files: SnapshotFiles,
    progress: watch::Sender<Progress>,
    last: Option<LogId>,
    membership: StoredMembership,
    /// The newest snapshot, from when it is read and checked at start until openraft asks for it a
    /// second time.
    at_start: Option<(SnapshotMeta, Bytes)>,
}

impl StateMachine {
    pub(super) fn new(
        store: Store,
        files: SnapshotFiles,
        progress: watch::Sender<Progress>,
    ) -> Self {
        Self {
            store,
            files,
            progress,
            last: None,
            membership: StoredMembership::default(),
            at_start: None,
        }
    }

    fn publish(&self, snapshot: Option<u64>) {
        let applied = self.last.map_or(0, |id| id.index);
        self.progress.send_modify(|progress| {
            progress.applied = applied;
            progress.snapshot = snapshot.unwrap_or(progress.snapshot);
        });
    }

    /// Applies entries and publishes the state before it responds to the proposers, so that a
    /// client that reads after its write sees that write.
    fn apply_batch(&mut self, entries: Vec<EntryResponder<TypeConfig>>) -> io::Result<()> {
        let mut commands = Vec::with_capacity(entries.len());
        let mut responders = Vec::with_capacity(entries.len());
        for (entry, responder) in entries {
            self.last = Some(entry.log_id);
            let is_command = match entry.payload {
                Payload::Blank => false,
                Payload::Normal(proposal) => {
                    let command = proposal.take_command()?;
                    commands.push((entry.log_id.index, command));
                    true
                }
                Payload::Membership(membership) => {
                    self.membership = StoredMembership::new(self.last, membership);
                    false
                }
            };
            responders.push((responder, is_command));
        }
        let commands = commands.iter().map(|(index, command)| (*index, command));
        let mut applied = self.store.apply_all(commands).into_iter();
        self.publish(None);
        for (responder, is_command) in responders {
            let response = if is_command { applied.next() } else { None };
            if let Some(responder) = responder {
                responder.send(response);
            }
        }
        Ok(())
    }

    /// Checks a snapshot file, then replaces the state with it.
    async fn install(&mut self, file: Bytes) -> io::Result<()> {
        let same = |(_, own): &(_, Bytes)| own.as_ptr() == file.as_ptr() && own.len() == file.len();
        let is_own = self.at_start.as_ref().is_some_and(same);
        let encoded = file.clone();
        let decode = move || -> io::Result<(SnapshotMeta, State)> {
            let decoded = if is_own {
                snapshot::decode_checked(&encoded)
            } else {
                snapshot::decode(&encoded)
            };
            let (meta, dump) = decoded.map_err(invalid)?;
            Ok((meta, State::restore(&dump).map_err(invalid)?))
        };
        let (meta, state) = self
            .files
            .env
            .run_cpu_bound("raft-restore", decode)
            .await
            .map_err(io::Error::other)??;
        if !is_own {
            self.files.save(meta.last_log_id, file).await?;
        }
        self.store.install(state);
        self.last = meta.last_log_id;
        self.membership = meta.last_membership;
        self.publish(self.last.map(|id| id.index));
        Ok(())
    }
}

fn invalid(error: impl std::error::Error + Send + Sync + 'static) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = Bytes;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.last, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        loop {
            let mut batch = Vec::new();
            let mut result = Ok(());
            while let Some(item) = entries.next().await {
                match item {
                    Ok(item) => batch.push(item),
                    Err(error) => result = Err(error),
                }
                if result.is_err() || batch.len() == APPLY_BATCH_MAX {
                    break;
                }
            }
            let ended = batch.len() < APPLY_BATCH_MAX;
            self.apply_batch(batch)?;
            if ended || result.is_err() {
                return result;
            }
        }
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder {
            meta: SnapshotMeta {
                last_log_id: self.last,
                last_membership: self.membership.clone(),
            },
            state: self.store.snapshot(),
            files: self.files.clone(),
            progress: self.progress.clone(),
        }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, file: Bytes) -> io::Result<()> {
        self.install(file).await?;
        if meta.last_log_id != self.last {
            return Err(io::Error::other(
                "the installed snapshot has another log id than announced",
            ));
        }
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<RaftSnapshot>> {
        let mut newest = self.at_start.take();
        if newest.is_none() {
            newest = self.files.newest().await?;
            if self.last.is_none() {
                self.at_start = newest.clone();
            }
        }
        Ok(newest.map(|(meta, snapshot)| Snapshot { meta, snapshot }))
    }
}

/// Writes a snapshot of the state, while the state machine continues.
pub(super) struct SnapshotBuilder {
    meta: SnapshotMeta,
    state: StateSnapshot,
    files: SnapshotFiles,
    progress: watch::Sender<Progress>,
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = Bytes;

    async fn build_snapshot(&mut self) -> io::Result<RaftSnapshot> {
        let (meta, state) = (self.meta.clone(), self.state.clone());
        let encode = move || snapshot::encode(&meta, &state.dump()).map_err(io::Error::other);
        let file = self
            .files
            .env
            .run_cpu_bound("raft-snapshot", encode)
            .await
            .map_err(io::Error::other)??;
        let bytes = file.len();
        self.files.save(self.meta.last_log_id, file.clone()).await?;
        let index = self.meta.last_log_id.map_or(0, |id| id.index);
        self.progress.send_modify(|progress| {
            progress.snapshot = progress.snapshot.max(index);
            progress.snapshot_bytes = bytes as u64;
        });
        tracing::info!(target: "raft", index, bytes, "snapshot written");
        Ok(Snapshot {
            meta: self.meta.clone(),
            snapshot: file,
        })
    }
}
