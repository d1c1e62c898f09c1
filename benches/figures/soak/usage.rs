//! What the agents hold, as the kernel and they themselves report it.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Instant;

use serde_json::Value;
use tumen::env::task_list;

use super::output_of;
use super::testnet::{NAMES, RPC, SERF, SERVERS, Testnet, text};
use crate::agent::Agent;
use crate::{Result, http};

/// How many things of each kind there are. The kinds tell what has leaked.
pub(super) type Kinds = BTreeMap<String, usize>;

/// Things that are counted, by their name in the table.
pub(super) type Counts = Vec<(&'static str, Kinds)>;

/// The name of the threads of the main runtime.
const POOL_THREAD: &str = "tokio-rt-worker";

const STORE_FILE: &str = "file of a store";

/// The task in which a server works on a request of another agent.
const REQUEST_TASK: &str = "rpc api request";

/// Everything at one moment.
pub(super) struct Sample {
    pub(super) at: Instant,
    pub(super) agents: Vec<Usage>,
    pub(super) machine: Counts,
    pub(super) state: Counts,
}

pub(super) struct Usage {
    pub(super) name: &'static str,
    pub(super) counts: Counts,
    pub(super) peers: Peers,
    pub(super) pool_threads: u64,
    /// Anonymous memory, resident or swapped.
    pub(super) memory_kb: u64,
    /// The data directory without the stores.
    pub(super) disk_kb: u64,
    pub(super) store_kb: u64,
    /// How many files of the stores are open.
    pub(super) store_files: u64,
    /// 0 on clients.
    pub(super) raft_index: u64,
    pub(super) request_ids: u64,
}

/// What an agent holds for others. It depends on who has talked to whom, and on the server that each
/// client has chosen, so it is not among the counts that must stay the same.
#[derive(Default)]
pub(super) struct Peers {
    /// Descriptors of connections.
    pub(super) opened: usize,
    pub(super) accepted: usize,
    /// The tasks of opened connections, by peer and purpose.
    pub(super) pooled: Kinds,
    /// The tasks of accepted connections.
    pub(super) serving: usize,
    pub(super) requests: usize,
}

impl Sample {
    pub(super) fn take(net: &Testnet) -> Result<Self> {
        let agents = net.agents.iter().enumerate();
        Ok(Self {
            at: Instant::now(),
            agents: agents
                .map(|(index, agent)| Usage::of(index, agent))
                .collect::<Result<_>>()?,
            machine: net.machine.counts()?,
            state: vec![("rows", rows(net)?)],
        })
    }
}

impl Usage {
    fn of(index: usize, agent: &Agent) -> Result<Self> {
        // Before the requests below, which need descriptors themselves.
        let mut peers = Peers::default();
        let mut descriptors = descriptors(agent, &mut peers)?;
        let store_files = descriptors.remove(STORE_FILE).unwrap_or(0) as u64;
        let threads = entries(&agent.proc_dir().join("task"));
        let threads = threads.filter_map(|thread| fs::read_to_string(thread.join("comm")).ok());
        let mut threads = kinds(threads.map(|name| name.trim().to_owned()));
        let pool_threads = threads.remove(POOL_THREAD).unwrap_or(0) as u64;
        let metrics = http::text(agent.http, "/v1/metrics?format=prometheus")?;
        let metrics = metrics.lines().filter_map(|line| line.rsplit_once(' '));
        let metrics: BTreeMap<_, u64> = metrics
            .filter_map(|(name, value)| Some((name, value.parse().ok()?)))
            .collect();
        let is_server = index < SERVERS;
        let gauge = |name: &str| match metrics.get(name) {
            None if is_server => Err(format!("there is no metric {name}")),
            found => Ok(found.copied().unwrap_or(0)),
        };
        let (data, stores) = (agent.data_dir(), stores(agent));
        let files = walk(&data).into_iter();
        let files = Vec::from_iter(files.filter(|f| !stores.iter().any(|s| f.starts_with(s))));
        let names = files
            .iter()
            .filter_map(|file| file.strip_prefix(&data).ok());
        let counts = vec![
            ("other descriptors", descriptors),
            ("other threads", threads),
            ("async tasks", tasks(agent, &mut peers)?),
            (
                "child processes",
                Kinds::from([("any".to_owned(), agent.children()?)]),
            ),
            (
                "files and directories",
                kinds(names.map(|name| name.display().to_string())),
            ),
        ];
        Ok(Self {
            name: NAMES[index],
            counts,
            peers,
            pool_threads,
            store_files,
            memory_kb: memory_kb(agent)?,
            disk_kb: disk_kb(&files),
            store_kb: store_kb(agent),
            raft_index: gauge("tumen_raft_applied_index")?,
            request_ids: gauge("tumen_state_rows{table=\"Request\"}")?,
        })
    }
}

pub(super) fn memory_kb(agent: &Agent) -> Result<u64> {
    Ok(agent.memory_kb("RssAnon:")? + agent.memory_kb("VmSwap:")?)
}

/// The directories that grow up to a limit by design.
fn stores(agent: &Agent) -> [PathBuf; 3] {
    ["server/raft", "server/store", "client/store"].map(|dir| agent.data_dir().join(dir))
}

pub(super) fn store_kb(agent: &Agent) -> u64 {
    stores(agent).iter().map(|dir| disk_kb(&walk(dir))).sum()
}

fn disk_kb(files: &[PathBuf]) -> u64 {
    let sizes = files
        .iter()
        .filter_map(|file| fs::symlink_metadata(file).ok());
    sizes.map(|size| size.blocks() * 512).sum::<u64>() / 1000
}

/// The open descriptors, but for those that are added to `peers`.
fn descriptors(agent: &Agent, peers: &mut Peers) -> Result<Kinds> {
    let mut sockets = BTreeMap::new();
    for protocol in ["tcp", "tcp6", "udp", "udp6"] {
        let table = fs::read_to_string(agent.proc_dir().join("net").join(protocol));
        for row in table.iter().flat_map(|table| table.lines().skip(1)) {
            let fields = Vec::from_iter(row.split_whitespace());
            let port = |field: &str| u16::from_str_radix(&field[field.len() - 4..], 16);
            let ports = (port(fields[1])?, port(fields[2])?);
            sockets.insert(format!("socket:[{}]", fields[9]), (protocol, ports));
        }
    }
    let (mut own, stores) = (Vec::new(), stores(agent));
    for target in entries(&agent.proc_dir().join("fd")).filter_map(|fd| fs::read_link(fd).ok()) {
        let target = target.display().to_string();
        match sockets.get(&target) {
            Some((protocol, (port, 0))) => own.push(format!("{protocol} port {port}")),
            Some((_, (RPC | SERF, _))) => peers.accepted += 1,
            Some((_, (_, RPC | SERF))) => peers.opened += 1,
            Some((protocol, _)) => own.push(format!("{protocol} connection")),
            None if stores
                .iter()
                .any(|store| Path::new(&target).starts_with(store)) =>
            {
                own.push(STORE_FILE.to_owned())
            }
            None => own.push(target.replace(|c: char| c.is_ascii_digit(), "")),
        }
    }
    Ok(kinds(own))
}

/// The async tasks, but for those that are added to `peers`.
fn tasks(agent: &Agent, peers: &mut Peers) -> Result<Kinds> {
    let list = http::text(agent.http, "/v1/agent/pprof/goroutine?debug=1")?;
    let tasks = list.lines().filter(|line| line.starts_with("task "));
    let mut own = Vec::new();
    for (_, name) in tasks.filter_map(|line| line.split_once("]: ")) {
        match name.split(' ').collect::<Vec<_>>()[..] {
            ["rpc", "from", _] => peers.serving += 1,
            ["rpc", purpose, "to", _] if purpose != "stream" => {
                *peers.pooled.entry(name.to_owned()).or_default() += 1;
            }
            _ if name == REQUEST_TASK => peers.requests += 1,
            _ => own.push(task_list::kind(name)),
        }
    }
    if own.is_empty() {
        return Err(format!("the agent lists no tasks: {list}").into());
    }
    Ok(kinds(own))
}

/// The rows of a snapshot of the state, by table. Request ids are left out.
fn rows(net: &Testnet) -> Result<Kinds> {
    let dir = tempfile::tempdir()?;
    let file = dir.path().join("snapshot").display().to_string();
    let snapshot = |args: &[&str]| {
        let mut command = net.command(net.api());
        output_of(command.args(["operator", "snapshot"]).args(args).arg(&file))
    };
    snapshot(&["save"])?;
    let inspected: Value = serde_json::from_str(&snapshot(&["inspect", "-json"])?)?;
    let mut rows = Kinds::new();
    for table in inspected["Contents"].as_array().ok_or("no contents")? {
        let count = serde_json::from_value(table["Count"].clone())?;
        rows.insert(text(&table["Type"])?.to_owned(), count);
    }
    rows.remove("Request");
    Ok(rows)
}

pub(super) fn kinds(things: impl IntoIterator<Item = String>) -> Kinds {
    let mut kinds = Kinds::new();
    things
        .into_iter()
        .for_each(|thing| *kinds.entry(thing).or_default() += 1);
    kinds
}

/// What is in a directory, which may have been removed in the meantime.
pub(super) fn entries(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(dir)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path())
}

/// Everything below a directory. No link is followed, and no other
/// file system entered.
fn walk(dir: &Path) -> Vec<PathBuf> {
    let device = fs::metadata(dir).map(|dir| dir.dev()).ok();
    let mut found = Vec::new();
    for path in entries(dir) {
        if fs::symlink_metadata(&path).is_ok_and(|f| f.is_dir() && Some(f.dev()) == device) {
            found.extend(walk(&path));
        }
        found.push(path);
    }
    found
}
