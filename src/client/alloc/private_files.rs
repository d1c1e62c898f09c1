//! Moves the agent's files about tasks out of their directories, where earlier versions have kept
//! them in `private`.

use tumen_drivers::TaskDirs;
use tumen_env::AllocFs;
use tumen_env::files::alloc_dir::{AllocDir, PRIVATE};
use tumen_env::files::alloc_fs::FsError;
use tumen_model::Allocation;

/// A supervisor that runs still writes there.
const STAYS: &str = "supervisor";

/// Does so for the tasks that this version has not prepared: only their `private` is the agent's.
pub(crate) async fn adopt(fs: &dyn AllocFs, dir: &AllocDir, alloc: &Allocation) {
    for task in alloc.task_group().into_iter().flat_map(|g| &g.tasks) {
        match move_out(fs, &TaskDirs::of(dir.clone(), &task.name)).await {
            Ok(()) | Err(FsError::NotFound(_)) => {}
            Err(error) => tracing::warn!(
                target: "client", alloc_id = %alloc.id, task = %task.name,
                error = &error as &dyn std::error::Error,
                "could not move the agent's files about a task: it may get new tokens"
            ),
        }
    }
}

async fn move_out(fs: &dyn AllocFs, dirs: &TaskDirs) -> Result<(), FsError> {
    let (from, to) = (dirs.own(PRIVATE)?, dirs.private("")?);
    if fs.stat(&to).await.is_ok() {
        return Ok(());
    }
    let entries = fs.list(&from).await?;
    fs.create_dir_all(&to, 0o700).await?;
    for entry in entries.iter().filter(|entry| entry.name != STAYS) {
        let (from, to) = (from.join(&entry.name), to.join(&entry.name));
        fs.rename(&from, &to).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use tumen_env::real::RealAllocFs;

    #[tokio::test]
    async fn files_of_an_earlier_version_are_moved_once() {
        let parent = tempfile::tempdir().unwrap();
        let dirs = TaskDirs::under(parent.path().join("a1"), "web");
        let old = dirs.task.join("private");
        std::fs::create_dir_all(old.join("supervisor")).unwrap();
        let new = dirs.private("vault.json").unwrap().joined();
        for text in ["of the agent", "of the task"] {
            std::fs::write(old.join("vault.json"), text).unwrap();
            move_out(&RealAllocFs, &dirs).await.unwrap();
            assert_eq!(std::fs::read_to_string(&new).unwrap(), "of the agent");
        }
        assert!(old.join("supervisor").exists() && !new.starts_with(&dirs.root));
    }
}
