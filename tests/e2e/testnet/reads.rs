//! Tests reads from servers that are, or were, separated from the others.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use super::load::{REQUEST_TIMEOUT, register, retry, send};
use super::servers::Cluster;
use crate::harness::eventually;
use crate::harness::http::Response;

/// Number of requests to the paused leader.
const CLIENTS: usize = 20;

/// A server that is paused until this is dropped.
struct Paused(Pid);

impl Paused {
    fn new(cluster: &Cluster, server: usize) -> Self {
        let row = cluster.nets.row(&format!("s{}", server + 1)).unwrap();
        let pid = Pid::from_raw(row.last().unwrap().parse().unwrap()).unwrap();
        kill_process(pid, Signal::STOP).unwrap();
        Self(pid)
    }
}

impl Drop for Paused {
    fn drop(&mut self) {
        kill_process(self.0, Signal::CONT).unwrap();
    }
}

/// `X-Nomad-LastContact` of a response, in milliseconds.
fn contact(response: &Response) -> u64 {
    response
        .header("x-nomad-lastcontact")
        .unwrap()
        .parse()
        .unwrap()
}

fn leader(cluster: &Cluster) -> usize {
    let name = eventually("a leader", || cluster.leader());
    name[1..].parse::<usize>().unwrap() - 1
}

/// The requests arrive before the resumed server learns that there is a new leader.
#[test]
fn a_paused_leader_returns_no_stale_reads() {
    let cluster = Cluster::up("-clients=1 -driver=mock");
    let old = leader(&cluster);
    let paused = Paused::new(&cluster, old);
    let others: Vec<SocketAddr> = (0..3)
        .filter(|n| *n != old)
        .map(|n| cluster.http[n])
        .collect();
    let (written, _) = retry(&others, 0, |to| register(to, "meanwhile"));
    assert_eq!(written.status, 200, "{written:?}");

    let server = cluster.http[old];
    let waiting: Vec<TcpStream> = (0..CLIENTS)
        .map(|_| {
            let mut stream = TcpStream::connect(server).unwrap();
            stream.set_read_timeout(Some(REQUEST_TIMEOUT)).unwrap();
            let request =
                "GET /v1/job/meanwhile HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
            stream.write_all(request.as_bytes()).unwrap();
            stream
        })
        .collect();
    drop(paused);
    for mut stream in waiting {
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
        assert!(response.contains("\"ID\":\"meanwhile\""), "{response}");
    }
    cluster.nets.run("testnet down").ok();
}

#[test]
fn an_isolated_server_only_serves_stale_reads() {
    let cluster = Cluster::up("-clients=1 -driver=mock");
    let (written, _) = retry(&cluster.http, 0, |to| register(to, "before"));
    assert_eq!(written.status, 200, "{written:?}");
    let alone = (leader(&cluster) + 1) % 3;
    let server = cluster.http[alone];
    let stale = || send(server, "GET", "/v1/job/before?stale", "").unwrap();
    let known = eventually("the follower has the job", || {
        Some(stale()).filter(|response| response.status == 200)
    });
    assert_eq!(known.header("x-nomad-knownleader").unwrap(), "true");
    assert!(contact(&known) < 2000, "{known:?}");

    let paused: Vec<Paused> = (0..3)
        .filter(|n| *n != alone)
        .map(|n| Paused::new(&cluster, n))
        .collect();
    let refused = send(server, "GET", "/v1/job/before", "").unwrap();
    assert_eq!(refused.status, 500, "{refused:?}");
    let leaderless = eventually("it no longer knows a leader", || {
        let response = stale();
        let leaderless = response.header("x-nomad-knownleader").unwrap() == "false";
        leaderless.then_some(response)
    });
    assert_eq!(leaderless.status, 200, "{leaderless:?}");
    let started = Instant::now();
    std::thread::sleep(Duration::from_millis(300));
    let passed = u64::try_from(started.elapsed().as_millis()).unwrap();
    let (before, after) = (contact(&leaderless), contact(&stale()));
    assert!(
        after >= before + passed - 1,
        "{before}, and {passed} ms later {after}"
    );
    drop(paused);
    let (response, _) = retry(&[server], 0, |to| send(to, "GET", "/v1/job/before", ""));
    assert_eq!(response.status, 200, "{response:?}");
    cluster.nets.run("testnet down").ok();
}
