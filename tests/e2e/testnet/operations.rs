//! Tests the procedures in `docs/guides/operations.md`: snapshots, and recovery from the loss of two
//! servers out of three.

use std::fs;
use std::process::Stdio;

use crate::harness::eventually;
use crate::harness::http::get;
use crate::harness::process::kill;
use crate::harness::testnets::{Testnets, address};

/// Writes the file of a job that runs until it is stopped.
fn job(nets: &Testnets, name: &str) -> String {
    let path = nets.dir.path().join(format!("{name}.nomad.hcl"));
    let text = format!(
        "job \"{name}\" {{\n group \"g\" {{\n task \"t\" {{\n driver = \"mock_driver\"\n config \
         {{\n run_for = \"1h\"\n }}\n resources {{\n cpu = 20\n memory = 20\n }}\n }}\n }}\n}}\n"
    );
    fs::write(&path, text).unwrap();
    path.display().to_string()
}

/// Whether the local state of `server` shows the job as running.
fn runs(server: &str, job: &str) -> bool {
    let allocs = get(&format!("{server}/v1/job/{job}/allocations?stale"));
    allocs.is_some_and(|text| {
        text.contains("\"ClientStatus\":\"running\"") && text.contains("\"DesiredStatus\":\"run\"")
    })
}

fn http(nets: &Testnets, server: &str) -> String {
    format!("http://{}", nets.row(server).unwrap()[2])
}

fn pid(nets: &Testnets, node: &str) -> i32 {
    nets.row(node).unwrap().pop().unwrap().parse().unwrap()
}

#[test]
fn snapshots_are_restored_and_a_lost_quorum_is_recovered() {
    let nets = Testnets::new();
    nets.run("testnet up ops -servers=3 -clients=1 -driver=mock")
        .ok();
    let any = address(&nets.run("testnet env").ok());
    let servers = ["s1", "s2", "s3"].map(|name| http(&nets, name));
    let run = |address: &str, name: &str| {
        let file = job(&nets, name);
        nets.run(&format!("job run -address={address} -detach {file}"))
            .ok()
    };
    run(&any, "kept");
    eventually("the job runs", || runs(&any, "kept").then_some(()));

    // Save a snapshot, change the state, and restore it.
    let file = nets.dir.path().join("cluster.snap").display().to_string();
    let saved = nets.run(&format!("operator snapshot save -address={any} {file}"));
    assert_eq!(saved.ok(), format!("State file written to {file}\n"));
    let contents = nets.run(&format!("operator snapshot inspect {file}")).ok();
    assert!(contents.contains("\nJob                  1"), "{contents}");
    let metrics = nets.run(&format!(
        "operator metrics -address={any} -format=prometheus"
    ));
    let metrics = metrics.ok();
    for part in ["rows{table=\"Job\"} 1\n", "bytes{table=\"Alloc\"} "] {
        assert!(
            metrics.contains(&format!("\ntumen_state_{part}")),
            "{metrics}"
        );
    }
    nets.run(&format!("job stop -address={any} -detach -purge kept"))
        .ok();
    run(&any, "late");
    eventually("the later job runs", || runs(&any, "late").then_some(()));
    let broken = format!("{file}.broken");
    let bytes = fs::read(&file).unwrap();
    fs::write(&broken, &bytes[..bytes.len() / 2]).unwrap();
    let refused = nets.run(&format!(
        "operator snapshot restore -address={any} {broken}"
    ));
    assert!(
        refused.err.contains("is not a complete snapshot"),
        "{refused:?}"
    );
    assert!(runs(&any, "late"));
    let restored = nets.run(&format!("operator snapshot restore -address={any} {file}"));
    assert_eq!(restored.ok(), "Snapshot Restored\n");
    for server in &servers {
        eventually("every server shows the saved job as running", || {
            let jobs = get(&format!("{server}/v1/jobs?stale"))?;
            (runs(server, "kept") && !jobs.contains("\"late\"")).then_some(())
        });
    }

    // Two of three servers are lost permanently.
    let data = |server: &str| nets.root().join("ops").join(server).join("data");
    let recover = format!("operator raft recover -data-dir={}", data("s3").display());
    let busy = nets.run(&recover);
    assert!(busy.err.contains("is used by another process"), "{busy:?}");
    for server in ["s1", "s2", "s3"] {
        kill(pid(&nets, server));
        eventually("it is dead", || {
            nets.row(server).filter(|row| row[1].starts_with("dead"))
        });
    }
    let done = nets.run(&recover).ok();
    assert!(done.contains("Voters now:"), "{done}");
    nets.run("testnet restart s3").ok();
    let survivor = &servers[2];
    run(survivor, "after");
    for name in ["kept", "after"] {
        eventually("old and new jobs run", || {
            runs(survivor, name).then_some(())
        });
    }

    // A lost server returns with its old data: it reports how to repair it, and these steps work.
    let config = nets.root().join("ops/s1/agent.hcl");
    let log = nets.dir.path().join("s1.log");
    let mut command = nets.command(&format!("agent -config={}", config.display()));
    let output = fs::File::create(&log).unwrap();
    let mut old = command
        .stdout(output.try_clone().unwrap())
        .stderr(Stdio::from(output))
        .spawn()
        .unwrap();
    eventually("it reports that it was left out", || {
        let text = fs::read_to_string(&log).unwrap();
        text.contains("recovered by hand without this server")
            .then_some(())
    });
    let health = nets.run(&format!("operator autopilot health -address={survivor}"));
    assert!(health.ok().starts_with("Healthy: false"));
    old.kill().unwrap();
    old.wait().unwrap();
    eventually("the survivor marks it as failed", || {
        let members = nets.run(&format!("server members -address={survivor}"));
        let failed = |line: &&str| line.starts_with("s1.") && line.contains("failed");
        members.out.lines().find(failed).map(drop)
    });
    let raft = data("s1").join("server/raft");
    fs::rename(&raft, raft.with_file_name("raft-old")).unwrap();
    nets.run("testnet restart s1").ok();
    eventually("it votes as a new server", || {
        let peers = nets.run(&format!("operator raft list-peers -address={survivor}"));
        let votes = |line: &&str| line.starts_with("s1.") && line.contains("true");
        peers.out.lines().find(votes).map(drop)
    });
    assert!(runs(survivor, "kept"));
    nets.run("testnet down").ok();
}
