//! Asks systemd for a cgroup: a transient scope with `Delegate=yes`.
//!
//! systemd writes the files of the scope's own group and leaves those below it to us. It keeps their
//! controllers enabled, and removes the unit with all its groups when the last process has ended. Each
//! task has its own scope, so agents share none, and none depends on the agent's unit.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

use super::{Cgroup, enable_controllers, words};
use crate::exec::fingerprint::find_program;
use tumen_env::real::host_files;
use tumen_env::{Clock, timeout};

/// Exists if systemd has booted the machine or container: sd_booted(3).
const BOOTED: &str = "/run/systemd/system";
/// How long systemd may take. `systemd-run` gives up after 25 s without a reply.
const START_MAX: Duration = Duration::from_secs(30);
/// The group of the supervisor, in the scope.
const SUPERVISOR: &str = "supervisor";
/// The longest part of a unit's name that comes from the task.
const NAME_MAX: usize = 120;
const PROPERTIES: [&str; 4] = [
    // It also keeps systemd from stopping the unit after an OOM kill.
    "Delegate=yes",
    "TasksMax=infinity",
    // At shutdown the agent may still drain its node. A scope has no main process, so stopping it or
    // its slice kills nothing.
    "DefaultDependencies=no",
    "KillMode=process",
];

#[derive(Debug, thiserror::Error)]
pub(super) enum ScopeError {
    #[error("systemd-run failed: {0}")]
    Refused(String),
    #[error("systemd did not respond within {START_MAX:?}")]
    Timeout,
    #[error("the scope is not at {} for this agent", .0.display())]
    Elsewhere(PathBuf),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// A slice in which systemd makes scopes for this agent.
pub(super) struct Slice {
    name: String,
    /// The mount point of the tree.
    root: PathBuf,
    systemd_run: PathBuf,
}

/// A new scope. Until this is dropped, a process that does nothing keeps it from ending.
pub(in crate::exec) struct Scope {
    pub(super) dir: PathBuf,
    _holder: Child,
}

/// The slice that a cgroup's path stands for: its name alone, or systemd's path for it, where each
/// dash in the name is a level.
pub(super) fn slice_name(path: &str) -> Option<&str> {
    let name = path.rsplit('/').next()?;
    let stem = name.strip_suffix(".slice")?;
    let is_word = |word: &str| !word.is_empty() && word.chars().all(is_of_unit_name);
    let above = stem.match_indices('-').map(|(at, _)| &stem[..at]);
    let levels: Vec<String> = above.chain([stem]).map(|s| format!("{s}.slice")).collect();
    (stem.split('-').all(is_word) && (path == name || path == levels.join("/"))).then_some(name)
}

fn is_of_unit_name(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.')
}

/// The name of a scope. `serial` tells it from that of the task's last run, which may still be there.
pub(super) fn unit_name(task: &str, serial: i64) -> String {
    let task = task.chars().take(NAME_MAX);
    let task: String = task
        .map(|c| if is_of_unit_name(c) { c } else { '_' })
        .collect();
    format!("tumen-{task}-{serial:x}.scope")
}

/// The group of version 2 in the text of `/proc/PID/cgroup`, relative to the root.
pub(super) fn unified_path(text: &str) -> Option<&str> {
    text.lines().find_map(|line| line.strip_prefix("0::/"))
}

impl Slice {
    /// `None` if `path` is no slice, or if there is no systemd that this agent may ask.
    pub(super) fn find(root: &Path, path: &str) -> Option<Self> {
        let may_ask = host_files::is_dir(BOOTED) && rustix::process::geteuid().is_root();
        Some(Self {
            name: slice_name(path).filter(|_| may_ask)?.to_string(),
            root: root.to_path_buf(),
            systemd_run: find_program("systemd-run")?,
        })
    }

    /// Starts a scope. `weight`: its share of CPU time; `None` for the default.
    pub(super) async fn start_scope(
        &self,
        clock: &dyn Clock,
        unit: &str,
        weight: Option<u32>,
    ) -> Result<Scope, ScopeError> {
        let started = timeout(clock, START_MAX, self.run_holder(unit, weight)).await;
        let (holder, dir) = started.map_err(|_| ScopeError::Timeout)??;
        let members = words(&dir.join("cgroup.procs")).unwrap_or_default();
        let Some(pid) = holder.id().filter(|pid| members.contains(&pid.to_string())) else {
            return Err(ScopeError::Elsewhere(dir));
        };
        let scope = Scope {
            dir,
            _holder: holder,
        };
        // A group has either processes or children with controllers.
        scope.supervisor().create(None)?;
        scope.supervisor().add(pid)?;
        enable_controllers(&scope.dir)?;
        Ok(scope)
    }

    /// Runs `cat` in a new scope. It prints its cgroup, and waits for input that ends with the agent.
    /// For root, `systemd-run` needs no D-Bus daemon, unlike `busctl`.
    async fn run_holder(
        &self,
        unit: &str,
        weight: Option<u32>,
    ) -> Result<(Child, PathBuf), ScopeError> {
        let mut holder = Command::new(&self.systemd_run)
            .args([
                "--scope",
                "--quiet",
                "--collect",
                "--description=Tumen task",
            ])
            .args([format!("--unit={unit}"), format!("--slice={}", self.name)])
            .args(PROPERTIES.map(|property| format!("--property={property}")))
            .args(weight.map(|weight| format!("--property=CPUWeight={weight}")))
            .args(["cat", "/proc/self/cgroup", "-"])
            .env_clear()
            .envs(std::env::var_os("PATH").map(|path| ("PATH", path)))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        if let Some(output) = holder.stdout.as_mut() {
            let mut lines = BufReader::new(output).lines();
            while let Some(line) = lines.next_line().await? {
                if let Some(path) = unified_path(&line) {
                    let dir = self.root.join(path);
                    return Ok((holder, dir));
                }
            }
        }
        let ended = holder.wait_with_output().await?;
        let reason = String::from_utf8_lossy(&ended.stderr);
        Err(ScopeError::Refused(reason.trim().to_string()))
    }
}

impl Scope {
    /// The group for the task's supervisor, which keeps the scope from ending after this is dropped.
    pub(super) fn supervisor(&self) -> Cgroup {
        Cgroup::new([self.dir.join(SUPERVISOR)])
    }
}
