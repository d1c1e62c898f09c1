//! Inspects snapshots and data directories, and recovers servers that have lost their quorum, without
//! a running agent.

mod data_dir;
mod show;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use tumen_consensus as consensus;
use tumen_env::Env;
use tumen_env::files::archive::{Archive, ArchiveError, Meta};
use tumen_state::{RestoreError, State};

pub use data_dir::{ReadError, client_state, find_raft_dir, raft_info, raft_log, raft_state};
pub use show::Secrets;
pub use tumen_consensus::{Peer, RaftInfo, RecoveryError, RecoveryReport, ServerId};
pub use tumen_state::Content;

/// The directory of the Raft log, below the data directory.
pub(super) fn raft_dir(data_dir: &Path) -> PathBuf {
    data_dir.join("server").join("raft")
}

/// Why a file is not a valid snapshot.
#[derive(Debug, thiserror::Error)]
pub enum InspectError {
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    #[error(transparent)]
    State(#[from] RestoreError),
}

/// Validates a snapshot and lists its content.
pub fn inspect(file: &[u8]) -> Result<(Meta, Vec<Content>), InspectError> {
    let archive = Archive::unpack(file)?;
    let contents = State::contents(&archive.state)?;
    Ok((archive.meta, contents))
}

/// The state in a snapshot as JSON.
pub fn snapshot_state(file: &[u8], secrets: Secrets) -> Result<serde_json::Value, InspectError> {
    let state = State::restore(&Archive::unpack(file)?.state)?;
    Ok(show::state(&state.snapshot(), secrets))
}

/// A snapshot without what gives access to the cluster.
pub fn redact(file: &[u8]) -> Result<Vec<u8>, InspectError> {
    let Archive { mut meta, state } = Archive::unpack(file)?;
    let entropy = Env::real().entropy;
    let state = State::redact(&state, &|| entropy.uuid())?;
    meta.size = state.len() as u64;
    Ok(Archive::pack(&meta, &state).map_err(ArchiveError::from)?)
}

/// Makes `voters` the members of a surviving server's cluster; if empty, the server is the only
/// one.
pub async fn recover(
    data_dir: &Path,
    voters: BTreeMap<ServerId, Peer>,
) -> Result<RecoveryReport, RecoveryError> {
    consensus::recover(&Env::real(), &raft_dir(data_dir), voters).await
}

/// Resets the bootstrap of a cluster that was never completed.
pub async fn reset_bootstrap(data_dir: &Path) -> Result<(ServerId, Peer), RecoveryError> {
    consensus::reset_bootstrap(&Env::real(), &raft_dir(data_dir)).await
}
