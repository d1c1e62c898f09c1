//! Serves requests about the allocations of this node: files, logs, commands, usage, checks.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::oneshot;

use tumen_env::files::alloc_fs::{self, FsError, RootedPath};
use tumen_model::error_chain;
use tumen_model::{AllocId, Allocation, TaskPhase, Timestamp};
use tumen_rpc::node::{
    AllocStats, ExecOpen, ExecStream, FileInfo, FrameStream, HostStats, NodeApi, NodeError,
    NodeRequest, NodeResponse, StreamOpen,
};

use super::created_volumes::VolumeError;
use super::meta::MetaError;
use crate::Client;
use crate::alloc::runner::{AllocCommand, AllocState, CommandReply};
use tumen_drivers::logs::{LogReader, Output, stream_file, stream_logs};
use tumen_drivers::{Driver, DriverError, ExecRequest};

/// The maximum size of one read.
const READ_MAX: usize = 64 << 20;

impl NodeApi for Client {
    fn request(&self, request: NodeRequest) -> BoxFuture<'_, Result<NodeResponse, NodeError>> {
        async move {
            match request {
                NodeRequest::List { alloc, path } => self.list(alloc, &path).await,
                NodeRequest::Stat { alloc, path } => self.stat(alloc, &path).await,
                NodeRequest::ReadAt {
                    alloc,
                    path,
                    offset,
                    limit,
                } => self.read_at(alloc, &path, offset, limit).await,
                NodeRequest::Tree { alloc, path } => {
                    let inside = self.inside(alloc, &path).await?;
                    let found = self.context.fs.tree_entries(&inside).await;
                    Ok(NodeResponse::Tree(found.map_err(fs_error)?))
                }
                NodeRequest::ReadPart {
                    alloc,
                    path,
                    offset,
                    limit,
                } => {
                    let inside = self.inside(alloc, &path).await?;
                    let limit = usize::try_from(limit).unwrap_or(READ_MAX).min(READ_MAX);
                    let data = self.context.fs.read(&inside, offset, limit).await;
                    let data = Bytes::from(data.map_err(fs_error)?);
                    let crc32c = crc32c::crc32c(&data);
                    Ok(NodeResponse::Part { data, crc32c })
                }
                NodeRequest::Restart { alloc, task, all } => {
                    let command = |reply| AllocCommand::Restart { task, all, reply };
                    self.send_command(alloc, command).await
                }
                NodeRequest::Signal {
                    alloc,
                    task,
                    signal,
                } => {
                    let signal = signal_name(&signal)?;
                    let command = |reply| AllocCommand::Signal {
                        task,
                        signal,
                        reply,
                    };
                    self.send_command(alloc, command).await
                }
                NodeRequest::Stats { alloc } => {
                    self.alloc_stats(alloc).await.map(NodeResponse::Stats)
                }
                NodeRequest::Checks { alloc } => {
                    Ok(NodeResponse::Checks(self.state(alloc)?.checks))
                }
                NodeRequest::Host => Ok(NodeResponse::Host(self.host_usage().await)),
                NodeRequest::HostHistory => {
                    Ok(NodeResponse::History(self.usage.lock().sum([None])))
                }
                NodeRequest::AllocHistory(allocs) => Ok(NodeResponse::History(
                    self.usage.lock().sum(allocs.into_iter().map(Some)),
                )),
                NodeRequest::Gc { alloc } => {
                    self.state(alloc)?;
                    let collected = self.allocs.collect(alloc).await;
                    collected
                        .map_err(|why| NodeError::Failed(format!("allocation {alloc} {why}")))?;
                    Ok(NodeResponse::Done)
                }
                NodeRequest::GcAll => {
                    self.allocs.collect_all().await;
                    Ok(NodeResponse::Done)
                }
                NodeRequest::RouteTraffic => Ok(NodeResponse::RouteTraffic(self.route_traffic())),
                NodeRequest::PeerTraffic(service) => {
                    Ok(NodeResponse::PeerTraffic(self.peer_traffic(&service).await))
                }
                NodeRequest::Meta => Ok(self.metadata()),
                NodeRequest::Redirect(server) => {
                    self.api.redirect(server);
                    Ok(NodeResponse::Done)
                }
                NodeRequest::ForgetCluster => {
                    let forgotten = self.registration.forget_cluster().await;
                    forgotten.map_err(|error| NodeError::Failed(error_chain(&error)))?;
                    Ok(NodeResponse::Done)
                }
                NodeRequest::CreateVolume(mut volume) => {
                    // The node could not register with them.
                    if self.context.alloc_sync.level() < tumen_model::Level::VOLUME_TERMS {
                        volume.terms = Default::default();
                    }
                    let created = self.volumes.create(*volume).await;
                    created.map_err(volume_error)?;
                    Ok(NodeResponse::Done)
                }
                NodeRequest::DeleteVolume(id) => {
                    self.volumes.delete(id).await.map_err(volume_error)?;
                    Ok(NodeResponse::Done)
                }
                NodeRequest::Identity => Ok(NodeResponse::Identity(
                    self.registration.identity().claims().await?,
                )),
                NodeRequest::RenewIdentity => {
                    self.registration.identity().renew().await?;
                    Ok(NodeResponse::Done)
                }
                NodeRequest::SetMeta(changes) => match self.meta.change(&changes).await {
                    Ok(()) => Ok(self.metadata()),
                    Err(error @ MetaError::InvalidKey(_)) => {
                        Err(NodeError::BadRequest(error.to_string()))
                    }
                    Err(error @ MetaError::Save(_)) => Err(NodeError::Failed(error.to_string())),
                },
            }
        }
        .boxed()
    }

    fn stream(&self, open: StreamOpen) -> BoxFuture<'_, Result<FrameStream, NodeError>> {
        async move {
            let reader = |alloc: AllocId| LogReader {
                fs: self.context.fs.clone(),
                clock: self.context.env.clock.clone(),
                root: self.context.alloc_dirs.of(alloc),
            };
            match open {
                StreamOpen::Logs {
                    alloc,
                    task,
                    stderr,
                    follow,
                    from,
                } => {
                    self.require_started(alloc, &task)?;
                    let output = if stderr {
                        Output::Stderr
                    } else {
                        Output::Stdout
                    };
                    let (run, frames) = stream_logs(reader(alloc), task, output, from, follow);
                    self.spawn_stream("log-stream", run)?;
                    Ok(frames)
                }
                StreamOpen::File {
                    alloc,
                    path,
                    follow,
                    from,
                } => {
                    let inside = self.inside(alloc, &path).await?;
                    let info = self.context.fs.stat(&inside).await.map_err(fs_error)?;
                    if info.is_dir {
                        let text = format!("file {path:?} is a directory");
                        return Err(NodeError::BadRequest(text));
                    }
                    let target = inside.path.to_string_lossy().into_owned();
                    let (run, frames) = stream_file(reader(alloc), target, from, follow);
                    self.spawn_stream("file-stream", run)?;
                    Ok(frames)
                }
            }
        }
        .boxed()
    }

    fn exec(&self, open: ExecOpen) -> BoxFuture<'_, Result<ExecStream, NodeError>> {
        async move {
            if open.command.is_empty() {
                return Err(NodeError::BadRequest("command is not present".to_string()));
            }
            let state = self.state(open.alloc)?;
            let known = state
                .alloc
                .task_group()
                .is_some_and(|g| g.task(&open.task).is_some());
            if !known {
                return Err(NodeError::BadRequest(format!(
                    "unknown task name {:?}",
                    open.task
                )));
            }
            let handle = state.handles.get(&open.task).ok_or_else(|| {
                NodeError::BadRequest(format!("task {:?} is not running.", open.task))
            })?;
            let request = ExecRequest {
                command: open.command,
                tty: open.tty,
            };
            self.driver_of(&state, &open.task)?
                .exec(handle, request)
                .await
                .map_err(driver_error)
        }
        .boxed()
    }
}

/// Whether a path in an allocation's directory belongs to the secrets of a task or to the agent.
fn is_secret(alloc: &Allocation, path: &Path) -> bool {
    let mut parts = path.iter();
    let task = parts.next().and_then(OsStr::to_str);
    let dir = parts.next().and_then(OsStr::to_str);
    let is_task = |name| alloc.task_group().is_some_and(|g| g.task(name).is_some());
    task.is_some_and(is_task) && matches!(dir, Some("secrets" | "private"))
}

impl Client {
    fn state(&self, alloc: AllocId) -> Result<AllocState, NodeError> {
        self.allocs.state(alloc).ok_or_else(|| {
            NodeError::NotFound(format!("Unknown allocation {:?}", alloc.to_string()))
        })
    }

    fn driver_of(&self, state: &AllocState, task: &str) -> Result<Arc<dyn Driver>, NodeError> {
        let task = state.alloc.task_group().and_then(|group| group.task(task));
        let name = task.map_or("", |task| task.driver.as_str());
        let driver = self.context.drivers.get(name).cloned();
        driver.ok_or_else(|| NodeError::Failed(format!("no driver {name:?} here")))
    }

    fn metadata(&self) -> NodeResponse {
        let meta = self.meta.all();
        NodeResponse::Meta(meta.merged, meta.dynamic, meta.configured)
    }

    /// Runs the sender of a stream as a task of the client.
    fn spawn_stream(
        &self,
        name: &'static str,
        run: impl Future<Output = ()> + Send + 'static,
    ) -> Result<(), NodeError> {
        let token = self.tasks.token().clone();
        let started = self.tasks.spawn(name, async move {
            tokio::select! {
                biased;
                () = token.cancelled() => {}
                () = run => {}
            }
        });
        started
            .then_some(())
            .ok_or_else(|| NodeError::Failed("the client is shutting down".to_string()))
    }

    fn require_started(&self, alloc: AllocId, task: &str) -> Result<(), NodeError> {
        let state = self.state(alloc)?;
        if state
            .alloc
            .task_group()
            .is_none_or(|g| g.task(task).is_none())
        {
            return Err(NodeError::BadRequest(format!("unknown task name {task:?}")));
        }
        let state = state.task_states.get(task);
        if state.is_none_or(|s| s.started_at == Timestamp::UNSET) {
            let text = format!("task {task:?} not started yet. No logs available");
            return Err(NodeError::NotFound(text));
        }
        Ok(())
    }

    /// Resolves a path in an allocation's directory, with its links. Secrets cannot be read, nor what
    /// only the agent itself reads, such as the tokens of tasks.
    pub(crate) async fn inside(&self, alloc: AllocId, path: &str) -> Result<RootedPath, NodeError> {
        let state = self.state(alloc)?;
        let escapes = || NodeError::BadRequest(format!("Path escapes the alloc directory: {path}"));
        let root = self.context.alloc_dirs.of(alloc);
        let inside = root.following(path).map_err(|_| escapes())?.decoded();
        let check = |below: &Path| {
            if is_secret(&state.alloc, below) {
                let text = format!("Reading secret file prohibited: {path}");
                return Err(NodeError::BadRequest(text));
            }
            Ok(())
        };
        check(&inside.path)?;
        // A task may have created a link to what cannot be read.
        let inside = inside.resolved(&*self.context.fs).await.map_err(fs_error)?;
        check(&inside.path)?;
        Ok(inside)
    }

    async fn list(&self, alloc: AllocId, path: &str) -> Result<NodeResponse, NodeError> {
        let inside = self.inside(alloc, path).await?;
        let entries = self.context.fs.list(&inside).await.map_err(fs_error)?;
        Ok(NodeResponse::Files(
            entries.into_iter().map(file_info).collect(),
        ))
    }

    async fn stat(&self, alloc: AllocId, path: &str) -> Result<NodeResponse, NodeError> {
        let inside = self.inside(alloc, path).await?;
        let mut info = self.context.fs.stat(&inside).await.map_err(fs_error)?;
        // A link has its own name.
        if let Some(name) = Path::new(path).file_name() {
            info.name = name.to_string_lossy().into_owned();
        }
        Ok(NodeResponse::File(file_info(info)))
    }

    async fn read_at(
        &self,
        alloc: AllocId,
        path: &str,
        offset: u64,
        limit: u64,
    ) -> Result<NodeResponse, NodeError> {
        let inside = self.inside(alloc, path).await?;
        let info = self.context.fs.stat(&inside).await.map_err(fs_error)?;
        if info.is_dir {
            return Err(NodeError::BadRequest(format!(
                "file {path:?} is a directory"
            )));
        }
        let wanted = usize::try_from(limit).unwrap_or(READ_MAX).min(READ_MAX);
        let wanted = if wanted == 0 { READ_MAX } else { wanted };
        let data = self
            .context
            .fs
            .read(&inside, offset, wanted)
            .await
            .map_err(fs_error)?;
        Ok(NodeResponse::Data(Bytes::from(data)))
    }

    /// Sends a command to an allocation runner and waits for the result.
    async fn send_command(
        &self,
        alloc: AllocId,
        command: impl FnOnce(CommandReply) -> AllocCommand,
    ) -> Result<NodeResponse, NodeError> {
        self.state(alloc)?;
        let (reply, replied) = oneshot::channel();
        if !self.allocs.send(alloc, command(reply)) {
            return Err(NodeError::Failed("Task not running".to_string()));
        }
        match replied.await {
            Ok(Ok(())) => Ok(NodeResponse::Done),
            Ok(Err(reason)) => Err(NodeError::Failed(reason)),
            Err(_) => Err(NodeError::Failed("Task not running".to_string())),
        }
    }

    pub(crate) async fn host_usage(&self) -> HostStats {
        let core_mhz = self.node().core_mhz();
        self.host_stats.collect(core_mhz.into()).await
    }

    pub(crate) async fn alloc_stats(&self, alloc: AllocId) -> Result<AllocStats, NodeError> {
        let state = self.state(alloc)?;
        let running = |task: &String| {
            state
                .task_states
                .get(task)
                .is_some_and(|s| s.phase == TaskPhase::Running)
        };
        let mut tasks = BTreeMap::new();
        for (name, handle) in state.handles.iter().filter(|(name, _)| running(name)) {
            let stats = self
                .driver_of(&state, name)?
                .stats(handle)
                .await
                .map_err(driver_error)?;
            tasks.insert(name.clone(), stats);
        }
        let time = Timestamp(self.context.env.clock.wall());
        Ok(AllocStats { tasks, time })
    }
}

/// The full name of a signal that is given with or without `SIG`.
fn signal_name(name: &str) -> Result<String, NodeError> {
    let upper = name.to_uppercase();
    let full = if upper.starts_with("SIG") {
        upper
    } else {
        format!("SIG{upper}")
    };
    let known = super::fingerprint::SIGNALS.split(',').any(|s| s == full);
    match (name.is_empty(), known) {
        (true, _) => Ok("SIGKILL".to_string()),
        (false, true) => Ok(full),
        (false, false) => Err(NodeError::Failed(format!("invalid signal {name:?}"))),
    }
}

fn volume_error(error: VolumeError) -> NodeError {
    match error {
        VolumeError::Unknown => NodeError::NotFound(error.to_string()),
        VolumeError::Exists(_) | VolumeError::Invalid(_) | VolumeError::Unchangeable => {
            NodeError::BadRequest(error.to_string())
        }
        VolumeError::Files(_) | VolumeError::Save(_) => NodeError::Failed(error_chain(&error)),
    }
}

fn fs_error(error: FsError) -> NodeError {
    match error {
        FsError::NotFound(path) => {
            NodeError::NotFound(format!("stat {path}: no such file or directory"))
        }
        FsError::Escapes(path) => {
            NodeError::BadRequest(format!("Path escapes the alloc directory: {path}"))
        }
        FsError::Io { ref source, .. } => NodeError::Failed(format!("{error}: {source}")),
    }
}

fn driver_error(error: DriverError) -> NodeError {
    match error {
        DriverError::NotFound(text) => NodeError::NotFound(text),
        DriverError::Invalid(text) => NodeError::BadRequest(text),
        DriverError::Unsupported { .. } | DriverError::Failed(_) => {
            NodeError::Failed(error.to_string())
        }
    }
}

fn file_info(info: alloc_fs::FileInfo) -> FileInfo {
    FileInfo {
        mode: go_mode(info.mode),
        name: info.name,
        is_dir: info.is_dir,
        size: info.size,
        modified: Timestamp(info.modified),
    }
}

/// `st_mode` as Go prints it: `drwxr-xr-x`, `-rw-r--r--`, `prw-------`, `dtrwxrwxrwx`.
fn go_mode(mode: u32) -> String {
    let kind = match mode & 0o170_000 {
        0o040_000 => "d",
        0o120_000 => "L",
        0o010_000 => "p",
        0o140_000 => "S",
        0o020_000 => "Dc",
        0o060_000 => "D",
        _ => "",
    };
    let special = [(0o4000, 'u'), (0o2000, 'g'), (0o1000, 't')];
    let mut text = kind.to_string();
    text.extend(
        special
            .iter()
            .filter(|(bit, _)| mode & bit != 0)
            .map(|(_, c)| *c),
    );
    if text.is_empty() {
        text.push('-');
    }
    for shift in [6, 3, 0] {
        for (bit, letter) in [(4, 'r'), (2, 'w'), (1, 'x')] {
            text.push(if mode >> shift & bit != 0 {
                letter
            } else {
                '-'
            });
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn modes_are_printed_as_in_go() {
        assert_eq!(go_mode(0o040_755), "drwxr-xr-x");
        assert_eq!(go_mode(0o100_644), "-rw-r--r--");
        assert_eq!(go_mode(0o041_777), "dtrwxrwxrwx");
        assert_eq!(go_mode(0o010_600), "prw-------");
        assert_eq!(go_mode(0o140_666), "Srw-rw-rw-");
    }

    #[test]
    fn signals_have_names() {
        assert_eq!(signal_name("hup").unwrap(), "SIGHUP");
        assert_eq!(signal_name("SIGUSR1").unwrap(), "SIGUSR1");
        assert_eq!(signal_name("").unwrap(), "SIGKILL");
        assert!(signal_name("SIGNOPE").is_err());
    }
}
