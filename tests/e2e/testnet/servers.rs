//! Tests three servers under writes while they are killed and restarted.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use super::load::{REQUEST_TIMEOUT, StopGuard, register};
use crate::harness::eventually;
use crate::harness::http::get;
use crate::harness::process::{kill, processes_with};
use crate::harness::testnets::Testnets;

/// Number of writers, and the pause between two writes. Together they send about 50 requests per
/// second, including those to dead servers.
const WRITERS: usize = 12;
const PAUSE: Duration = Duration::from_millis(80);

/// Number of kills: `default`, or the value of `TUMEN_KILLS` for longer tests.
fn kills(default: usize) -> usize {
    let configured = std::env::var("TUMEN_KILLS").ok();
    configured.and_then(|n| n.parse().ok()).unwrap_or(default)
}

/// Registers jobs through alternating servers until it is stopped.
fn writer(
    number: usize,
    servers: &[SocketAddr],
    stop: &AtomicBool,
    acknowledged: &mpsc::Sender<(Instant, String)>,
) {
    for n in 0.. {
        if stop.load(Ordering::Relaxed) {
            return;
        }
        let name = format!("w{number}-{n}");
        // Writes without a response may have been applied or not.
        let response = register(servers[(number + n) % servers.len()], &name);
        if response.is_ok_and(|response| response.status == 200) {
            acknowledged.send((Instant::now(), name)).unwrap();
        }
        std::thread::sleep(PAUSE);
    }
}

/// A testnet with three servers and some clients.
pub struct Cluster {
    pub nets: Testnets,
    pub http: Vec<SocketAddr>,
}

impl Cluster {
    pub fn up(options: &str) -> Self {
        Self::up_with(Testnets::new(), options)
    }

    pub fn up_with(nets: Testnets, options: &str) -> Self {
        nets.run(&format!("testnet up t -servers=3 {options}")).ok();
        let address = |n| nets.row(&format!("s{n}")).unwrap()[2].parse().unwrap();
        let http = (1..=3).map(address).collect();
        Self { nets, http }
    }

    pub fn leader(&self) -> Option<String> {
        let role = |n: usize| self.nets.row(&format!("s{n}"));
        let leads = |n: &usize| role(*n).is_some_and(|row| row[1] == "leader");
        (1..=3).find(leads).map(|n| format!("s{n}"))
    }

    /// Kills the process of a node.
    pub fn kill(&self, node: &str) {
        let row = self.nets.row(node).unwrap();
        kill(row.last().unwrap().parse().unwrap());
    }

    pub fn jobs(&self, server: usize) -> Option<String> {
        get(&format!("http://{}/v1/jobs?stale", self.http[server]))
    }
}

/// Four tasks that must not be restarted.
pub struct Tasks {
    server: SocketAddr,
    /// Duration of their `sleep` command, which identifies them.
    time: String,
    pids: BTreeSet<i32>,
}

impl Tasks {
    pub fn run(cluster: &Cluster) -> Self {
        // The address makes the duration unique among concurrent tests.
        let address = cluster.http[0].to_string().replace(['.', ':'], "");
        let time = format!("86420.{address}{}", std::process::id());
        let job = cluster.nets.dir.path().join("sleeper.nomad.hcl");
        let text = format!(
            "job \"sleeper\" {{\n group \"g\" {{\n count = 4\n task \"t\" {{\n driver = \"raw_exec\"\n \
             config {{\n command = \"/bin/sleep\"\n args = [\"{time}\"]\n }}\n \
             resources {{\n cpu = 20\n memory = 20\n }}\n }}\n }}\n}}\n"
        );
        fs::write(&job, text).unwrap();
        let (http, job) = (cluster.http[0], job.display());
        let run = format!("job run -address=http://{http} -detach {job}");
        cluster.nets.run(&run).ok();
        let pids = eventually("four tasks run", || {
            Some(sleepers(&time)).filter(|pids| pids.len() == 4)
        });
        Self {
            server: http,
            time,
            pids,
        }
    }

    /// Asserts that the processes are still the same.
    fn check_processes(&self) {
        assert_eq!(
            sleepers(&self.time),
            self.pids,
            "a task was restarted or killed"
        );
    }

    /// Also asserts that no task was restarted or replaced.
    pub fn check(&self) {
        self.check_processes();
        let url = format!("http://{}/v1/job/sleeper/allocations", self.server);
        let allocs = get(&url).unwrap();
        assert_eq!(allocs.matches("\"ClientStatus\":").count(), 4, "{allocs}");
        assert_eq!(allocs.matches("\"Restarts\":0").count(), 4, "{allocs}");
    }
}

impl Drop for Tasks {
    fn drop(&mut self) {
        for pid in sleepers(&self.time) {
            kill(pid); // only if the testnet was not stopped
        }
    }
}

fn sleepers(time: &str) -> BTreeSet<i32> {
    processes_with(&format!("sleep {time}"))
        .into_iter()
        .collect()
}

/// Servers are killed, half of them while they lead. Afterwards every server has all acknowledged
/// writes, and no task was affected.
#[test]
fn acknowledged_writes_survive_killed_servers() {
    let cluster = Cluster::up("-clients=2 -driver=raw_exec,mock");
    let tasks = Tasks::run(&cluster);

    let stop = AtomicBool::new(false);
    let (sender, acknowledged) = mpsc::channel();
    let mut written = BTreeSet::new();
    let mut gaps = Vec::new();
    let began = Instant::now();
    std::thread::scope(|scope| {
        let _stopping = StopGuard(&stop);
        for number in 0..WRITERS {
            let (sender, servers, stop) = (sender.clone(), &cluster.http, &stop);
            scope.spawn(move || writer(number, servers, stop, &sender));
        }
        for n in 0..kills(6) {
            let leader = eventually("a leader", || cluster.leader());
            let victim = match n % 2 {
                0 => leader,
                _ => format!("s{}", n / 2 % 3 + 1),
            };
            cluster.kill(&victim);
            let killed_at = Instant::now();
            let next = loop {
                let (at, name) = acknowledged
                    .recv_timeout(REQUEST_TIMEOUT * 2)
                    .expect("a write");
                written.insert(name);
                if at > killed_at {
                    break at;
                }
            };
            gaps.push((next - killed_at, victim.clone()));
            tasks.check_processes();
            cluster.nets.run(&format!("testnet restart {victim}")).ok();
        }
    });
    drop(sender);
    written.extend(acknowledged.iter().map(|(_, name)| name));
    gaps.sort();
    println!(
        "{} kills, {} acknowledged writes in {:?}; from a kill to the next one {:?} (median), {:?} (max)",
        gaps.len(),
        written.len(),
        began.elapsed(),
        gaps[gaps.len() / 2],
        gaps[gaps.len() - 1]
    );

    for server in 0..3 {
        eventually("every acknowledged job on every server", || {
            let jobs = cluster.jobs(server)?;
            let ids = jobs
                .split("\"ID\":\"")
                .filter_map(|rest| rest.split('"').next());
            let there: BTreeSet<&str> = ids.collect();
            let all = written.iter().all(|name| there.contains(name.as_str()));
            all.then_some(())
        });
    }
    tasks.check();
    cluster.nets.run("testnet down").ok();
}
