//! Finds the cgroup trees of the machine, and what they can limit.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use super::{Cgroup, LimitsError, enable_controllers, words};
use tumen_env::real::{MountEntry, host_files, own_mounts};

/// The controllers of version 1 in which tasks get a group. The last one has no limits; systemd
/// finds the processes of a service by it.
const CONTROLLERS: [&str; 6] = ["memory", "cpu", "cpuacct", CPUSET, "pids", "name=systemd"];
/// The controller that limits tasks to some CPU cores.
const CPUSET: &str = "cpuset";
/// The group for the processes of the container that the agent runs in.
const CONTAINER: &str = "init";

/// Whether the machine can enforce the limits of `exec` and `java` tasks for an agent that runs as
/// root. It changes nothing, and needs no root itself.
pub fn check_limits() -> Result<(), LimitsError> {
    Hierarchies::find()?.controllers("").check()
}

/// The cgroup trees of this machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::exec) enum Hierarchies {
    /// The mount points by controller.
    V1(BTreeMap<String, PathBuf>),
    V2(PathBuf),
}

/// Which limits a group can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Controllers {
    pub(super) cpu: bool,
    pub(super) memory: bool,
}

impl Controllers {
    /// Those of a group of version 2.
    pub(super) fn of(dir: &Path) -> Self {
        let listed = words(&dir.join("cgroup.controllers")).unwrap_or_default();
        Self {
            cpu: listed.contains("cpu"),
            memory: listed.contains("memory"),
        }
    }

    pub(super) fn check(self) -> Result<(), LimitsError> {
        match (self.cpu, self.memory) {
            (true, true) => Ok(()),
            (true, false) => Err(LimitsError::NoMemory),
            (false, true) => Err(LimitsError::NoCpu),
            (false, false) => Err(LimitsError::NoControllers),
        }
    }
}

impl Hierarchies {
    /// Finds the trees, or explains why tasks can have no group here.
    pub(in crate::exec) fn find() -> Result<Self, LimitsError> {
        Self::among(&own_mounts().map_err(LimitsError::Mounts)?)
    }

    pub(super) fn among(mounts: &[MountEntry]) -> Result<Self, LimitsError> {
        let mut found = BTreeMap::new();
        for mount in mounts.iter().filter(|m| m.kind == "cgroup") {
            for option in mount.options.split(',') {
                if CONTROLLERS.contains(&option) {
                    found.insert(option.to_string(), mount.path.clone());
                }
            }
        }
        // A later mount covers an earlier one.
        let writable = |path: &PathBuf| match mounts.iter().rfind(|m| m.path == *path) {
            Some(top) if top.flags.split(',').any(|flag| flag == "ro") => {
                Err(LimitsError::ReadOnly(path.clone()))
            }
            Some(_) | None => Ok(()),
        };
        let unified = mounts.iter().find(|m| m.kind == "cgroup2");
        match (found.get("memory"), found.get("cpu"), unified) {
            (Some(memory), Some(_), _) => {
                writable(memory)?;
                // systemd may find the processes of a service by it, even if it has no controllers.
                found.extend(unified.map(|mount| ("unified".to_string(), mount.path.clone())));
                Ok(Self::V1(found))
            }
            (Some(_), None, _) | (None, Some(_), _) => Err(LimitsError::NoControllers),
            (None, None, Some(unified)) => {
                writable(&unified.path)?;
                Ok(Self::V2(unified.path.clone()))
            }
            (None, None, None) => Err(LimitsError::NotMounted),
        }
    }

    /// The controllers of an existing group.
    pub(super) fn controllers(&self, path: &str) -> Controllers {
        match self {
            Self::V1(_) => Controllers {
                cpu: true,
                memory: true,
            },
            Self::V2(root) => Controllers::of(&root.join(path)),
        }
    }

    /// Creates the parent of all groups, where systemd does not.
    pub(super) fn prepare(&self, parent: &str) -> Result<(), LimitsError> {
        let prepare = || match self {
            Self::V1(_) => self.group(parent).create(None),
            Self::V2(root) => {
                vacate(root)?;
                let mut dir = root.clone();
                enable_controllers(&dir)?;
                for name in Path::new(parent) {
                    dir.push(name);
                    host_files::create_public_dir(&dir)?;
                    enable_controllers(&dir)?;
                }
                Ok(())
            }
        };
        prepare().map_err(|error| LimitsError::Create(parent.to_string(), error))
    }

    pub(super) fn group(&self, path: &str) -> Cgroup {
        match self {
            Self::V1(mounts) => Cgroup::new(mounts.values().map(|mount| mount.join(path))),
            Self::V2(root) => Cgroup::new([root.join(path)]),
        }
    }

    /// The root of the tree that limits tasks to some CPU cores.
    pub(in crate::exec) fn cpuset(self) -> Option<PathBuf> {
        match self {
            Self::V1(mut mounts) => mounts.remove(CPUSET),
            Self::V2(root) => Some(root),
        }
    }

    /// The existing group that a job names, by controller for version 1; `None` if it names none
    /// for this machine's version.
    pub(in crate::exec) fn named(
        &self,
        by_controller: &BTreeMap<String, String>,
        unified: &str,
    ) -> Result<Option<Cgroup>, String> {
        let below = |root: &Path, path: &str| {
            let path = Path::new(path);
            match path.strip_prefix(root) {
                Ok(_) => path.to_path_buf(),
                Err(_) => root.join(path.strip_prefix("/").unwrap_or(path)),
            }
        };
        let dirs: BTreeSet<PathBuf> = match self {
            Self::V2(_) if unified.is_empty() => return Ok(None),
            Self::V2(root) => BTreeSet::from([below(root, unified)]),
            Self::V1(_) if by_controller.is_empty() => return Ok(None),
            Self::V1(mounts) => {
                let found = by_controller.iter().map(|(controller, path)| {
                    // Controllers without a limit here have their usual place.
                    let usual = Path::new("/sys/fs/cgroup").join(controller);
                    below(mounts.get(controller).unwrap_or(&usual), path)
                });
                found.collect()
            }
        };
        match dirs
            .iter()
            .find(|dir| !host_files::exists(dir.join("cgroup.procs")))
        {
            Some(missing) => Err(format!("there is no cgroup {}", missing.display())),
            None => Ok(Some(Cgroup::existing(dirs))),
        }
    }
}

/// Moves the processes of the agent's container out of the container's topmost group, which can pass
/// on no controllers while it has any. Only the topmost group of the machine can do both.
fn vacate(root: &Path) -> io::Result<()> {
    if !host_files::exists(root.join("cgroup.type")) {
        return Ok(());
    }
    let processes = || words(&root.join("cgroup.procs"));
    if !processes()?.contains(&std::process::id().to_string()) {
        return Ok(());
    }
    let group = Cgroup::new([root.join(CONTAINER)]);
    group.create(None)?;
    // They may start others meanwhile. One that has ended is an error, and one that stays shows later.
    for _ in 0..5 {
        for pid in processes()?.iter().filter_map(|pid| pid.parse().ok()) {
            group.add(pid).unwrap_or_default();
        }
    }
    Ok(())
}
