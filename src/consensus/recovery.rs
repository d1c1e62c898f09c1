//! Disaster recovery on the Raft directory of a server that is not running.
//!
//! [`recover`] creates a new cluster configuration from one surviving server after the majority was
//! lost. All entries of its log count as committed, the given servers are the new voters, and the
//! cluster's generation rises, so that servers of the old configuration are refused (see
//! [`service`](super::service)). The new log starts [`INDEX_GAP`] after the old one: the indexes of
//! entries that the survivor never received, but that a client may have seen applied, are not used
//! again.
//!
//! [`reset_bootstrap`] releases a server that waits for a cluster bootstrap whose coordinator is
//! gone.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use openraft::{RaftLogReader, storage::RaftLogStorage};
use uuid::Uuid;

use super::{
    StartError,
    bootstrap::discard_plan,
    identity::{Identity, IdentityError},
    log::{LogConfig, LogError, LogStore},
    snapshot::{self, SnapshotError, SnapshotFiles},
    start::lock,
    types::{LogId, Membership, Payload, Peer, ServerId, SnapshotMeta, StoredMembership},
};
use tumen_env::Env;
use tumen_env::files::atomic_file::AtomicFileError;
use tumen_env::files::disk::{read_all, replace};
use tumen_state::{RestoreError, State};

/// An upper bound for the number of entries that the survivor can lack.
const INDEX_GAP: u64 = 1_000_000;

/// The result of a recovery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveryReport {
    pub server: ServerId,
    pub cluster: Uuid,
    /// How many times this cluster has been recovered.
    pub generation: u64,
    /// The last entry of the survivor's log.
    pub last: u64,
    /// The index at which the new log starts.
    pub index: u64,
    pub voters: BTreeMap<ServerId, Peer>,
    /// A copy of the directory as it was before.
    pub backup: PathBuf,
}

/// Why a Raft directory was left unchanged.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    #[error("`{}` holds no server's Raft state", .0.display())]
    NoServer(PathBuf),
    #[error("the server of `{}` does not belong to a cluster yet: there is nothing to recover", .0.display())]
    NoCluster(PathBuf),
    #[error("the server already belongs to cluster {0}: it is not waiting for a bootstrap")]
    Joined(Uuid),
    #[error("the server of `{}` is not waiting for a cluster bootstrap", .0.display())]
    NotWaiting(PathBuf),
    #[error("server {0}, whose directory this is, must be one of the new voters")]
    NotVoter(ServerId),
    #[error("the log lacks the entries between {snapshot} and {log}")]
    Gap { snapshot: u64, log: u64 },
    #[error("the state at entry {until} is gone: the snapshot is that of entry {snapshot}")]
    BeforeSnapshot { until: u64, snapshot: u64 },
    #[error(transparent)]
    Start(#[from] StartError),
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error(transparent)]
    Log(#[from] LogError),
    #[error("the newest snapshot cannot be used")]
    Snapshot(#[from] SnapshotError),
    #[error("the state of the newest snapshot cannot be used")]
    State(#[from] RestoreError),
    #[error(transparent)]
    Plan(#[from] AtomicFileError),
    #[error("the new voters are invalid: {0}")]
    Voters(String),
    #[error("could not {what}")]
    Io {
        what: &'static str,
        #[source]
        source: io::Error,
    },
}

pub(super) fn failed(what: &'static str) -> impl Fn(io::Error) -> RecoveryError {
    move |source| RecoveryError::Io { what, source }
}

/// Makes `voters` the cluster's configuration, with the log of the server in `dir`; if empty, that
/// server is the only voter.
///
/// If this is interrupted, the directory can be recovered again.
pub async fn recover(
    env: &Env,
    dir: &Path,
    voters: BTreeMap<ServerId, Peer>,
) -> Result<RecoveryReport, RecoveryError> {
    let known = Identity::load(env, dir).await?;
    let known = known.ok_or_else(|| RecoveryError::NoServer(dir.to_owned()))?;
    let _lock = lock(env, dir).await?;
    if known.cluster.is_nil() {
        return Err(RecoveryError::NoCluster(dir.to_owned()));
    }
    if !voters.is_empty() && !voters.contains_key(&known.server) {
        return Err(RecoveryError::NotVoter(known.server));
    }
    let backup = back_up(env, dir, known.generation).await?;
    let opened = LogStore::open(env, dir, known.server, known.cluster, LogConfig::default());
    let (mut log, writer) = opened.await?;
    let files = SnapshotFiles {
        env: env.clone(),
        dir: dir.to_owned(),
    };
    let rewritten = rewrite(&mut log, &files, known, voters).await;
    let closed = writer.close().await.map_err(failed("close the log"));
    let (last, next, voters) = rewritten?;
    closed?;
    Ok(RecoveryReport {
        server: known.server,
        cluster: known.cluster,
        generation: known.generation + 1,
        last,
        index: next,
        voters,
        backup,
    })
}

/// Copies the files of the directory to a directory beside it.
async fn back_up(env: &Env, dir: &Path, generation: u64) -> Result<PathBuf, RecoveryError> {
    let name = format!("raft-before-recovery-{}", generation + 1);
    let (backup, disk) = (dir.with_file_name(name), &*env.disk);
    let failed = failed("back up the Raft directory");
    disk.create_dir_all(&backup).await.map_err(&failed)?;
    for name in disk.list(dir).await.map_err(&failed)? {
        if name != "lock" {
            let bytes = read_all(disk, &dir.join(&name)).await.map_err(&failed)?;
            let copied = replace(disk, &backup.join(&name), bytes).await;
            copied.map_err(&failed)?;
        }
    }
    Ok(backup)
}

/// Writes the new generation, then the snapshot that it starts with, and purges the log.
async fn rewrite(
    log: &mut LogStore,
    files: &SnapshotFiles,
    known: Identity,
    mut voters: BTreeMap<ServerId, Peer>,
) -> Result<(u64, u64, BTreeMap<ServerId, Peer>), RecoveryError> {
    let (mut state, last, peers) = replay(log, files, u64::MAX).await?;
    let Some(last) = last else {
        return Err(RecoveryError::NoCluster(files.dir.clone()));
    };
    if voters.is_empty() {
        let own = peers.get(&known.server).cloned().unwrap_or_default();
        voters.insert(known.server, own);
    }
    let ids: BTreeSet<ServerId> = voters.keys().copied().collect();
    let membership = Membership::new(vec![ids], voters.clone());
    let membership = membership.map_err(|e| RecoveryError::Voters(e.to_string()))?;
    let next = LogId {
        index: last.index + INDEX_GAP,
        ..last
    };
    state.mark_all_changed(next.index);
    let meta = SnapshotMeta {
        last_log_id: Some(next),
        last_membership: StoredMembership::new(Some(next), membership),
    };
    let file: Bytes = snapshot::encode(&meta, &state.dump())?;
    let identity = Identity {
        generation: known.generation + 1,
        ..known
    };
    identity.save(&files.env, &files.dir).await?;
    let saved = files.save(Some(next), file).await;
    saved.map_err(failed("write the new snapshot"))?;
    log.purge(next).await.map_err(failed("purge the log"))?;
    Ok((last.index, next.index, voters))
}

/// The state after the newest snapshot and the entries up to the index `until`, committed or not,
/// with the servers that were members then.
pub(super) async fn replay(
    log: &mut LogStore,
    files: &SnapshotFiles,
    until: u64,
) -> Result<(State, Option<LogId>, BTreeMap<ServerId, Peer>), RecoveryError> {
    let reading = failed("read the log");
    let newest = files.newest().await.map_err(failed("read the snapshots"))?;
    let (mut state, mut last, mut peers) = (State::new(), None, BTreeMap::new());
    if let Some((meta, file)) = newest {
        state = State::restore(&snapshot::decode(&file)?.1)?;
        last = meta.last_log_id;
        peers = peers_of(meta.last_membership.membership());
    }
    let (purged, end) = log.bounds();
    let index = |id: Option<LogId>| id.map_or(0, |id| id.index);
    if index(purged) > index(last) {
        return Err(RecoveryError::Gap {
            snapshot: index(last),
            log: index(purged) + 1,
        });
    }
    let end = end.map_or(0, |id| id.index.min(until) + 1);
    let mut next = last.map_or(0, |id| id.index + 1);
    while next < end {
        let entries = log.limited_get_log_entries(next, end).await;
        let entries = entries.map_err(&reading)?;
        if entries
            .first()
            .is_none_or(|entry| entry.log_id.index != next)
        {
            return Err(RecoveryError::Gap {
                snapshot: next.saturating_sub(1),
                log: end,
            });
        }
        for entry in entries {
            next = entry.log_id.index + 1;
            last = Some(entry.log_id);
            match entry.payload {
                Payload::Blank => {}
                Payload::Normal(proposal) => {
                    let command = proposal.take_command().map_err(&reading)?;
                    state.apply(entry.log_id.index, &command);
                }
                Payload::Membership(membership) => peers = peers_of(&membership),
            }
        }
    }
    Ok((state, last, peers))
}

pub(super) fn peers_of(membership: &Membership) -> BTreeMap<ServerId, Peer> {
    let nodes = membership.nodes();
    nodes.map(|(id, peer)| (*id, peer.clone())).collect()
}

/// Releases the server in `dir` from the bootstrap that it waits for; returns the coordinator.
pub async fn reset_bootstrap(env: &Env, dir: &Path) -> Result<(ServerId, Peer), RecoveryError> {
    let known = Identity::load(env, dir).await?;
    let known = known.ok_or_else(|| RecoveryError::NoServer(dir.to_owned()))?;
    let _lock = lock(env, dir).await?;
    if !known.cluster.is_nil() {
        return Err(RecoveryError::Joined(known.cluster));
    }
    let coordinator = discard_plan(env, dir).await?;
    coordinator.ok_or_else(|| RecoveryError::NotWaiting(dir.to_owned()))
}
