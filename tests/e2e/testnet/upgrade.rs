//! Tests a rolling upgrade of all agents under reads and writes, from each release.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tumen_test_support::{RELEASES, require};

use super::load::{StopGuard, register, retry, send};
use super::released_program;
use super::servers::{Cluster, Tasks};
use crate::harness::testnets::Testnets;
use crate::harness::{TUMEN, eventually};

/// Number of clients of each kind, and the pause between two writes.
const CLIENTS: usize = 3;
const PAUSE: Duration = Duration::from_millis(50);

/// Results of a client.
#[derive(Default)]
struct Results {
    jobs: Vec<String>,
    repeated: usize,
}

/// Registers jobs, and reads each of them from the next server.
fn writer(number: usize, servers: &[SocketAddr], stop: &AtomicBool) -> Results {
    let mut seen = Results::default();
    for n in 0.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let name = format!("u{number}-{n}");
        let (response, repeated) = retry(servers, number + n, |to| register(to, &name));
        assert_eq!(response.status, 200, "{response:?}");
        let path = format!("/v1/job/{name}");
        let (response, again) = retry(servers, number + n + 1, |to| send(to, "GET", &path, ""));
        assert_eq!(
            response.status, 200,
            "an acknowledged job is missing: {response:?}"
        );
        seen.repeated += repeated + again;
        seen.jobs.push(name);
        std::thread::sleep(PAUSE);
    }
    seen
}

/// Sends blocking queries to alternating servers, every second one a stale read. The index must
/// never decrease, whichever server responds.
fn watcher(number: usize, servers: &[SocketAddr], stop: &AtomicBool) -> Results {
    let (mut seen, mut index) = (Results::default(), 1);
    for n in 0.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let stale = if n % 2 == 0 { "" } else { "&stale" };
        let path = format!("/v1/jobs?index={index}&wait=2s{stale}");
        let (response, repeated) = retry(servers, number + n, |to| send(to, "GET", &path, ""));
        assert_eq!(response.status, 200, "{response:?}");
        let next = response.header("X-Nomad-Index").unwrap().parse().unwrap();
        assert!(next >= index, "{next} after {index}");
        index = next;
        seen.repeated += repeated;
    }
    seen
}

/// Upgrades the nodes in this order, under load. The first server is set back in between, which is
/// possible until the last one is upgraded.
fn upgrade_all(release: &str, order: [&str; 5]) {
    let new = PathBuf::from(TUMEN);
    let mut nets = Testnets::new();
    let old = released_program(release, nets.dir.path());
    nets.program = old.clone();
    let mut cluster = Cluster::up_with(nets, "-clients=2 -driver=raw_exec,mock");
    let tasks = Tasks::run(&cluster);
    let servers = cluster.http.clone();
    let stop = AtomicBool::new(false);
    let seen: Vec<Results> = std::thread::scope(|scope| {
        let stopping = StopGuard(&stop);
        let (servers, stop) = (&servers, &stop);
        let writers = (0..CLIENTS).map(|n| scope.spawn(move || writer(n, servers, stop)));
        let watchers = (0..CLIENTS).map(|n| scope.spawn(move || watcher(n, servers, stop)));
        let callers: Vec<_> = writers.chain(watchers).collect();
        let first_server = order.into_iter().find(|node| node.starts_with('s'));
        for node in order {
            restart(&mut cluster, node, &new);
            if Some(node) == first_server {
                restart(&mut cluster, node, &old);
                restart(&mut cluster, node, &new);
            }
        }
        drop(stopping);
        let ended = callers.into_iter().map(|caller| caller.join().unwrap());
        ended.collect()
    });
    let jobs: Vec<&String> = seen.iter().flat_map(|seen| &seen.jobs).collect();
    let repeated: usize = seen.iter().map(|seen| seen.repeated).sum();
    println!(
        "{} jobs written and read, {repeated} requests repeated",
        jobs.len()
    );

    tasks.check();
    for server in 0..3 {
        eventually("every job on every server", || {
            let there = cluster.jobs(server)?;
            let there = |name: &&String| there.contains(&format!("\"ID\":\"{name}\""));
            jobs.iter().all(there).then_some(())
        });
    }
    cluster.nets.run("testnet down").ok();
}

#[test]
fn an_upgrade_of_the_servers_first_affects_neither_requests_nor_tasks() {
    require!(Released);
    for release in RELEASES {
        println!("from {release}");
        upgrade_all(release, ["s1", "s2", "s3", "c1", "c2"]);
    }
}

#[test]
fn an_upgrade_of_the_clients_first_affects_neither_requests_nor_tasks() {
    require!(Released);
    for release in RELEASES {
        println!("from {release}");
        upgrade_all(release, ["c1", "c2", "s3", "s2", "s1"]);
    }
}

/// Restarts a node with another program, as `docs/guides/operations.md` describes.
fn restart(cluster: &mut Cluster, node: &str, program: &Path) {
    cluster.nets.program = program.to_owned();
    cluster.nets.run(&format!("testnet restart {node}")).ok();
    let row = cluster.nets.row(node).unwrap();
    let runs = fs::read_link(format!("/proc/{}/exe", row.last().unwrap())).unwrap();
    assert_eq!(runs, program.canonicalize().unwrap());
    eventually("all servers are healthy", || {
        let command = format!(
            "operator autopilot health -address=http://{}",
            cluster.http[0]
        );
        let health = cluster.nets.run(&command);
        health.out.starts_with("Healthy: true").then_some(())
    });
}
