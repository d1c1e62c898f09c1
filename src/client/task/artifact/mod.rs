//! Downloads the artifacts of a task before it starts.
//!
//! Each artifact is fetched and unpacked by a [process](sandbox) of its own, which has no rights but to write
//! to an empty directory. The agent then moves the result to its destination, within the directory
//! of the allocation.

mod netrc;
mod place;
mod request;
mod sandbox;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::Command;

use tumen_drivers::task_env::TaskEnv;
use tumen_drivers::{EventSink, TaskDirs, agent_home, user_ids};
use tumen_env::files::alloc_fs::{AllocFs, FsError, RootedPath};
use tumen_env::net::outgoing::PROXY_VARIABLES;
use tumen_env::real::{Opened, host_files};
use tumen_env::{Env, timeout};
use tumen_model::error_chain;
use tumen_model::job::Task;
use tumen_model::job::artifact::{Artifact, Protocol, Source};
use tumen_model::text::secrets::{is_secret_variable, url_without_secrets, without_url_secrets};

pub use request::{ExtraPath, Limits};
use request::{Failure, Isolation, Message, Request};
pub use sandbox::{FETCH_ARTIFACT, fetch_artifact_main};

/// How many artifacts of a task are downloaded at once.
const PARALLEL_MAX: usize = 3;
/// The pauses between the attempts to download an artifact.
const RETRY_PAUSES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(4)];
/// When the first event about the progress is sent; each pause is twice as long as the last.
const PROGRESS_AFTER: Duration = Duration::from_secs(10);
/// The user `nobody` where the machine does not define it.
const NOBODY: (u32, u32) = (65534, 65534);

/// How this node downloads artifacts: `client { artifact { … } }`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ArtifactOptions {
    /// This program.
    pub program: PathBuf,
    pub limits: Limits,
    /// Whether the processes can read only what they need.
    pub closes_files: bool,
    /// What they can use in addition.
    pub extra_paths: Vec<ExtraPath>,
    /// The variables that they inherit from the agent.
    pub variables: Vec<String>,
}

impl Default for ArtifactOptions {
    fn default() -> Self {
        Self {
            // This stays the same program when its file is replaced by a newer one.
            program: PathBuf::from("/proc/self/exe"),
            limits: Limits::default(),
            closes_files: true,
            extra_paths: Vec::new(),
            variables: Vec::new(),
        }
    }
}

impl ArtifactOptions {
    /// Whether the variables include a proxy that is set.
    fn names_proxy(&self) -> bool {
        let mut names = self.variables.iter();
        names.any(|name| is_proxy_variable(name) && std::env::var_os(name).is_some())
    }

    /// The names of the variables that the processes get. Those of proxies are among them, unless the
    /// configuration chooses.
    fn inherited(&self) -> impl Iterator<Item = &str> {
        let named = self.variables.iter().map(String::as_str);
        let proxies = (!self.names_proxy()).then_some(PROXY_VARIABLES.as_flattened());
        let named = named.filter(|name| !is_secret_variable(name));
        named.chain(proxies.unwrap_or_default().iter().copied())
    }
}

/// Whether the value of a variable is the URL of a proxy.
fn is_proxy_variable(name: &str) -> bool {
    let known = ["ALL_PROXY", "HTTP_PROXY", "HTTPS_PROXY"];
    known.iter().any(|known| known.eq_ignore_ascii_case(name))
}

/// The download of one artifact to a directory.
type Download<'a> = BoxFuture<'a, Result<(&'a Artifact, RootedPath), String>>;

/// The artifacts of a task that starts.
pub(crate) struct ArtifactDownloads<'a> {
    pub(crate) env: &'a Env,
    pub(crate) fs: &'a dyn AllocFs,
    pub(crate) options: &'a ArtifactOptions,
    pub(crate) task: &'a Task,
    pub(crate) dirs: &'a TaskDirs,
    /// What the artifacts refer to, with the paths of the host.
    pub(crate) values: TaskEnv,
    pub(crate) events: &'a EventSink,
}

impl ArtifactDownloads<'_> {
    /// Downloads all, unless that was done before an earlier start.
    pub(crate) async fn run(&self) -> Result<(), String> {
        let done = self.private("done")?;
        if self.fs.stat(&done).await.is_ok() {
            return Ok(());
        }
        let text = "Client is downloading artifacts";
        self.events
            .send_as("Downloading Artifacts", text, BTreeMap::new());
        self.download_all().await?;
        let marked = self.fs.write(&done, b"", 0o600).await;
        marked.map_err(|error| error_chain(&error))
    }

    /// A path among the agent's files, which no task reaches.
    fn private(&self, path: &str) -> Result<RootedPath, String> {
        let path = self.dirs.private(&format!("artifacts/{path}"));
        path.map_err(|error| error_chain(&error))
    }

    async fn download_all(&self) -> Result<(), String> {
        let fs = self.fs;
        // An earlier attempt may have been interrupted.
        let shown = |error: FsError| error_chain(&error);
        fs.remove_all(&self.private("")?).await.map_err(shown)?;
        let dir = self.private("")?;
        fs.create_dir_all(&dir, 0o700).await.map_err(shown)?;
        let artifacts = self.task.artifacts.iter().enumerate();
        let downloads = artifacts.map(|(index, artifact)| self.begin(index, artifact));
        let downloads: Vec<Download<'_>> = downloads.collect();
        let mut downloads = stream::iter(downloads).buffered(PARALLEL_MAX);
        while let Some(downloaded) = downloads.next().await {
            let (artifact, dir) = downloaded?;
            let destination = self.values.interpolate(&artifact.destination);
            let placed = place::place(self, &dir, &destination, artifact.mode).await;
            placed.map_err(|why| format!("could not write to {destination:?}: {why}"))?;
            fs.remove_all(&dir).await.map_err(shown)?;
        }
        Ok(())
    }

    fn begin<'b>(&'b self, index: usize, artifact: &'b Artifact) -> Download<'b> {
        Box::pin(async move {
            let downloaded = self.download(index, artifact).await;
            let source = url_without_secrets(&artifact.source);
            let dir = downloaded.map_err(|why| {
                let why = without_url_secrets(&why);
                format!("failed to download {source:?}: {why}")
            })?;
            Ok((artifact, dir))
        })
    }

    /// Downloads one artifact; returns the directory with its process's files.
    async fn download(&self, index: usize, artifact: &Artifact) -> Result<RootedPath, String> {
        let request = self.request(artifact)?;
        let mut pauses = RETRY_PAUSES.into_iter();
        loop {
            let dir = self.private(&index.to_string())?;
            match self.attempt(&request, &dir).await {
                Ok(()) => {
                    if artifact.chown {
                        self.give_to_user(&dir)?;
                    }
                    return Ok(dir);
                }
                Err(failure) => {
                    let pause = pauses.next().filter(|_| failure.transient);
                    let Some(pause) = pause else {
                        return Err(failure.message);
                    };
                    tracing::info!(
                        target: "client.artifact", task = %self.task.name,
                        source = %url_without_secrets(&artifact.source),
                        reason = %without_url_secrets(&failure.message), "trying again"
                    );
                    self.env.clock.sleep(pause).await;
                }
            }
        }
    }

    fn request(&self, artifact: &Artifact) -> Result<Request, String> {
        let options = self.options;
        let resolved = |map: &BTreeMap<String, String>| {
            let entries = map.iter();
            let entries = entries.map(|(k, v)| (k.clone(), self.values.interpolate(v)));
            entries.collect::<BTreeMap<_, _>>()
        };
        let source = self.values.interpolate(&artifact.source);
        let is_root = rustix::process::geteuid().is_root();
        let source = Source::parse(&source, &resolved(&artifact.options))?;
        Ok(Request {
            logins: netrc::logins(options, &source)?,
            source,
            mode: artifact.mode,
            headers: resolved(&artifact.headers),
            insecure: artifact.insecure,
            insists_on_proxy: options.names_proxy(),
            limits: options.limits,
            isolation: Isolation {
                user: is_root.then(nobody),
                files: options.closes_files,
                paths: options.extra_paths.clone(),
            },
            known_hosts: known_hosts(),
        })
    }

    /// Runs the process in the new directory `dir`.
    async fn attempt(&self, request: &Request, dir: &RootedPath) -> Result<(), Failure> {
        let fs = self.fs;
        let shown = |error: FsError| error_chain(&error);
        fs.remove_all(dir).await.map_err(shown)?;
        fs.create_dir_all(dir, 0o700).await.map_err(shown)?;
        let path = dir.joined();
        if let Some((user, group)) = request.isolation.user {
            let given = Opened::find(dir).map_err(shown)?.give_to(user, group);
            given.map_err(|error| format!("could not prepare {}: {error}", path.display()))?;
        }
        let limit = match request.source.protocol {
            Protocol::Git => request.limits.git_time,
            Protocol::S3 => request.limits.s3_time,
            Protocol::Http | Protocol::File => request.limits.http_time,
        };
        let run = timeout(&*self.env.clock, limit, self.run_process(request, &path)).await;
        run.unwrap_or_else(|_| Err(format!("it took longer than {limit:?}").into()))
    }

    /// Dropping the future ends the process, because its input ends.
    async fn run_process(&self, request: &Request, dir: &Path) -> Result<(), Failure> {
        let options = self.options;
        let variables = options.inherited();
        let variables = variables.filter_map(|name| Some((name, std::env::var_os(name)?)));
        let mut child = Command::new(&options.program)
            .arg(FETCH_ARTIFACT)
            .env_clear()
            .env(
                "PATH",
                "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
            )
            .envs(variables)
            .envs(tumen_drivers::panic_log::inherited())
            .current_dir(dir)
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .map_err(|error| format!("could not start the download: {error}"))?;
        let (Some(mut input), Some(output)) = (child.stdin.take(), child.stdout.take()) else {
            return Err("the download has no input or output".to_string().into());
        };
        let mut line = serde_json::to_vec(request).map_err(|error| error.to_string())?;
        line.push(b'\n');
        let written = input.write_all(&line).await;
        written.map_err(|error| format!("could not start the download: {error}"))?;
        let result = self.follow(request, BufReader::new(output)).await;
        drop(input);
        if let Err(error) = child.wait().await {
            tracing::warn!(target: "client.artifact", %error, "could not wait for a download");
        }
        result
    }

    /// Reads the messages of the process until its last one.
    async fn follow(
        &self,
        request: &Request,
        output: impl tokio::io::AsyncBufRead + Send + Unpin,
    ) -> Result<(), Failure> {
        let clock = &*self.env.clock;
        let (mut next, mut pause) = (clock.now() + PROGRESS_AFTER, PROGRESS_AFTER);
        let mut lines = output.lines();
        while let Ok(Some(line)) = lines.next_line().await {
            match serde_json::from_str(&line) {
                Ok(Message::Done) => return Ok(()),
                Ok(Message::Failed(failure)) => return Err(failure),
                Ok(Message::Progress { bytes, total }) if clock.now() >= next => {
                    pause *= 2;
                    next = clock.now() + pause;
                    let text = progress_text(&request.source.filename, bytes, total);
                    let kind = "Downloading Artifacts";
                    self.events.send_as(kind, text, BTreeMap::new());
                }
                Ok(Message::Progress { .. }) => {}
                Ok(Message::Warning(text)) => {
                    let text = format!("{}: {text}", request.source.filename);
                    let kind = "Downloading Artifacts";
                    self.events.send_as(kind, text, BTreeMap::new());
                }
                Err(error) => return Err(format!("unexpected output: {error}").into()),
            }
        }
        Err("the process that downloads it ended".to_string().into())
    }

    /// Gives what was downloaded to the task's user. Nobody else can enter the directory yet.
    fn give_to_user(&self, dir: &RootedPath) -> Result<(), String> {
        let user = self.values.interpolate(&self.task.user);
        let Some((user, group)) = user_and_group(&user)? else {
            return Ok(());
        };
        let out = Opened::find(&dir.join(request::OUT)).map_err(|error| error_chain(&error))?;
        let given = out.give_to(user, group);
        given.map_err(|error| format!("could not change the owner: {error}"))
    }
}

fn progress_text(name: &str, bytes: u64, total: Option<u64>) -> String {
    let mb = |bytes: u64| bytes >> 20;
    match total {
        Some(total) => format!("{} of {} MB of {name} are downloaded", mb(bytes), mb(total)),
        None => format!("{} MB of {name} are downloaded", mb(bytes)),
    }
}

/// The ids of a user: a name of this node, `uid`, or `uid:gid` as Docker takes it.
fn user_and_group(user: &str) -> Result<Option<(u32, u32)>, String> {
    let (uid, gid) = user.split_once(':').unwrap_or((user, user));
    match (uid.parse(), gid.parse()) {
        (Ok(uid), Ok(gid)) => Ok(Some((uid, gid))),
        _ => user_ids(user).map_err(|error| error.message),
    }
}

fn nobody() -> (u32, u32) {
    user_ids("nobody").ok().flatten().unwrap_or(NOBODY)
}

/// The SSH host keys that the agent's user trusts.
fn known_hosts() -> String {
    let file = agent_home().map(|home| home.join(".ssh/known_hosts"));
    let hosts = file.and_then(|file| host_files::read_to_string(file).ok());
    hosts.unwrap_or_default()
}
