//! Starts a task: prepares its directory and starts its supervisor.

use std::io;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

use super::launch::LaunchSpec;
use super::orphans::kill_supervised;
use super::records::{EARLIER, SUPERVISOR, read, read_earlier, read_supervised};
use super::supervisor::{
    EXIT_FILE, LaunchResult, PROCESS_FILE, SPEC_FILE, SUPERVISE, SupervisedTask,
};
use super::{CONTEXT_FILE, ExecDriver, Kind, RunningTask, TaskContext, key};
use crate::{DriverState, EventSink, StartError, TaskDirs, TaskHandle, TaskSpec};
use tumen_env::real::{Opened, host_files};
use tumen_env::timeout;
use tumen_model::error_chain;

/// How long a supervisor may take to start its command.
const START_MAX: Duration = Duration::from_secs(30);

impl ExecDriver {
    pub(super) async fn start_task(
        &self,
        spec: TaskSpec,
        events: EventSink,
    ) -> Result<TaskHandle, StartError> {
        let dir = spec.dirs.private(SUPERVISOR);
        let dir = dir.and_then(|dir| Opened::find_or_create(&dir, 0o700).map(|_| dir.joined()));
        let mut dir = dir.map_err(|error| StartError::recoverable(error_chain(&error)))?;
        let mut launch = self.plan(&spec, &dir)?;
        let earlier = spec.dirs.task.join(EARLIER);
        let name = format!("{}.{}", spec.alloc, spec.task);
        let (task, cgroup) = if let Some(task) = self.take_over(&dir, read_supervised(&dir)).await {
            self.protect_earlier(&name, task.supervisor()).await;
            let saved = read::<TaskContext>(&dir, CONTEXT_FILE);
            (task, saved.and_then(|context| context.cgroup))
        } else if let Some(task) = self.take_over(&earlier, read_earlier(&earlier)).await {
            self.protect_earlier(&name, task.supervisor()).await;
            dir = earlier;
            // The task can write the context there.
            let named = launch.context().cgroup;
            (task, named.or_else(|| self.earlier_cgroup(&spec)))
        } else {
            let _scope = self.place(&spec, &mut launch, &events).await;
            let task = if self.kind == Kind::ConnectProxy {
                self.launch_proxy(&spec.dirs, &dir, &launch).await?
            } else {
                self.launch(&spec.dirs, &dir, &launch).await?
            };
            (task, launch.context().cgroup)
        };
        let handle = TaskHandle {
            alloc: spec.alloc,
            task: spec.task.clone(),
            started_at: self.clock.wall(),
            logs: spec.log_target(),
            state: DriverState::RawExec {
                dir: dir.display().to_string(),
                pid: task.supervisor().pid,
                start_time: task.supervisor().start_time,
            },
        };
        let running = RunningTask {
            process: task.process(),
            sample: None,
            context: TaskContext {
                cgroup,
                ..launch.context()
            },
            env: launch.env,
        };
        self.running.lock().insert(key(&handle), running);
        Ok(handle)
    }

    /// Takes over the running process of an earlier agent that did not save the handle, or whose
    /// saved state was lost. A process without its supervisor is killed.
    async fn take_over(&self, dir: &Path, found: Option<SupervisedTask>) -> Option<SupervisedTask> {
        let previous = found?;
        if previous.supervisor().is_alive() && previous.process().is_alive() {
            tracing::info!(
                target: "raw_exec", dir = %dir.display(), "taking over the running process of the task"
            );
            return Some(previous);
        }
        match kill_supervised(&*self.clock, previous).await {
            Ok(true) => tracing::warn!(target: "raw_exec", "killed an orphaned task"),
            Ok(false) => {}
            Err(reason) => {
                tracing::warn!(target: "raw_exec", reason, "could not kill an orphaned supervisor");
            }
        }
        None
    }

    pub(super) async fn launch(
        &self,
        dirs: &TaskDirs,
        dir: &Path,
        spec: &LaunchSpec,
    ) -> Result<SupervisedTask, StartError> {
        write_spec(dir, spec).map_err(|e| {
            StartError::recoverable(format!("could not write {}: {e}", dir.display()))
        })?;
        if let Some(user) = &spec.user {
            grant_access(dirs, user.group, spec.isolation.is_none()).map_err(|e| {
                let task = dirs.task.display();
                StartError::recoverable(format!("could not open {task} to the task's user: {e}"))
            })?;
        }
        let launched = timeout(&*self.clock, START_MAX, self.run_supervisor(dir)).await;
        let launched = launched
            .map_err(|_| StartError::recoverable("the supervisor did not start the command"))??;
        match launched {
            LaunchResult::Running(task) => Ok(task),
            LaunchResult::Failed(reason) => Err(StartError::recoverable(reason)),
        }
    }

    async fn run_supervisor(&self, dir: &Path) -> Result<LaunchResult, StartError> {
        let failed = |e: io::Error| {
            StartError::recoverable(format!("could not run the task's supervisor: {e}"))
        };
        let mut child = Command::new(&self.program)
            .arg(SUPERVISE)
            .arg(dir)
            .env_clear()
            .envs(crate::panic_log::inherited())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .map_err(failed)?;
        let stdout = child.stdout.take().ok_or_else(|| {
            StartError::recoverable("the task's supervisor has no standard output")
        })?;
        let mut line = String::new();
        let read = BufReader::new(stdout).read_line(&mut line).await;
        read.map_err(failed)?;
        // The parent must wait for its child, which would remain a zombie otherwise.
        let token = self.tasks.token().clone();
        let reap = async move {
            if let Some(status) = token.run_until_cancelled(child.wait()).await {
                tracing::debug!(target: "raw_exec", status = ?status.ok(), "supervisor ended");
            }
        };
        if !self.tasks.spawn("raw_exec reap", reap) {
            return Err(StartError::recoverable("the agent is stopping"));
        }
        serde_json::from_str(&line).map_err(|_| {
            StartError::recoverable("the task's supervisor ended before it started the command")
        })
    }
}

/// Writes the launch spec for the supervisor. Only the agent may read it, since it contains the
/// environment of the task.
fn write_spec(dir: &Path, spec: &LaunchSpec) -> io::Result<()> {
    for stale in [EXIT_FILE, PROCESS_FILE] {
        match host_files::remove_file(dir.join(stale)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
    }
    let context = serde_json::to_vec(&spec.context())?;
    host_files::write(dir.join(CONTEXT_FILE), context)?;
    host_files::write_with_mode(dir.join(SPEC_FILE), &serde_json::to_vec(spec)?, 0o600)
}

/// Opens the task's directories, which only the agent can enter, to the group of the task. The
/// group may write there, but the sticky bit keeps it from replacing `local` and `secrets`. A task on
/// the host also needs the way there.
fn grant_access(dirs: &TaskDirs, group: u32, is_on_host: bool) -> io::Result<()> {
    let failed = |error| io::Error::other(error_chain(&error));
    if is_on_host {
        let root = Opened::find(&dirs.dir().whole()).map_err(failed)?;
        root.set_mode(0o711)?;
    }
    let task = dirs.own("").and_then(|task| Opened::find(&task));
    let task = task.map_err(failed)?;
    task.set_group(group)?;
    task.set_mode(0o1770)
}
