//! Gives an allocation the data of the one that it replaces (`ephemeral_disk`).
//!
//! The data are the directories `alloc/data` and each task's `local`. On the same node they are
//! moved. From another node they are [copied](copy) once the old allocation has ended. The new one
//! starts without them if they are lost: with its node, or because that has deleted them.

mod copy;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::runner::ClientContext;
use copy::{Copier, CopyError};
use tumen_env::AllocFs;
use tumen_env::files::alloc_dir::AllocDir;
use tumen_env::files::alloc_fs::FsError;
use tumen_model::error_chain;
use tumen_model::{AllocClientStatus, AllocId, Allocation, Index, Node, NodeStatus, TaskGroup};
use tumen_rpc::api::{ApiError, Query, TypedRead, read};

/// How long one question about the old allocation waits for a change.
const POLL_WAIT: Duration = Duration::from_secs(60);
/// The pause before another attempt to reach a server or the old node.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Brings the data of a replaced allocation.
pub(crate) struct DataMove {
    context: ClientContext,
    alloc: Arc<Allocation>,
    /// Tells what it waits for.
    progress: watch::Sender<String>,
}

/// Where the data of an allocation on another node is.
enum Source {
    Node(Arc<Node>),
    Lost(String),
}

impl DataMove {
    pub(crate) fn new(
        context: ClientContext,
        alloc: Arc<Allocation>,
        progress: watch::Sender<String>,
    ) -> Self {
        Self {
            context,
            alloc,
            progress,
        }
    }

    /// Returns when the data is here, or cannot come any more: what became of it, for the events of
    /// the tasks. The replaced allocation has ended if it was on this node.
    pub(crate) async fn run(self) -> Option<String> {
        let group = self.alloc.task_group()?;
        let previous = self.alloc.previous.filter(|_| group.disk_data.is_kept())?;
        let dirs = data_dirs(group);
        match self.move_here(previous, &dirs).await {
            Ok(true) => Some(format!("Moved the data of allocation {}", previous.short())),
            Err(error) => Some(format!(
                "Could not move the data of allocation {}: {}",
                previous.short(),
                error_chain(&error)
            )),
            Ok(false) if group.disk_data.migrate => Some(self.fetch(previous, &dirs).await),
            Ok(false) => None,
        }
    }

    /// Moves the data of an allocation on this node; `false` if it was on another one.
    async fn move_here(&self, previous: AllocId, dirs: &[String]) -> Result<bool, FsError> {
        let (fs, all) = (&*self.context.fs, &self.context.alloc_dirs);
        let (old, new) = (all.of(previous), all.of(self.alloc.id));
        if fs.stat(&old.whole()).await.is_err() {
            return Ok(false);
        }
        move_dirs(fs, &old, &new, dirs).await?;
        Ok(true)
    }

    /// Copies the data from another node.
    async fn fetch(&self, previous: AllocId, dirs: &[String]) -> String {
        let short = previous.short();
        loop {
            let node = match self.source(previous).await {
                Source::Node(node) => node,
                Source::Lost(why) => {
                    self.discard(dirs).await;
                    return format!("Started without the data of allocation {short}: {why}");
                }
            };
            let copier = Copier {
                context: &self.context,
                from: previous,
                from_node: &node,
                to: self.alloc.id,
                progress: &self.progress,
            };
            match copier.copy(dirs).await {
                Ok(bytes) => {
                    let (mb, name) = (bytes.div_ceil(1 << 20), &node.name);
                    return format!(
                        "Copied {mb} MB of data from allocation {short} on node {name}"
                    );
                }
                Err(CopyError::Unreachable(why)) => {
                    tracing::info!(
                        target: "client.disk_data", alloc_id = %self.alloc.id, from = %previous, %why,
                        "could not copy data from another node yet"
                    );
                    self.context.env.clock.sleep(RETRY_PAUSE).await;
                }
                Err(CopyError::Failed(why)) => {
                    self.discard(dirs).await;
                    return format!("Started without the data of allocation {short}: {why}");
                }
            }
        }
    }

    /// Waits until the replaced allocation has ended, and returns its node.
    async fn source(&self, previous: AllocId) -> Source {
        let mut index = 0;
        loop {
            let (alloc, next) = match self.read(read::alloc(previous), index).await {
                Ok((Some(alloc), next)) => (alloc, next),
                Ok(_) => return Source::Lost("it does not exist any more".to_string()),
                Err(_) => {
                    self.context.env.clock.sleep(RETRY_PAUSE).await;
                    continue;
                }
            };
            let name = &alloc.node_name;
            let lost = || Source::Lost(format!("node {name} was lost"));
            match alloc.client_status {
                AllocClientStatus::Lost | AllocClientStatus::Unknown => return lost(),
                AllocClientStatus::Complete | AllocClientStatus::Failed => {
                    return match self.read(read::node(alloc.node_id), 0).await {
                        Ok((Some(node), _)) if node.status != NodeStatus::Down => {
                            Source::Node(node)
                        }
                        Ok(_) => lost(),
                        Err(_) => continue,
                    };
                }
                AllocClientStatus::Pending | AllocClientStatus::Running => {
                    self.progress.send_replace(format!(
                        "Waiting until allocation {} on node {name} has ended, for its data",
                        previous.short()
                    ));
                    index = next;
                }
            }
        }
    }

    async fn read<T>(&self, read: TypedRead<T>, min_index: Index) -> Result<(T, Index), ApiError> {
        let query = |read| Query {
            min_index,
            wait: POLL_WAIT,
            ..Query::now(read)
        };
        let response = read.send(&*self.context.api, query).await?;
        Ok((response.value, response.index))
    }

    /// Removes an incomplete copy.
    async fn discard(&self, dirs: &[String]) {
        for dir in dirs {
            if let Ok(path) = self.context.alloc_dirs.of(self.alloc.id).at(dir)
                && let Err(error) = self.context.fs.remove_all(&path).await
            {
                tracing::warn!(
                    target: "client.disk_data", error = &error as &dyn std::error::Error,
                    "could not remove an incomplete copy"
                );
            }
        }
    }
}

/// Moves directories from one allocation to another. One behind a link stays, and is the error.
async fn move_dirs(
    fs: &dyn AllocFs,
    old: &AllocDir,
    new: &AllocDir,
    dirs: &[String],
) -> Result<(), FsError> {
    let mut result = Ok(());
    for dir in dirs {
        let (from, to) = (old.at(dir)?, new.at(dir)?);
        match fs.stat(&from).await {
            Ok(_) => {
                fs.create_dir_all(&to.above(), 0o700).await?;
                fs.rename(&from, &to).await?;
            }
            // The group had no such task, or the data has been moved before.
            Err(FsError::NotFound(_)) => {}
            Err(error) => result = Err(error),
        }
    }
    result
}

/// The directories with the data, relative to the allocation's.
fn data_dirs(group: &TaskGroup) -> Vec<String> {
    let tasks = group
        .tasks
        .iter()
        .map(|task| format!("{}/local", task.name));
    ["alloc/data".to_string()]
        .into_iter()
        .chain(tasks)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tumen_env::real::RealAllocFs;

    /// Threat: planted-link
    #[tokio::test]
    async fn a_sticky_disk_takes_no_data_from_behind_a_link() {
        let parent = tempfile::tempdir().unwrap();
        let at = |path: &str| parent.path().join(path);
        for dir in ["other/alloc/data", "old/web/local"] {
            std::fs::create_dir_all(at(dir)).unwrap();
        }
        std::os::unix::fs::symlink("../other/alloc", at("old/alloc")).unwrap();
        let [old, new] = ["old", "new"].map(|name| AllocDir::unchecked(at(name)));
        let dirs = ["alloc/data", "web/local"].map(str::to_string);
        let moved = move_dirs(&RealAllocFs, &old, &new, &dirs).await;
        assert!(error_chain(&moved.unwrap_err()).contains("link"));
        assert!(at("other/alloc/data").exists() && !at("new/alloc/data").exists());
        assert!(at("new/web/local").exists());
    }
}
