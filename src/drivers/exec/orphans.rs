//! Finds and kills tasks that belong to no allocation of this node.

use std::fs;
use std::path::Path;

use super::supervisor::{LaunchResult, PROCESS_FILE, SupervisedTask};
use super::{KILL_MAX, read};
use crate::process::{Process, wait_for_exit};
use tumen_env::{Clock, timeout};

/// Kills all tasks in `alloc_dir`, the parent of the allocations' directories, except those of the
/// supervisors `known`. Returns how many were running.
pub async fn kill_orphans(
    clock: &dyn Clock,
    alloc_dir: &Path,
    known: &[Process],
) -> Result<usize, String> {
    let entries = |dir: &Path| {
        let entries = fs::read_dir(dir).into_iter().flatten().flatten();
        entries.map(|entry| entry.path()).collect::<Vec<_>>()
    };
    let mut killed = 0;
    for task_dir in entries(alloc_dir).iter().flat_map(|alloc| entries(alloc)) {
        let task = read_supervised(&task_dir.join("private").join("supervisor"));
        if let Some(task) = task.filter(|task| !known.contains(&task.supervisor())) {
            killed += usize::from(kill_supervised(clock, task).await?);
        }
    }
    Ok(killed)
}

/// The processes that the supervisor in `dir` has recorded.
pub(super) fn read_supervised(dir: &Path) -> Option<SupervisedTask> {
    match read(&dir.join(PROCESS_FILE))? {
        LaunchResult::Running(task) => Some(task),
        LaunchResult::Failed(_) => None,
    }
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
