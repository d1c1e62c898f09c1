//! Finds and kills tasks that belong to no allocation of this node.

use std::path::{Path, PathBuf};

use super::KILL_MAX;
use super::records::{EARLIER, SUPERVISOR, read_earlier, read_supervised};
use super::supervisor::SupervisedTask;
use crate::process::{Process, wait_for_exit};
use tumen_env::files::alloc_dir::PRIVATE;
use tumen_env::real::host_files;
use tumen_env::{Clock, timeout};

/// Kills all tasks in `alloc_dir`, the parent of the allocations' directories, except those of the
/// supervisors `known`. Returns how many were running.
pub async fn kill_orphans(
    clock: &dyn Clock,
    alloc_dir: &Path,
    known: &[Process],
) -> Result<usize, String> {
    let own = task_dirs(&alloc_dir.join(PRIVATE));
    let own = own.filter_map(|dir| read_supervised(&dir.join(SUPERVISOR)));
    let earlier = task_dirs(alloc_dir).filter_map(|dir| read_earlier(&dir.join(EARLIER)));
    let tasks: Vec<SupervisedTask> = own.chain(earlier).collect();
    let mut killed = 0;
    for task in tasks {
        if !known.contains(&task.supervisor()) {
            killed += usize::from(kill_supervised(clock, task).await?);
        }
    }
    Ok(killed)
}

/// The entries two levels below a directory of the agent.
fn task_dirs(parent: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = |dir: PathBuf| {
        let entries = host_files::read_dir(dir).into_iter().flatten().flatten();
        entries.map(|entry| entry.path())
    };
    entries(parent.to_owned()).flat_map(entries)
}

/// Kills a command and waits until its supervisor has ended. Returns whether the command was
/// running.
pub(super) async fn kill_supervised(
    clock: &dyn Clock,
    task: SupervisedTask,
) -> Result<bool, String> {
    let was_running = task.process().is_alive();
    if was_running {
        task.process().kill_group();
    }
    let supervisor = task.supervisor();
    let ended = timeout(clock, KILL_MAX, wait_for_exit(clock, supervisor)).await;
    ended.map_err(|_| format!("process {} did not exit", supervisor.pid))?;
    Ok(was_running)
}
