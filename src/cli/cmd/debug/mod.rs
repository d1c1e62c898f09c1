//! `operator debug`: collects what is needed to find a problem.

mod agents;

use std::fs::{DirBuilder, File};
use std::io::{self, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, timeout_at};

use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext, OK};
use crate::http_client::{ApiError, Client, Response, Stream};
use crate::private_file;
use crate::values;
use agents::{Agent, AgentFlags};
use tumen_env::files::archive::pack_files;
use tumen_model::text::secrets::without_url_secrets;

/// What is read once: the files, and the paths of the API. None of it has environment variables, the
/// contents of variables, or the output of tasks.
const STATE: &[(&str, &str)] = &[
    ("agent.json", "/v1/agent/self"),
    ("members.json", "/v1/agent/members"),
    ("leader.json", "/v1/status/leader"),
    ("raft.json", "/v1/operator/raft/configuration"),
    ("autopilot.json", "/v1/operator/autopilot/health"),
    ("scheduler.json", "/v1/operator/scheduler/configuration"),
    ("namespaces.json", "/v1/namespaces"),
    ("node-pools.json", "/v1/node/pools"),
    ("nodes.json", "/v1/nodes?resources=true&os=true"),
    ("jobs.json", "/v1/jobs"),
    ("allocations.json", "/v1/allocations?resources=true"),
    ("evaluations.json", "/v1/evaluations"),
    ("deployments.json", "/v1/deployments"),
    ("services.json", "/v1/services"),
    ("volumes.json", "/v1/volumes?type=host"),
];

/// What is read once from each agent, besides its CPU profile.
const OF_AGENT: &[(&str, &str)] = &[
    ("agent-host.json", "/v1/agent/host"),
    ("goroutine.prof", "/v1/agent/pprof/goroutine"),
    ("goroutine-debug2.txt", "/v1/agent/pprof/goroutine?debug=2"),
];

/// Collect information about a problem
///
/// Records the logs of servers and nodes and the metrics of the agent for a while. Writes them to an
/// archive with profiles, data of the hosts, and lists of servers, nodes, jobs and allocations. The archive
/// has no variables, no environment of tasks and none of their output; it does have names and addresses.
/// Profiles and data of hosts need a token, or `enable_debug` where access is not controlled. Ctrl-C ends
/// the recording early.
#[derive(Debug, clap::Args)]
pub struct DebugArgs {
    /// How long to record
    #[arg(long, value_name = "DURATION", default_value = "2m", value_parser = values::duration)]
    duration: Duration,
    /// Time between two records of the metrics
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = values::duration)]
    interval: Duration,
    /// Lowest level of the log: trace, debug, info, warn or error
    #[arg(long, value_name = "LEVEL", default_value = "debug")]
    log_level: String,
    /// Length of the CPU profiles, in whole seconds
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = values::duration)]
    pprof_duration: Duration,
    #[command(flatten)]
    agents: AgentFlags,
    /// Read the lists from any server, even without a leader
    #[arg(long)]
    stale: bool,
    /// Write a directory below this one instead of an archive
    #[arg(long, value_name = "PATH")]
    output: Option<String>,
    #[command(flatten)]
    general: GeneralFlags,
}

/// The files of an archive.
#[derive(Default)]
struct Bundle {
    files: Vec<(String, Vec<u8>)>,
    errors: String,
}

impl Bundle {
    /// Adds a response, or its error.
    fn add(&mut self, file: String, response: Result<Response, ApiError>) {
        match response {
            // Events of earlier versions have the whole sources of artifacts.
            Ok(response) if file.ends_with(".json") => {
                let text = without_url_secrets(&String::from_utf8_lossy(&response.body));
                self.files.push((file, text.into_bytes()));
            }
            Ok(response) => self.files.push((file, response.body.to_vec())),
            Err(error) => self.failed(&file, &error),
        }
    }

    fn failed(&mut self, file: &str, error: &ApiError) {
        self.errors.push_str(&format!("{file}: {error}\n"));
    }
}

/// A log that is being recorded.
struct Log {
    file: String,
    /// `None` after its end.
    stream: Option<Stream>,
    text: Vec<u8>,
}

impl Log {
    /// Opens the log of `agent`, or of the one that responds to the client.
    async fn open(client: &Client, agent: Option<&Agent>, level: &str) -> Result<Self, ApiError> {
        const PATH: &str = "/v1/agent/monitor";
        let (call, file) = match agent {
            Some(agent) => (
                agent.get(client, PATH),
                format!("{}/monitor.log", agent.dir),
            ),
            None => (client.get(PATH), "agent.log".to_owned()),
        };
        let stream = call.query("log_level", level).query("plain", true).stream();
        Ok(Self {
            file,
            stream: Some(stream.await?),
            text: Vec::new(),
        })
    }

    async fn read_until(&mut self, time: Instant) {
        while let Some(stream) = &mut self.stream {
            match timeout_at(time, stream.next()).await {
                Ok(Ok(Some(piece))) => self.text.extend_from_slice(&piece),
                Ok(_) => self.stream = None,
                Err(_) => return,
            }
        }
        tokio::time::sleep_until(time).await;
    }
}

pub fn debug(ctx: &mut Ctx, args: &DebugArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let log = client.block_on(Log::open(&client, None, &args.log_level));
    let mut logs = vec![log.context("Error reading the agent's log")?];
    let mut bundle = Bundle::default();
    let agents = args.agents.choose(&client, &mut bundle.errors)?;
    let created = jiff::Timestamp::from_second(ctx.now() / 1_000_000_000).unwrap_or_default();
    let name = format!("nomad-debug-{}", created.strftime("%Y-%m-%d-%H%M%SZ"));
    let failed = |error: io::Error| CommandError::new(format!("Error writing `{name}`: {error}"));
    let output = Output::create(args.output.as_deref(), &name).map_err(failed)?;
    for (file, path) in STATE {
        let call = client.get(*path).namespace("*");
        let call = call.query_opt("stale", args.stale.then_some(true));
        bundle.add((*file).to_string(), call.send());
    }
    let opened = agents
        .iter()
        .map(|agent| Log::open(&client, Some(agent), &args.log_level));
    for (agent, log) in agents.iter().zip(client.block_on(join_all(opened))) {
        logs.extend(log.map_err(|error| bundle.failed(&agent.dir, &error)));
    }
    let inspected = agents
        .iter()
        .map(|agent| inspect(&client, agent, args.pprof_duration));
    for (file, response) in client.block_on(join_all(inspected)).into_iter().flatten() {
        bundle.add(file, response);
    }
    ctx.println(format!(
        "Recording for {} seconds. Ctrl-C ends this early.",
        args.duration.as_secs()
    ));
    record(&client, args, logs, &mut bundle);
    if !bundle.errors.is_empty() {
        ctx.err.println(format!("Not read:\n{}", bundle.errors));
        let errors = std::mem::take(&mut bundle.errors);
        bundle.files.push(("errors.txt".to_string(), errors.into()));
    }
    let written = output.write(&name, &bundle.files).map_err(failed)?;
    ctx.println(format!("Created {}", written.display()));
    Ok(OK)
}

/// Reads the profiles of an agent and the data of its host; returns them with their files.
async fn inspect(
    client: &Client,
    agent: &Agent,
    profile: Duration,
) -> Vec<(String, Result<Response, ApiError>)> {
    let cpu = (agent.get(client, "/v1/agent/pprof/profile"))
        .query("seconds", profile.as_secs())
        .timeout(profile + Duration::from_secs(30));
    let calls = OF_AGENT
        .iter()
        .map(|(file, path)| (*file, agent.get(client, path)));
    let mut responses = Vec::new();
    for (file, call) in calls.chain([("profile.prof", cpu)]) {
        responses.push((format!("{}/{file}", agent.dir), call.send_async().await));
    }
    responses
}

/// Reads the logs and the metrics until the time is over or the user ends it.
fn record(client: &Client, args: &DebugArgs, mut logs: Vec<Log>, bundle: &mut Bundle) {
    let end = Instant::now() + args.duration;
    let interval = args.interval.max(Duration::from_secs(1));
    let mut interrupted = false;
    for number in 0.. {
        let next = (Instant::now() + interval).min(end);
        let metrics = client.get("/v1/metrics").send();
        bundle.add(format!("metrics/{number:04}.json"), metrics);
        client.block_on(async {
            tokio::select! {
                _ = tokio::signal::ctrl_c() => interrupted = true,
                _ = join_all(logs.iter_mut().map(|log| log.read_until(next))) => {}
            }
        });
        if interrupted || Instant::now() >= end {
            break;
        }
    }
    bundle
        .files
        .extend(logs.into_iter().map(|log| (log.file, log.text)));
}

/// Where the files go. Only their owner can read them.
enum Output {
    Archive(PathBuf, File),
    Directory(PathBuf),
}

impl Output {
    /// Creates it before the recording, so that an error comes at once.
    fn create(parent: Option<&str>, name: &str) -> io::Result<Self> {
        if let Some(parent) = parent {
            let dir = Path::new(parent).join(name);
            let mut builder = DirBuilder::new();
            builder.recursive(true).mode(0o700);
            builder.create(&dir)?;
            return Ok(Self::Directory(dir));
        }
        let path = PathBuf::from(format!("{name}.tar.gz"));
        let file = private_file::create(&path)?;
        Ok(Self::Archive(path, file))
    }

    fn write(self, name: &str, files: &[(String, Vec<u8>)]) -> io::Result<PathBuf> {
        match self {
            Self::Directory(dir) => {
                for (file, content) in files {
                    let path = dir.join(file);
                    std::fs::create_dir_all(path.parent().unwrap_or(&dir))?;
                    private_file::replace(path, content)?;
                }
                Ok(dir)
            }
            Self::Archive(path, mut archive) => {
                let files = files.iter();
                let files: Vec<_> = files
                    .map(|(f, c)| (format!("{name}/{f}"), &c[..]))
                    .collect();
                let packed = pack_files(
                    files
                        .iter()
                        .map(|(file, content)| (file.as_str(), *content)),
                )?;
                archive.write_all(&packed)?;
                Ok(path)
            }
        }
    }
}
