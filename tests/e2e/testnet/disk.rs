//! Tests full disks of a server and of a client.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use tumen_test_support::require;

use super::load::{register, register_with, retry, send};
use super::servers::{Cluster, Tasks};
use crate::harness::eventually;
use crate::harness::http::{Request, get};

/// A tmpfs with an adjustable size for a node's data.
struct Disk(PathBuf);

impl Disk {
    /// Moves the node's data to a tmpfs.
    fn under(cluster: &Cluster, node: &str) -> Self {
        let data = cluster.nets.root().join("t").join(node).join("data");
        cluster.kill(node);
        eventually("the node is dead", || {
            cluster
                .nets
                .row(node)
                .filter(|row| row[1].starts_with("dead"))
        });
        let before = data.with_extension("before");
        fs::rename(&data, &before).unwrap();
        fs::create_dir(&data).unwrap();
        let options = ["-t", "tmpfs", "-o", "size=4g", "tmpfs"];
        let mounted = Command::new("mount")
            .args(options)
            .arg(&data)
            .output()
            .unwrap();
        assert!(mounted.status.success(), "{mounted:?}");
        let disk = Self(data);
        let copy = ["-a", "--sparse=always"];
        let all = before.join(".");
        let copied = Command::new("cp").args(copy).arg(all).arg(&disk.0).status();
        assert!(copied.unwrap().success());
        cluster.nets.run(&format!("testnet restart {node}")).ok();
        disk
    }

    fn resize(&self, size: &str) -> bool {
        let options = format!("remount,size={size}");
        let resized = Command::new("mount")
            .args(["-o", &options])
            .arg(&self.0)
            .output();
        resized.unwrap().status.success()
    }

    /// Shrinks the file system to its used size.
    fn fill(&self) {
        eventually("the disk is full", || {
            let now = rustix::fs::statvfs(&self.0).unwrap();
            let used = (now.f_blocks - now.f_bfree) * now.f_frsize;
            // Fails if the node has written more meanwhile.
            self.resize(&used.to_string()).then_some(())
        });
    }

    fn free(&self) {
        assert!(self.resize("4g"));
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // A lazy unmount, because a node may still use it.
        let unmounted = Command::new("umount").arg("-l").arg(&self.0).status();
        assert!(unmounted.unwrap().success());
    }
}

#[test]
fn a_server_reports_a_full_disk_and_recovers() {
    require!(Mounts);
    let cluster = Cluster::up("-clients=1 -driver=mock");
    let disk = Disk::under(&cluster, "s2");
    let (full, others) = (cluster.http[1], [cluster.http[0], cluster.http[2]]);
    let waiting = std::thread::spawn(move || {
        let path = "/v1/deployments?index=1&wait=5m&stale";
        Request::new(full, "GET", path)
            .timeout(Duration::from_secs(120))
            .send("")
            .unwrap()
    });
    disk.fill();
    let note = "x".repeat(50_000);
    let mut written = 0;
    let health = eventually("the server reports that its disk has failed", || {
        written += 1;
        let name = format!("full-{written}");
        retry(&others, written, |to| register_with(to, &name, &note));
        let health = send(full, "GET", "/v1/agent/health", "").unwrap();
        health
            .body
            .contains("its disk has failed")
            .then_some(health)
    });
    assert_eq!(health.status, 500, "{health:?}");
    assert!(health.body.contains("server s2 "), "{health:?}");
    assert!(health.body.contains("No space left"), "{health:?}");
    let read = send(full, "GET", "/v1/jobs", "").unwrap();
    let written = register(full, "refused").unwrap();
    // Blocking queries have to fail as well, or they would never return.
    for refused in [read, written, waiting.join().unwrap()] {
        assert_eq!(refused.status, 500, "{refused:?}");
        assert!(refused.body.contains("server s2 "), "{refused:?}");
    }
    assert_eq!(send(full, "GET", "/v1/jobs?stale", "").unwrap().status, 200);
    eventually("its metrics show the failure", || {
        let metrics = get(&format!("http://{full}/v1/metrics?format=prometheus"))?;
        metrics.contains("\ntumen_raft_failed 1").then_some(())
    });
    let healthy = |expected: bool| {
        let command = format!("operator autopilot health -address=http://{}", others[0]);
        let wanted = format!("Healthy: {expected}");
        eventually(&wanted, || {
            let health = cluster.nets.run(&command).out;
            health.starts_with(&wanted).then_some(())
        });
    };
    healthy(false);
    let (response, _) = retry(&others, 0, |to| register(to, "without-it"));
    assert_eq!(response.status, 200, "{response:?}");

    disk.free();
    eventually("it has caught up", || {
        let jobs = cluster.jobs(1)?;
        jobs.contains("\"ID\":\"without-it\"").then_some(())
    });
    healthy(true);
    let (response, _) = retry(&[full], 0, |to| register(to, "with-it"));
    assert_eq!(response.status, 200, "{response:?}");
    drop(disk);
}

/// The client reports why a task does not start. When there is space again, it has kept its tasks.
#[test]
fn a_client_reports_a_full_disk_and_keeps_its_tasks() {
    require!(Mounts);
    let cluster = Cluster::up("-clients=1 -driver=raw_exec");
    let disk = Disk::under(&cluster, "c1");
    disk.fill();
    let job = r#"{"Job":{"ID":"early","Name":"early","Type":"batch","Datacenters":["*"],"TaskGroups":[
        {"Name":"g","Count":1,"RestartPolicy":{"Attempts":0,"Mode":"fail"},
        "ReschedulePolicy":{"Attempts":0,"Unlimited":false},"Tasks":[{"Name":"t","Driver":"raw_exec",
        "Config":{"command":"/bin/true"},"Resources":{"CPU":20,"MemoryMB":20}}]}]}}"#;
    let (response, _) = retry(&cluster.http, 0, |to| send(to, "PUT", "/v1/jobs", job));
    assert_eq!(response.status, 200, "{response:?}");
    eventually("the servers know why the task failed", || {
        let url = format!("http://{}/v1/job/early/allocations", cluster.http[0]);
        let allocs = get(&url)?;
        let failed = allocs.contains("\"ClientStatus\":\"failed\"");
        (failed && allocs.contains("No space left")).then_some(())
    });

    disk.free();
    let tasks = Tasks::run(&cluster);
    cluster.nets.run("testnet restart c1").ok();
    tasks.check();
    drop(disk);
}
