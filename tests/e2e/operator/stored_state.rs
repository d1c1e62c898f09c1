//! Tests the commands that read snapshots and data directories.

use serde_json::Value;

use tumen::model::Secret;

use crate::harness::Agent;

const JOB: &str = r#"job "with-secret" {
  group "g" {
    task "t" {
      driver = "mock_driver"
      env { PASSWORD = "hunter2" }
      config {
        run_for       = "1h"
        stdout_string = "hunter2"
      }
    }
  }
}
"#;

fn json(agent: &Agent, args: &[&str]) -> Value {
    serde_json::from_str(&agent.ok(args)).unwrap()
}

#[test]
fn a_data_directory_is_read_without_changes_and_without_secrets() {
    let data = tempfile::tempdir().unwrap();
    let agent = Agent::dev(&format!("data_dir = {:?}\n", data.path()));
    agent.submit(JOB);
    let alloc = agent.alloc("with-secret", "running");
    // Of the running agent; the copy does not change by itself.
    agent.ok(&["operator", "raft", "info", data.path().to_str().unwrap()]);
    agent.shell(&format!(
        "mkdir copy; cp -a {:?}/{{server,client}} copy",
        data.path()
    ));
    let listing = "find copy -printf '%p %s %T@ %C@\\n'";
    let before = agent.shell(listing);

    for command in ["raft logs", "raft state", "client-state"] {
        let run = |flag: &str| agent.shell(&format!("tumen operator {command} {flag} copy"));
        let hidden = run("");
        assert!(hidden.contains("with-secret"), "{command}: {hidden}");
        assert!(!hidden.contains("hunter2"), "{command}: {hidden}");
        assert!(run("-show-secrets").contains("hunter2"), "{command}");
    }
    let log = agent.ok(&["operator", "raft", "logs", "copy"]);
    let entries: Vec<Value> = log.lines().map(|l| l.parse().unwrap()).collect();
    let registered = entries.iter().find(|e| e["Type"] == "RegisterJob").unwrap();
    assert_eq!(registered["Objects"][0], "job default/with-secret");
    let info = agent.ok(&["operator", "raft", "info", "copy/server/raft"]);
    let last = &entries.last().unwrap()["Index"];
    assert!(
        info.contains(&format!("Last Index     = {last}\n")),
        "{info}"
    );

    let jobs_at = |index: u64| {
        let flag = format!("-last-index={index}");
        let state = json(&agent, &["operator", "raft", "state", &flag, "copy"]);
        state["Jobs"].as_array().unwrap().len()
    };
    let index = registered["Index"].as_u64().unwrap();
    assert_eq!((jobs_at(index - 1), jobs_at(index)), (0, 1));
    let client = json(&agent, &["operator", "client-state", "copy"]);
    let task = &client["Allocations"][alloc["ID"].as_str().unwrap()]["Tasks"]["t"];
    assert_eq!(task["Handle"]["task"], "t");
    let migrated = agent.ok(&["operator", "raft", "migrate-backend", "copy"]);
    assert!(migrated.starts_with("Nothing to migrate"), "{migrated}");
    assert_eq!(agent.shell(listing), before);

    let wrong = agent.run(&["operator", "raft", "logs", "copy/client"]);
    let wrong = String::from_utf8(wrong.stderr).unwrap();
    assert!(
        wrong.contains("not the data directory of a server"),
        "{wrong}"
    );
}

#[test]
fn a_redacted_snapshot_gives_no_access() {
    const ACCESSOR: &str = "11111111-2222-4333-8444-555555555555";
    const SECRET: &str = "53454352-4554-4f46-5448-45544f4b454e";
    let agent = Agent::with_acl("");
    agent.submit(JOB);
    std::fs::write(agent.path("secret"), SECRET).unwrap();
    let accessor = format!("-accessor={ACCESSOR}");
    agent.ok(&["acl", "token", "create", "-policy=p", &accessor, "secret"]);
    let has = |file: &str, secret: Secret| {
        let script = format!("tar xzOf {file} state.bin | od -An -v -tx1 | tr -d ' \\n'");
        agent
            .shell(&script)
            .contains(&secret.0.simple().to_string())
    };
    let secret = Secret(SECRET.parse().unwrap());
    // With the digest, the token works in a cluster that is restored from the snapshot.
    let has_digest = |file: &str| has(file, secret.digest());
    agent.ok(&["operator", "snapshot", "save", "a.snap"]);
    assert!(has_digest("a.snap") && !has("a.snap", secret));
    let shown = agent.ok(&["operator", "snapshot", "state", "a.snap"]);
    assert!(shown.contains(ACCESSOR) && !shown.contains(SECRET) && !shown.contains("hunter2"));

    agent.shell("chmod 600 a.snap; tumen operator snapshot redact a.snap");
    assert_eq!(agent.shell("stat -c %a a.snap"), "600\n");
    agent.ok(&["operator", "snapshot", "save", "-redact", "b.snap"]);
    assert!(!has_digest("a.snap") && !has_digest("b.snap"));
    let filter = "-filter=ID == `with-secret`";
    let state = json(&agent, &["operator", "snapshot", "state", filter, "a.snap"]);
    assert_eq!(state["Jobs"][0]["ID"], "with-secret");
    assert_eq!(state["Nodes"], serde_json::json!([]));

    let said = agent.shell("tumen operator snapshot restore b.snap 2>&1");
    assert!(
        said.contains("The tokens are now those of the snapshot"),
        "{said}"
    );
    let error = agent.refused(&["job", "status"]);
    assert!(error.contains("Permission denied"), "{error}");
}
