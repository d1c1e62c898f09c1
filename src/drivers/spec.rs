//! The specification of a task for its driver, and the events that a driver sends while it starts
//! one.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::path::{Component, Path, PathBuf};

use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::SharedNetwork;
use super::handle::LogTarget;
use tumen_env::files::alloc_dir::{AllocDir, PRIVATE};
use tumen_env::files::alloc_fs::{FsError, RootedPath};
use tumen_env::real::Opened;
use tumen_model::cluster::cores::CoreSet;
use tumen_model::job::driver_config::DriverConfig;
use tumen_model::job::{LogConfig, Task};
use tumen_model::scheduling::resources::Dns;
use tumen_model::volume::VolumeMount;
use tumen_model::{AllocId, Allocation, NodeId};

/// A task to start. All `${…}` references are resolved.
#[derive(Clone, Debug, PartialEq)]
pub struct TaskSpec {
    pub alloc: AllocId,
    pub namespace: String,
    pub job_id: String,
    pub job_name: String,
    pub group: String,
    pub task: String,
    pub config: DriverConfig,
    pub env: BTreeMap<String, String>,
    pub resources: TaskResources,
    /// The ports of the group, and this task's own ports in the old syntax.
    pub ports: Vec<TaskPort>,
    /// The DNS settings of the group.
    pub dns: Option<Dns>,
    /// Whether the group has the network mode `none`.
    pub no_network: bool,
    /// The network of the group that the task joins.
    pub shared_network: Option<SharedNetwork>,
    /// Whether it is given names such as `db.service.consul`.
    pub uses_cluster_names: bool,
    pub dirs: TaskDirs,
    /// Empty: the user of the image or of the agent.
    pub user: String,
    /// Empty: the driver's default.
    pub kill_signal: String,
    pub logs: LogConfig,
    pub volumes: Vec<TaskVolume>,
    /// The ids of the NVIDIA GPUs that it has for itself.
    pub gpus: Vec<String>,
    /// The CPU cores that it has for itself. Empty: it may use any.
    pub cores: CoreSet,
    /// Whether its directory for secrets is a file system of its own.
    pub has_secrets_mount: bool,
}

/// A host volume that the task mounts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskVolume {
    /// The path on the host.
    pub source: String,
    pub mount: VolumeMount,
}

impl TaskSpec {
    /// The log files of this task.
    pub fn log_target(&self) -> LogTarget {
        LogTarget {
            dir: self.dirs.logs().display().to_string(),
            prefix: self.task.clone(),
            max_files: self.logs.max_files.max(1),
            max_file_bytes: u64::from(self.logs.max_file_size_mb.max(1)) << 20,
            disabled: self.logs.disabled,
        }
    }
}

/// The NVIDIA GPUs that the scheduler granted to `task`.
pub fn granted_gpus(alloc: &Allocation, task: &Task) -> Vec<String> {
    let granted = alloc.resources.tasks.get(&task.name);
    let devices = granted.into_iter().flat_map(|t| &t.devices);
    let gpus = devices.filter(|d| d.vendor == "nvidia" && d.kind == "gpu");
    gpus.flat_map(|d| &d.ids).cloned().collect()
}

/// The CPU cores that the scheduler granted to `task` alone.
pub fn granted_cores(alloc: &Allocation, task: &Task) -> CoreSet {
    let granted = alloc.resources.tasks.get(&task.name);
    granted.map(|t| t.cores.clone()).unwrap_or_default()
}

/// The resources of a task.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TaskResources {
    pub cpu_mhz: u32,
    pub memory_mb: u32,
    /// 0: same as `memory_mb`.
    pub memory_max_mb: u32,
}

impl TaskResources {
    /// What the scheduler granted to `task`, which may be less than the job asks for: memory above
    /// the reservation needs the cluster's permission.
    pub fn granted(alloc: &Allocation, task: &Task) -> Self {
        match alloc.resources.tasks.get(&task.name) {
            Some(granted) => Self {
                cpu_mhz: granted.cpu_mhz,
                memory_mb: granted.memory_mb,
                memory_max_mb: granted.memory_max_mb,
            },
            None => Self {
                cpu_mhz: task.resources.cpu_mhz,
                memory_mb: task.resources.memory_mb,
                memory_max_mb: 0,
            },
        }
    }
}

/// A port on the host that is reserved for the task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskPort {
    pub label: String,
    pub host_ip: String,
    pub host_port: u16,
    /// The port inside the container; 0: the same as on the host.
    pub to: u16,
    /// Whether it is defined in the task's own `network` block, the old syntax.
    pub legacy: bool,
}

impl TaskPort {
    /// The port inside the container.
    pub fn inside(&self) -> u16 {
        if self.to > 0 { self.to } else { self.host_port }
    }
}

/// The ports of the group, and those of `task` in the old syntax.
pub fn task_ports(alloc: &Allocation, task: Option<&str>) -> Vec<TaskPort> {
    let ports = alloc.resources.ports.iter();
    let own = ports.filter(|p| p.task.is_none() || p.task.as_deref() == task);
    own.map(|p| TaskPort {
        label: p.label.clone(),
        host_ip: p.host_ip.clone(),
        host_port: p.value,
        to: p.to,
        legacy: p.task.is_some(),
    })
    .collect()
}

/// The directory that the tasks of an allocation share.
pub(crate) const SHARED: &str = "alloc";

/// The directories of a task on the host. The driver may rely on their existence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskDirs {
    /// The way to the files. The paths are for the task, and for messages.
    dir: AllocDir,
    name: String,
    /// The allocation's directory, the parent of all others.
    pub root: PathBuf,
    /// Shared by the allocation's tasks.
    pub alloc: PathBuf,
    /// The task's own directory, with `local` and `secrets` in it.
    pub task: PathBuf,
    pub local: PathBuf,
    pub secrets: PathBuf,
}

impl TaskDirs {
    /// The directories of `task` in the allocation directory `root`.
    #[expect(clippy::disallowed_methods, reason = "forbidden in its turn")]
    pub fn under(root: impl Into<PathBuf>, task: &str) -> Self {
        Self::of(AllocDir::unchecked(root), task)
    }

    /// The directories of `task` in its allocation.
    pub fn of(dir: AllocDir, task: &str) -> Self {
        let root = dir.path().to_owned();
        let own = root.join(task);
        Self {
            dir,
            name: task.to_string(),
            alloc: root.join(SHARED),
            local: own.join("local"),
            secrets: own.join("secrets"),
            task: own,
            root,
        }
    }

    /// The allocation's directory.
    pub fn dir(&self) -> &AllocDir {
        &self.dir
    }

    /// A path below the task's directory, in which there must be no link.
    pub fn own(&self, path: &str) -> Result<RootedPath, FsError> {
        self.dir.at(self.name()?)?.below(path)
    }

    /// A path among the agent's files about the task, which no task reaches.
    pub fn private(&self, path: &str) -> Result<RootedPath, FsError> {
        self.dir.private().at(self.name()?)?.below(path)
    }

    /// Servers of earlier versions have accepted names that are no directory of their own.
    fn name(&self) -> Result<&str, FsError> {
        let name = self.name.as_str();
        if matches!(name, "" | "." | ".." | SHARED) || name.contains('/') {
            return Err(FsError::Escapes(name.to_string()));
        }
        Ok(name)
    }

    /// Accepts the place that links have led to from a path in the job: neither in another task nor
    /// in `private`, where earlier versions have their files about tasks that still run.
    pub fn check(&self, asked: &RootedPath, found: RootedPath) -> Result<RootedPath, FsError> {
        let top = found.path.iter().next();
        let is_top = |name: &str| top == Some(OsStr::new(name));
        let is_private = !is_top(SHARED) && found.path.iter().nth(1) == Some(OsStr::new(PRIVATE));
        let is_allowed = is_top(SHARED) || is_top(&self.name) || top == asked.path.iter().next();
        if is_private || !is_allowed {
            return Err(FsError::Escapes(asked.shown()));
        }
        Ok(found)
    }

    /// Opens a path in the allocation, through the links that [`Self::check`] accepts.
    pub(crate) fn open(&self, path: &RootedPath) -> Result<Opened, FsError> {
        let mut asked = path.clone();
        asked.no_links = false;
        let opened = Opened::find(&asked)?;
        self.check(path, opened.resolved()?)?;
        Ok(opened)
    }

    /// The place in the allocation of a path that is relative to the task's directory, or one of the
    /// host; `None` if it is outside. Links are not looked at.
    pub(crate) fn locate(&self, path: &Path) -> Option<RootedPath> {
        let full = normal(&self.task.join(path));
        let below = full.strip_prefix(normal(&self.root)).ok()?;
        self.dir.at(&below.to_string_lossy()).ok()
    }

    /// The paths for a task that runs in the host's file system.
    pub fn host_paths(&self) -> TaskPaths {
        TaskPaths {
            alloc: self.alloc.display().to_string(),
            local: self.local.display().to_string(),
            secrets: self.secrets.display().to_string(),
        }
    }

    /// The directory of the log files.
    pub fn logs(&self) -> PathBuf {
        self.alloc.join("logs")
    }
}

/// The path with `.` and `..` resolved as text.
pub(crate) fn normal(path: &Path) -> PathBuf {
    let mut clean = PathBuf::new();
    for part in path.components() {
        match part {
            Component::ParentDir => drop(clean.pop()),
            Component::CurDir => {}
            Component::Normal(_) | Component::RootDir | Component::Prefix(_) => clean.push(part),
        }
    }
    clean
}

/// The facts about the node that drivers need.
#[derive(Clone, Debug, PartialEq)]
pub struct NodeFacts {
    pub id: NodeId,
    pub name: String,
    /// The speed of one core, for usage in MHz.
    pub core_mhz: f64,
    /// The client's directory, in which drivers can keep small files.
    pub state_dir: PathBuf,
}

/// The maximum number of events that wait for the task runner.
const EVENTS_MAX: usize = 64;

/// An entry for the task's events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DriverEvent {
    /// `Driver`, or the step before the driver's start, such as `Template`.
    pub kind: &'static str,
    pub message: String,
    pub details: BTreeMap<String, String>,
}

/// Receives the events of a driver that starts a task, and notifies the driver when the start is
/// cancelled.
#[derive(Clone, Debug)]
pub struct EventSink {
    events: mpsc::Sender<DriverEvent>,
    cancellation: CancellationToken,
}

impl EventSink {
    /// A sink and the receiver of its events.
    pub fn new() -> (Self, mpsc::Receiver<DriverEvent>) {
        let (sender, receiver) = mpsc::channel(EVENTS_MAX);
        let sink = Self {
            events: sender,
            cancellation: CancellationToken::new(),
        };
        (sink, receiver)
    }

    /// Cancelled when the task should stop before it has started. The driver can then abandon long
    /// steps that need no clean-up.
    pub fn cancellation(&self) -> &CancellationToken {
        &self.cancellation
    }

    /// Sends an event. Never waits: if the queue is full, the event is dropped, since a task keeps
    /// only its last ten anyway.
    pub fn send(&self, message: impl Into<String>) {
        self.send_with(message, BTreeMap::new());
    }

    /// Sends an event with details for programs.
    pub fn send_with(&self, message: impl Into<String>, details: BTreeMap<String, String>) {
        self.send_as("Driver", message, details);
    }

    /// Sends an event of another kind than `Driver`.
    pub fn send_as(
        &self,
        kind: &'static str,
        message: impl Into<String>,
        details: BTreeMap<String, String>,
    ) {
        let event = DriverEvent {
            kind,
            message: message.into(),
            details,
        };
        if self.events.try_send(event).is_err() {
            tracing::debug!(target: "driver", "a task event was dropped");
        }
    }
}

/// The paths of a task's directories, as the task sees them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskPaths {
    pub alloc: String,
    pub local: String,
    pub secrets: String,
}

impl TaskPaths {
    /// The paths for a task with a root directory of its own.
    pub fn in_container() -> Self {
        Self {
            alloc: "/alloc".to_string(),
            local: "/local".to_string(),
            secrets: "/secrets".to_string(),
        }
    }
}
