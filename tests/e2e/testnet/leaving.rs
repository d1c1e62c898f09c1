//! Tests a client that leaves the cluster and returns.

use std::fs;

use rustix::process::{Pid, Signal, kill_process};

use crate::harness::http::get_json;
use crate::harness::process::processes_with;
use crate::harness::testnets::{Testnets, address};
use crate::harness::{eventually, healthy_at_once};

#[test]
fn a_leaving_client_is_drained_and_eligible_after_its_return() {
    let nets = Testnets::new();
    nets.run("testnet up t -clients=2 -driver=raw_exec").ok();
    let http = address(&nets.run("testnet env").ok());
    for node in ["c1", "c2"] {
        let file = nets.root().join("t").join(node).join("agent.hcl");
        let text = fs::read_to_string(&file).unwrap();
        let drain = "client {\n  drain_on_shutdown {\n    deadline = \"10m\"\n  }\n";
        let text = text.replace("client {\n", drain);
        fs::write(&file, format!("leave_on_terminate = true\n{text}")).unwrap();
        nets.run(&format!("testnet restart {node}")).ok();
    }
    let mark = format!("64208.{}", std::process::id());
    let job = nets.dir.path().join("sleeper.nomad.hcl");
    let text = format!(
        "job \"sleeper\" {{\n group \"g\" {{\n migrate {{\n min_healthy_time = \"1s\"\n }}\n \
         task \"t\" {{\n driver = \"raw_exec\"\n config {{\n command = \"/bin/sleep\"\n \
         args = [\"{mark}\"]\n }}\n resources {{\n cpu = 20\n memory = 20\n }}\n }}\n }}\n}}\n"
    );
    fs::write(&job, healthy_at_once(&text)).unwrap();
    nets.run(&format!("job run -address={http} {}", job.display()))
        .ok();
    let allocs = || get_json(&format!("{http}/v1/job/sleeper/allocations"));
    let first = allocs().unwrap()[0].clone();
    let host = first["NodeName"].as_str().unwrap().to_owned();

    let pid: i32 = nets.row(&host).unwrap().pop().unwrap().parse().unwrap();
    kill_process(Pid::from_raw(pid).unwrap(), Signal::TERM).unwrap();
    eventually("the agent has left", || {
        // At least one instance is running at any time.
        assert!(!processes_with(&format!("sleep {mark}")).is_empty());
        (!fs::exists(format!("/proc/{pid}")).unwrap()).then_some(())
    });
    let all = allocs().unwrap();
    let with = |status: &str| {
        let listed = all.as_array().unwrap().iter();
        let found: Vec<_> = listed.filter(|a| a["ClientStatus"] == status).collect();
        assert_eq!(found.len(), 1, "{all:#?}");
        found[0].clone()
    };
    assert_eq!(with("complete")["ID"], first["ID"]);
    assert_ne!(with("running")["NodeName"], *host);

    let eligible = || {
        let nodes = get_json(&format!("{http}/v1/nodes"))?;
        let node = nodes.as_array()?.iter().find(|n| n["Name"] == *host)?;
        Some(node["SchedulingEligibility"] == "eligible")
    };
    assert_eq!(eligible(), Some(false));
    nets.run(&format!("testnet restart {host}")).ok();
    eventually("it is eligible again", || eligible().filter(|is| *is));

    // The command `node drain` also moves the instance.
    let id = with("running")["NodeID"].as_str().unwrap().to_owned();
    let output = nets.run(&format!("node drain -address={http} -enable -yes {id}"));
    let output = output.ok();
    let output: Vec<&str> = output.lines().collect();
    let expected = [
        "Ctrl-C to stop monitoring",
        "drain strategy set",
        "marked for migration",
        "draining",
        "status running -> complete",
        "have stopped",
    ];
    let mut lines = output
        .iter()
        .filter(|l| !l.contains("Drain complete for node"));
    for text in expected {
        let line = lines.next();
        assert!(
            line.is_some_and(|l| l.contains(text)),
            "{text}: {output:#?}"
        );
    }
    nets.run(&format!("job stop -address={http} sleeper")).ok();
    nets.run("testnet down t").ok();
}
