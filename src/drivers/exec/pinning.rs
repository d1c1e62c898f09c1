//! Pins tasks to their CPU cores, also where they have no cgroup that does, and keeps others off
//! these cores.

use std::io;
use std::path::{Path, PathBuf};

use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

use super::cgroup::Hierarchies;
use tumen_env::real::host_files;
use tumen_model::cluster::cores::{self, CoreSet};

/// The file with the cores of a cgroup.
const CPUS: &str = "cpuset.cpus";

/// The cores that a thread may use.
pub(super) struct Affinity(CpuSet);

impl Affinity {
    /// That of this thread.
    pub(super) fn current() -> io::Result<Self> {
        Ok(Self(sched_getaffinity(None)?))
    }

    /// Gives it to this thread, and to the processes that this thread starts from now on.
    pub(super) fn restore(&self) {
        if let Err(error) = sched_setaffinity(None, &self.0) {
            tracing::warn!(target: "exec", %error, "the supervisor stays on its task's cores");
        }
    }
}

/// Restricts this thread, and the processes that it starts from now on, to `cores`.
pub(super) fn pin(cores: &CoreSet) -> io::Result<()> {
    let mut set = CpuSet::new();
    for core in cores {
        if usize::from(*core) < CpuSet::MAX_CPU {
            set.set(usize::from(*core));
        }
    }
    sched_setaffinity(None, &set).map_err(|e| {
        let text = format!("could not pin it to the cores {}: {e}", cores::text(cores));
        io::Error::new(e.kind(), text)
    })
}

/// Gives a new cgroup of version 1 the CPU cores and memory nodes of its parent: it accepts no
/// process before it has some.
pub(super) fn inherit_cpuset(dir: &Path) -> io::Result<()> {
    // Only version 1 has this file.
    let (Some(parent), true) = (
        dir.parent(),
        host_files::exists(dir.join("cpuset.effective_cpus")),
    ) else {
        return Ok(());
    };
    for name in ["cpuset.cpus", "cpuset.mems"] {
        if host_files::read_to_string(dir.join(name))?
            .trim()
            .is_empty()
        {
            inherit_cpuset(parent)?;
            host_files::write(
                dir.join(name),
                host_files::read_to_string(parent.join(name))?,
            )?;
        }
    }
    Ok(())
}

/// The root of the cgroups that limit tasks to some CPU cores.
pub(crate) fn cpuset_root() -> Option<PathBuf> {
    Hierarchies::find().ok()?.cpuset()
}

/// Lets the processes of a cgroup use all cores of its parent, except those that others have `taken`.
/// If none is left, it stays as it is.
pub(crate) fn keep_off(group: &Path, taken: &CoreSet) -> io::Result<()> {
    let (Some(parent), file) = (group.parent(), group.join(CPUS)) else {
        return Ok(());
    };
    if !host_files::exists(&file) {
        return Ok(());
    }
    let read = |file: &Path| {
        let text = host_files::read_to_string(file)?;
        cores::parse(text.trim()).map_err(io::Error::other)
    };
    // Version 2 has both files, and the first may be empty.
    let effective = parent.join("cpuset.cpus.effective");
    let all = if host_files::exists(&effective) {
        read(&effective)?
    } else {
        read(&parent.join(CPUS))?
    };
    let (free, used) = (&all - taken, read(&file)?);
    let is_right = free.is_empty() || used == free || (used.is_empty() && free == all);
    if is_right {
        return Ok(());
    }
    host_files::write(file, cores::text(&free))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_task_leaves_cores_that_others_have_taken_and_returns() {
        let parent = tempfile::tempdir().unwrap();
        let group = parent.path().join("task");
        fs::create_dir(&group).unwrap();
        fs::write(parent.path().join(CPUS), "0-3\n").unwrap();
        fs::write(group.join(CPUS), "0-3\n").unwrap();
        for (taken, expected) in [("0-1", "2-3"), ("0-3", "2-3"), ("3", "0-2"), ("", "0-3")] {
            keep_off(&group, &cores::parse(taken).unwrap()).unwrap();
            let used = fs::read_to_string(group.join(CPUS)).unwrap();
            assert_eq!(used, expected, "{taken}");
        }
    }
}
