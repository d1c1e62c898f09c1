//! The control groups of tasks, which limit and measure what they use.
//!
//! With version 1 of cgroups every controller has a tree of its own, and a task one group in each.
//! With version 2 there is one tree. A task's group also takes it out of the agent's: what ends or
//! limits the agent's service does not reach its tasks.
//!
//! In version 2 a group has limits only while its parent enables the controllers, and systemd disables
//! them in a slice whose units need none. So a task's group is never directly in the common parent,
//! but in an outer group that only this task uses: a [scope] that systemd has delegated, or else a
//! plain directory. The kernel refuses to disable a controller that such a group passes on. The outer
//! group has the task's CPU weight, since it is the sibling of other tasks and of Docker's containers.

mod error;
mod limits;
mod place;
mod scope;
#[cfg(test)]
mod tests;
mod trees;

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use rustix::process::{Pid, Signal, kill_process};
use serde::{Deserialize, Serialize};

use super::pinning::{inherit_cpuset, keep_off};
use limits::Limits;
use tumen_env::real::host_files;
use tumen_model::cluster::cores::{self, CoreSet};

pub use error::LimitsError;
pub(super) use limits::Runc;
pub(super) use trees::Hierarchies;
pub use trees::check_limits;

/// Stands for the process that moves itself, which may have another number in its namespace.
pub(super) const THIS_PROCESS: u32 = 0;

/// A group of a task: one directory for each tree.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Cgroup {
    dirs: BTreeSet<PathBuf>,
    /// Whether the group is made for the task, and removed with it.
    own: bool,
    /// The outer group, if it is made and removed with this one, and not by systemd.
    #[serde(default)]
    outer: Option<PathBuf>,
}

/// The group of a task that is to be started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CgroupSpec {
    pub(super) group: Cgroup,
    /// The group that the supervisor itself moves to.
    pub(super) supervisors: Cgroup,
    /// `None`: only measure.
    limits: Option<Limits>,
    /// The CPU cores that the task has for itself. Empty: it may use any.
    cores: CoreSet,
}

impl CgroupSpec {
    /// For a task in the group that its job names.
    pub(super) fn named(group: Cgroup) -> Self {
        Self {
            group,
            supervisors: Cgroup::default(),
            limits: None,
            cores: CoreSet::new(),
        }
    }

    /// Whether the task must not run without its group: it has limits, or the job names the group.
    pub(super) fn is_needed(&self) -> bool {
        self.limits.is_some() || !self.group.own
    }

    /// Creates the groups, and moves a process into that of the task.
    pub(super) fn enter(&self, pid: u32) -> io::Result<()> {
        self.supervisors.create(None)?;
        self.group.create(self.limits)?;
        if !self.cores.is_empty() {
            self.group
                .set_if_present("cpuset.cpus", &cores::text(&self.cores))?;
        }
        self.group.add(pid)
    }
}

/// The words of a file, such as a list of controllers.
fn words(file: &Path) -> io::Result<BTreeSet<String>> {
    let text = host_files::read_to_string(file)?;
    Ok(text.split_whitespace().map(str::to_string).collect())
}

/// Passes the controllers that a group of version 2 has on to its children.
fn enable_controllers(dir: &Path) -> io::Result<()> {
    let file = dir.join("cgroup.subtree_control");
    let disabled = &words(&dir.join("cgroup.controllers"))? - &words(&file)?;
    // Memory comes first. A group with processes refuses it, whereas it accepts the others, and then
    // lets no process into its children.
    for (controller, is_needed) in [
        ("memory", true),
        ("cpu", true),
        ("pids", false),
        ("cpuset", false),
    ] {
        if disabled.contains(controller) {
            let written = host_files::write(&file, format!("+{controller}"));
            if is_needed {
                written?;
            }
        }
    }
    Ok(())
}

impl Cgroup {
    /// A group that is made for a task.
    fn new(dirs: impl IntoIterator<Item = PathBuf>) -> Self {
        Self {
            dirs: dirs.into_iter().collect(),
            own: true,
            outer: None,
        }
    }

    /// A group of somebody else.
    fn existing(dirs: BTreeSet<PathBuf>) -> Self {
        Self {
            dirs,
            ..Self::default()
        }
    }

    /// Creates the group, if it is the task's own, with its limits.
    fn create(&self, limits: Option<Limits>) -> io::Result<()> {
        if !self.own {
            return Ok(());
        }
        if let Some(outer) = &self.outer {
            host_files::create_public_dir(outer)?;
            enable_controllers(outer)?;
            if let Some(cpu) = limits.and_then(|limits| limits.cpu) {
                Self::new([outer.clone()]).set("cpu.weight", &cpu.weight.to_string())?;
            }
        }
        for dir in &self.dirs {
            // Programs such as Java read their limits.
            host_files::create_public_dir(dir)?;
            inherit_cpuset(dir)?;
        }
        limits.map_or(Ok(()), |limits| self.limit(limits))
    }

    fn limit(&self, Limits { cpu, memory }: Limits) -> io::Result<()> {
        let is_v1 = self.file("memory.limit_in_bytes").is_some();
        if let Some(memory) = memory {
            let [max, reserved, swap] = if is_v1 {
                [
                    "memory.limit_in_bytes",
                    "memory.soft_limit_in_bytes",
                    "memory.swappiness",
                ]
            } else {
                ["memory.max", "memory.low", "memory.swap.max"]
            };
            self.set(max, &memory.max_bytes.to_string())?;
            self.set(reserved, &memory.reserved_bytes.to_string())?;
            self.set_if_present(swap, "0")?;
        }
        match cpu {
            Some(cpu) if is_v1 => self.set("cpu.shares", &cpu.shares.to_string()),
            Some(cpu) => self.set("cpu.weight", &cpu.weight.to_string()),
            None => Ok(()),
        }
    }

    fn file(&self, name: &str) -> Option<PathBuf> {
        let mut files = self.dirs.iter().map(|dir| dir.join(name));
        files.find(|file| host_files::exists(file))
    }

    fn set(&self, name: &str, value: &str) -> io::Result<()> {
        let file = self.file(name);
        let file = file.ok_or_else(|| io::Error::other(format!("there is no {name}")))?;
        host_files::write(&file, value)
            .map_err(|e| io::Error::new(e.kind(), format!("could not set {name}: {e}")))
    }

    fn set_if_present(&self, name: &str, value: &str) -> io::Result<()> {
        match self.file(name) {
            Some(_) => self.set(name, value),
            None => Ok(()),
        }
    }

    /// Keeps the task off the CPU cores that others have for themselves.
    pub(super) fn keep_off(&self, taken: &CoreSet) -> io::Result<()> {
        let mut dirs = self.dirs.iter().filter(|_| self.own);
        dirs.try_for_each(|dir| keep_off(dir, taken))
    }

    /// Moves a process into the group; [`THIS_PROCESS`] needs no number.
    pub(super) fn add(&self, pid: u32) -> io::Result<()> {
        for dir in &self.dirs {
            host_files::write(dir.join("cgroup.procs"), pid.to_string())?;
        }
        Ok(())
    }

    /// The processes in the group; `None` if it also holds others than the task's.
    pub(super) fn processes(&self) -> Option<BTreeSet<i32>> {
        let dir = self.dirs.first().filter(|_| self.own)?;
        let text = host_files::read_to_string(dir.join("cgroup.procs")).ok()?;
        Some(text.lines().filter_map(|pid| pid.parse().ok()).collect())
    }

    /// Kills the processes in the task's own group, except this one. Returns whether there were any.
    pub(super) fn kill_others(&self) -> bool {
        let mut others = self.processes().unwrap_or_default();
        others.remove(&std::process::id().cast_signed());
        // A process of another PID namespace is listed as 0.
        let others = others.into_iter().filter_map(Pid::from_raw);
        // An error means that it has ended.
        let killed = others.filter(|pid| kill_process(*pid, Signal::KILL).is_ok());
        killed.count() > 0
    }

    /// Whether the kernel has killed a process because the group had reached its memory limit.
    pub(super) fn had_oom_kill(&self) -> bool {
        let files = ["memory.events", "memory.oom_control"];
        let texts = files.iter().filter_map(|name| self.file(name));
        let texts = texts.filter_map(|file| host_files::read_to_string(file).ok());
        let count = |text: String| {
            let mut counts = text.lines().filter_map(|l| l.strip_prefix("oom_kill "));
            counts.any(|count| count.trim() != "0")
        };
        self.own && texts.into_iter().any(count)
    }

    /// Removes the group, if it is the task's own and empty.
    pub(super) fn remove(&self) {
        for dir in self.dirs.iter().chain(&self.outer).filter(|_| self.own) {
            match host_files::remove_dir(dir) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => tracing::debug!(
                    target: "exec", dir = %dir.display(), %error, "could not remove a cgroup"
                ),
                Ok(()) | Err(_) => {}
            }
        }
    }
}
