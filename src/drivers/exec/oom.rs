//! Keeps the kernel from ending a supervisor instead of its task when the task has no memory left.
//!
//! A supervisor starts the command from inside the task's cgroup and leaves the group afterwards. The
//! command may reach the limit of memory before that.

use std::io;

use tumen_env::real::host_files;

const SCORE: &str = "/proc/self/oom_score_adj";
/// The kernel does not end processes with this score.
const PROTECTED: &str = "-1000";

/// Protects this process and those that it starts, if that is permitted, while `start` runs.
pub(super) fn protected<T>(start: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let before = host_files::read_to_string(SCORE)?;
    let is_protected = host_files::write(SCORE, PROTECTED).is_ok();
    let started = start();
    if is_protected {
        host_files::write(SCORE, before)?;
    }
    started
}

/// Ends the protection of a process that becomes the command of a task.
pub(super) fn expose() -> io::Result<()> {
    if host_files::read_to_string(SCORE)?.trim() == PROTECTED {
        host_files::write(SCORE, "0")?;
    }
    Ok(())
}
