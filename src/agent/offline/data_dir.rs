//! Reads the data directory of an agent, which may be running.
//!
//! Opening a store changes it, so everything is read from a temporary copy.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use serde_json::Value;
use tempfile::TempDir;

use super::show::{self, Secrets};
use super::{RaftInfo, raft_dir};
use tumen_client::StateDb;
use tumen_consensus as consensus;
use tumen_env::Env;
use tumen_env::real::RealStore;
use tumen_model::error_chain;

/// Why a data directory could not be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error("`{}` is not the data directory of a {role}", .dir.display())]
    NotFound { dir: PathBuf, role: &'static str },
    #[error("could not make a temporary copy of `{}`: {error}", .dir.display())]
    Copy { dir: PathBuf, error: io::Error },
    #[error("{0}")]
    Content(String),
}

/// A copy of a directory that only this user can read. It is removed when it is dropped.
struct Copy {
    original: PathBuf,
    temporary: TempDir,
}

impl Copy {
    fn of(original: PathBuf) -> Result<Self, ReadError> {
        let mut builder = tempfile::Builder::new();
        builder.permissions(fs::Permissions::from_mode(0o700));
        let copied = builder.prefix("tumen-").tempdir().and_then(|temporary| {
            copy_tree(&original, temporary.path())?;
            Ok(temporary)
        });
        match copied {
            Ok(temporary) => Ok(Self {
                original,
                temporary,
            }),
            Err(error) => Err(ReadError::Copy {
                dir: original,
                error,
            }),
        }
    }

    fn path(&self) -> &Path {
        self.temporary.path()
    }

    /// An error in the copy, with the paths of the original.
    fn error(&self, error: &(dyn std::error::Error + 'static)) -> ReadError {
        let (copy, original) = (self.path().to_string_lossy(), self.original.display());
        ReadError::Content(error_chain(error).replace(&*copy, &original.to_string()))
    }
}

fn copy_tree(from: &Path, to: &Path) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            fs::create_dir(&target)?;
            copy_tree(&entry.path(), &target)?;
        } else {
            // Not `fs::copy`: the copy of a read-only file must be writable.
            io::copy(
                &mut fs::File::open(entry.path())?,
                &mut fs::File::create(target)?,
            )?;
        }
    }
    Ok(())
}

/// The first of `candidates` that contains `marker`.
fn find(
    dir: &Path,
    role: &'static str,
    candidates: &[PathBuf],
    marker: &str,
) -> Result<PathBuf, ReadError> {
    for candidate in candidates {
        match fs::metadata(candidate.join(marker)) {
            Ok(_) => return Ok(candidate.clone()),
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                let dir = candidate.display();
                return Err(ReadError::Content(format!(
                    "could not read `{dir}`: {error}"
                )));
            }
            Err(_) => {}
        }
    }
    let dir = dir.to_owned();
    Err(ReadError::NotFound { dir, role })
}

/// The Raft directory in a data directory; `dir` may also be that directory or its parent.
pub fn find_raft_dir(dir: &Path) -> Result<PathBuf, ReadError> {
    let candidates = [raft_dir(dir), dir.join("raft"), dir.to_owned()];
    find(dir, "server", &candidates, "identity")
}

/// The server of a data directory, and the bounds of its log.
pub async fn raft_info(dir: &Path) -> Result<RaftInfo, ReadError> {
    let copy = Copy::of(find_raft_dir(dir)?)?;
    let info = consensus::read_info(&Env::real(), copy.path()).await;
    info.map_err(|error| copy.error(&error))
}

/// Calls `visit` with the JSON of each entry in the log of a server.
pub async fn raft_log(
    dir: &Path,
    secrets: Secrets,
    mut visit: impl FnMut(Value),
) -> Result<(), ReadError> {
    let copy = Copy::of(find_raft_dir(dir)?)?;
    let visit = |entry| visit(show::log_entry(&entry, secrets));
    let read = consensus::read_entries(&Env::real(), copy.path(), visit).await;
    read.map_err(|error| copy.error(&error))
}

/// The state of a server as JSON; `last_index` as in [`consensus::read_state`].
pub async fn raft_state(dir: &Path, last_index: i64, secrets: Secrets) -> Result<Value, ReadError> {
    let copy = Copy::of(find_raft_dir(dir)?)?;
    let state = consensus::read_state(&Env::real(), copy.path(), last_index).await;
    let state = state.map_err(|error| copy.error(&error))?;
    Ok(show::state(&state.snapshot(), secrets))
}

/// The allocations of a client as JSON; `dir` may also be its state directory.
pub async fn client_state(dir: &Path, secrets: Secrets) -> Result<Value, ReadError> {
    let state_dir = find(dir, "client", &[dir.join("client"), dir.into()], "node")?;
    let copy = Copy::of(state_dir.join("store"))?;
    let store = RealStore::open(copy.path()).await;
    let db = StateDb::new(Arc::new(store.map_err(|error| copy.error(&error))?));
    let (records, unreadable) = db.allocs().await.map_err(|error| copy.error(&error))?;
    Ok(show::client(&records, unreadable, secrets))
}
