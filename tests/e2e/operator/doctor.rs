//! Tests `tumen doctor` with faults of testnets, and with the kernel's packet filter.

use std::process::Command;

use serde_json::Value;

use crate::harness::testnets::{Testnets, address};
use crate::harness::{Agent, Process, Role, TUMEN, User, eventually};
use tumen_test_support::require;

/// The findings of one check in a report, each as `status: message $ command`.
fn found(report: &[u8], check: &str) -> Vec<String> {
    let report: Value = serde_json::from_slice(report).unwrap_or_default();
    let findings = report["Findings"].as_array().into_iter().flatten();
    let line = |finding: &Value| {
        let fixes = finding["Fix"].as_array().unwrap().iter();
        let fixes = fixes.map(|fix| format!(" $ {}", fix.as_str().unwrap()));
        let [status, message] = ["Status", "Message"].map(|key| finding[key].as_str().unwrap());
        format!("{status}: {message}{}", fixes.collect::<String>())
    };
    findings.filter(|f| f["Check"] == check).map(line).collect()
}

#[track_caller]
fn assert_starts(found: Vec<String>, start: &str) {
    assert!(found.len() == 1 && found[0].starts_with(start), "{found:?}");
}

#[test]
fn a_wrong_clock_and_a_slow_disk_are_found_from_another_agent() {
    let nets = Testnets::new();
    nets.run("testnet up -servers=1 -clients=2").ok();
    let address = address(&nets.run("testnet env").ok());
    let doctor = |node: &str| nets.run(&format!("doctor -json -address={address} {node}"));
    let well = eventually("c2 knows the others", || {
        let report = doctor("c2").out.into_bytes();
        (found(&report, "ports") == ["ok: open to and from s1 and c1"]).then_some(report)
    });
    assert_starts(found(&well, "mtu"), "ok: packets of 9000 bytes arrive");
    assert_starts(found(&well, "versions"), "ok: all agents run");

    nets.run("testnet clock c2 +10m").ok();
    let ran = doctor("c2");
    assert_eq!(ran.code, 2, "{ran:?}");
    let mut clock = found(ran.out.as_bytes(), "clock");
    clock.retain(|finding| !finding.contains("time server"));
    assert_starts(clock, "problem: this clock is ");

    nets.run("testnet disk s1 slow -delay=150ms").ok();
    let disk = found(doctor("s1").out.as_bytes(), "disk");
    assert!(
        disk.iter().any(|f| f.starts_with("warning: a sync in")),
        "{disk:?}"
    );

    let unknown = doctor("c9");
    assert_eq!(unknown.code, 1);
    assert!(
        unknown.err.contains("Unknown node or server c9"),
        "{unknown:?}"
    );
}

#[test]
fn closed_ports_and_lost_large_packets_are_found_in_their_direction() {
    require!(Namespaces, Nftables);
    let script = "ip link set lo up mtu 1500; echo pid $$; exec sleep 600";
    let mut network = Process::piped(Command::new("unshare").args(["-n", "sh", "-c", script]));
    let target = format!("--target={}", &network.line_with("pid")[4..]);
    let inside = ["nsenter", "--net", &target, TUMEN];
    let filter = |rule: &str| {
        let chain = "chain input { type filter hook input priority 0;";
        let rules = format!("flush ruleset; table ip test {{ {chain} {rule}; }}; }}");
        let mut nft = Command::new(inside[0]);
        assert!(
            nft.args(&inside[1..3])
                .args(["nft", &rules])
                .status()
                .unwrap()
                .success()
        );
    };
    let mut server = Agent::new(Role::Server).with_program(&inside);
    server.name = "s1".to_owned();
    server.start("");
    let mut client = Agent::new(Role::Client(vec![server.serf])).with_program(&inside);
    let (rpc, serf) = (client.rpc.port(), client.serf.port());
    let address = format!("-address={}", client.address);
    let doctor = || {
        let mut command = User::in_dir(&server.path("")).program(inside[0]);
        command
            .args(&inside[1..])
            .args(["doctor", "-json", &address]);
        command.output().unwrap().stdout
    };

    filter(&format!("tcp dport {rpc} drop"));
    client.start("");
    let closed = format!("s1 cannot reach {rpc}/tcp of this agent");
    eventually("the agent logs it", || {
        client.log().contains(&closed).then_some(())
    });

    let report: Value = serde_json::from_slice(&doctor()).unwrap();
    let mut findings = report["Findings"].as_array().unwrap().iter();
    let fix = &findings.find(|f| f["Check"] == "ports").unwrap()["Fix"][0];
    let mut shell = Command::new(inside[0]);
    shell
        .args(&inside[1..3])
        .args(["sh", "-c", fix.as_str().unwrap()]);
    assert!(shell.status().unwrap().success());
    let report = doctor();
    assert_eq!(found(&report, "ports"), ["ok: open to and from s1"]);
    assert_eq!(found(&report, "mtu"), ["ok: packets of 1500 bytes arrive"]);

    filter(&format!("udp dport {} drop", server.serf.port()));
    let start = format!(
        "warning: this agent does not reach {}/udp of s1",
        server.serf.port()
    );
    assert_starts(found(&doctor(), "ports"), &start);

    filter(&format!("udp dport {serf} ip length > 1420 drop"));
    let report = doctor();
    assert_eq!(found(&report, "ports"), ["ok: open to and from s1"]);
    let expected = "problem: packets from s1 to this agent are lost if they have more than about \
                    1420 bytes: large requests hang $ ip link set lo mtu 1420  # on s1";
    assert_eq!(found(&report, "mtu"), [expected]);
}

#[test]
fn a_machine_is_examined_before_its_agent_runs() {
    let (server, idle) = (Agent::dev(""), Agent::new(Role::Unset));
    let config = format!(
        "data_dir = {:?}\nbind_addr = \"127.0.0.1\"\n\
         client {{\n enabled = true\n servers = [\"{}\", \"{}\", \"{}\"]\n}}\nports {{\n http = {}\n}}\n\
         plugin \"docker\" {{\n config {{\n  endpoint = \"tcp://{}\"\n }}\n}}\n",
        idle.path("new/data"),
        server.rpc,
        idle.rpc,
        server.http,
        server.http.port(),
        idle.http,
    );
    std::fs::write(idle.path("client.hcl"), config).unwrap();
    let flag = format!("-config={}", idle.path("client.hcl").display());
    let ran = idle.run(&["doctor", "-json", &flag]);
    assert_eq!(ran.status.code(), Some(2), "{ran:?}");
    let ports = found(&ran.stdout, "ports");
    let expected = [
        "another program listens on",
        "accepts connections",
        "no agent listens there",
        "is a port for HTTP",
    ];
    assert_eq!(ports.len(), expected.len(), "{ports:?}");
    for (found, expected) in ports.iter().zip(expected) {
        assert!(found.contains(expected), "{found}");
    }
    assert!(found(&ran.stdout, "engine")[0].starts_with("problem: "));
    assert!(!idle.path("new").exists());

    let text = String::from_utf8(idle.run(&["doctor"]).stdout).unwrap();
    assert!(
        text.starts_with("warning  agent         none answers at"),
        "{text}"
    );
}

#[test]
fn findings_need_the_right_to_read_agents() {
    let agent = Agent::with_acl("");
    assert!(
        User::plain(&agent)
            .refused(&["doctor"])
            .contains("Permission denied")
    );
    let report = agent.run(&["doctor", "-json"]).stdout;
    let expected = "ok: a server with a leader and a registered client";
    assert_eq!(found(&report, "agent"), [expected]);
}
