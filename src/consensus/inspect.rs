//! Reads a Raft directory for an operator.
//!
//! Opening a log repairs its tail, so these functions are meant for a copy of the directory.

use std::collections::BTreeMap;
use std::path::Path;

use openraft::RaftLogReader;
use openraft::storage::RaftLogStorage;
use uuid::Uuid;

use super::identity::Identity;
use super::log::{LogConfig, LogStore};
use super::recovery::{RecoveryError, failed, peers_of, replay};
use super::snapshot::SnapshotFiles;
use super::types::{LogId, Payload, Peer, ServerId};
use tumen_env::Env;
use tumen_state::{Command, State};

/// What a Raft directory contains. An index of 0 stands for none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftInfo {
    pub server: ServerId,
    pub cluster: Uuid,
    pub snapshot_index: u64,
    pub first_index: u64,
    pub last_index: u64,
    pub last_term: u64,
    /// Later entries may be committed, too.
    pub commit_index: u64,
}

/// An entry of the log.
pub struct LogEntry {
    pub index: u64,
    pub term: u64,
    pub content: EntryContent,
}

/// What an entry says.
pub enum EntryContent {
    /// The first entry of a leader.
    Blank,
    Command(Box<Command>),
    Members(BTreeMap<ServerId, Peer>),
}

/// Opens the log for `read`.
async fn with_log<T>(
    env: &Env,
    dir: &Path,
    read: impl AsyncFnOnce(Identity, &mut LogStore, &SnapshotFiles) -> Result<T, RecoveryError>,
) -> Result<T, RecoveryError> {
    let known = Identity::load(env, dir).await?;
    let known = known.ok_or_else(|| RecoveryError::NoServer(dir.to_owned()))?;
    let opened = LogStore::open(env, dir, known.server, known.cluster, LogConfig::default());
    let (mut log, writer) = opened.await?;
    let files = SnapshotFiles {
        env: env.clone(),
        dir: dir.to_owned(),
    };
    let result = read(known, &mut log, &files).await;
    writer.close().await.map_err(failed("close the log"))?;
    result
}

fn index(id: Option<LogId>) -> u64 {
    id.map_or(0, |id| id.index)
}

/// The indexes of the entries in the log.
fn indexes(log: &LogStore) -> std::ops::Range<u64> {
    let (purged, last) = log.bounds();
    let after = |id: Option<LogId>| id.map_or(0, |id| id.index + 1);
    after(purged)..after(last)
}

/// The server, and the bounds of its log.
pub async fn read_info(env: &Env, dir: &Path) -> Result<RaftInfo, RecoveryError> {
    with_log(env, dir, async |known, log, files| {
        let snapshot = files.newest().await.map_err(failed("read the snapshots"))?;
        let committed = log.read_committed().await.map_err(failed("read the log"))?;
        let (_, last) = log.bounds();
        Ok(RaftInfo {
            server: known.server,
            cluster: known.cluster,
            snapshot_index: index(snapshot.and_then(|(meta, _)| meta.last_log_id)),
            first_index: indexes(log).start,
            last_index: index(last),
            last_term: last.map_or(0, |id| id.leader_id.term),
            commit_index: index(committed),
        })
    })
    .await
}

/// Calls `visit` for each entry of the log.
pub async fn read_entries(
    env: &Env,
    dir: &Path,
    mut visit: impl FnMut(LogEntry),
) -> Result<(), RecoveryError> {
    with_log(env, dir, async |_, log, _| {
        let (mut left, reading) = (indexes(log), failed("read the log"));
        while !left.is_empty() {
            let entries = log.limited_get_log_entries(left.start, left.end).await;
            let entries = entries.map_err(&reading)?;
            left.start = entries.last().map_or(left.end, |e| e.log_id.index + 1);
            for entry in entries {
                let content = match entry.payload {
                    Payload::Blank => EntryContent::Blank,
                    Payload::Normal(proposal) => {
                        EntryContent::Command(Box::new(proposal.take_command().map_err(&reading)?))
                    }
                    Payload::Membership(members) => EntryContent::Members(peers_of(&members)),
                };
                visit(LogEntry {
                    index: entry.log_id.index,
                    term: entry.log_id.leader_id.term,
                    content,
                });
            }
        }
        Ok(())
    })
    .await
}

/// The state after the entry `last_index`. If that is not positive, after all entries but the last
/// `-last_index` ones.
pub async fn read_state(env: &Env, dir: &Path, last_index: i64) -> Result<State, RecoveryError> {
    with_log(env, dir, async |_, log, files| {
        let until = match last_index {
            1.. => last_index.unsigned_abs(),
            _ => index(log.bounds().1).saturating_sub(last_index.unsigned_abs()),
        };
        let (state, last, _) = replay(log, files, until).await?;
        if index(last) > until {
            let snapshot = index(last);
            return Err(RecoveryError::BeforeSnapshot { until, snapshot });
        }
        Ok(state)
    })
    .await
}
