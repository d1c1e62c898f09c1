//! Tests what helps to find problems of agents: profiles, data of hosts, stored logs, scheduler workers.

use std::io::Read as _;

use serde_json::Value;

use crate::harness::{Agent, Role, TUMEN, eventually};

/// Starts a client for `server`; returns it with the id of its node.
fn client_of(server: &Agent, name: &str, more: &str) -> (Agent, String) {
    let rpc = server.rpc;
    let mut client = Agent::new(Role::Dev).with_program(&["env", "PRIVATE=value", TUMEN]);
    client.start(&format!(
        "name = \"{name}\"\nserver {{\n enabled = false\n}}\nclient {{\n servers = [\"{rpc}\"]\n}}\n{more}"
    ));
    let id = eventually("the client is registered", || {
        let nodes = server.api("/v1/nodes");
        let node = nodes.as_array()?.iter().find(|n| n["Name"] == name)?;
        let id = node["ID"].as_str()?.to_owned();
        (node["Status"] == "ready").then_some(id)
    });
    (client, id)
}

#[test]
fn any_agent_is_inspected_through_another_one() {
    let server = Agent::dev("name = \"s1\"\n");
    let own = server.api("/v1/nodes")[0]["ID"].clone();
    let host = server.api(&format!("/v1/agent/host?node_id={}", own.as_str().unwrap()));
    assert_eq!(host["AgentID"], own);
    let logs = tempfile::tempdir().unwrap();
    let log_file = format!("log_file = \"{}/\"\n", logs.path().display());
    let (client, node) = client_of(&server, "c1", &log_file);

    let host = server.api(&format!("/v1/agent/host?node_id={node}"));
    assert_eq!(host["AgentID"], node);
    let environment = &host["HostData"]["Environment"];
    assert_eq!(environment["PATH"], std::env::var("PATH").unwrap());
    assert_eq!(environment["PRIVATE"], "<redacted>");
    let leader = client.api("/v1/agent/host?server_id=leader");
    assert_eq!(leader["AgentID"], "s1.global");

    let tasks = |agent: &str| server.get(&format!("/v1/agent/pprof/goroutine?debug=2&{agent}"));
    assert!(tasks("server_id=s1").contains("]: eval-broker\n"));
    let of_client = tasks("node_id=c1");
    assert!(of_client.contains("]: network\n") && !of_client.contains("eval-broker"));
    let words = server.get("/v1/agent/pprof/cmdline");
    assert!(
        words.ends_with("\0agent\0-dev\0-config=agent.hcl"),
        "{words}"
    );

    let stored = server.ok(&["monitor", "export", "-on-disk", "-node-id=c1"]);
    let file = std::fs::read_to_string(logs.path().join("nomad.log")).unwrap();
    assert!(!stored.is_empty() && file.starts_with(&stored), "{stored}");
    for (flags, expected) in [
        ("-on-disk", "400 (No nomad log file defined"),
        ("-service-name=sshd", "must contain `tumen` or `nomad`"),
        ("-follow", "Either -service-name or -on-disk must be set"),
    ] {
        let found = server.refused(&["monitor", "export", flags]);
        assert!(found.contains(expected), "{found}");
    }

    server.shell("tumen operator debug -duration=0s -output=out && mv out/* found");
    for dir in ["server/s1.global".to_owned(), format!("client/{node}")] {
        let read = |file: &str| std::fs::read(server.path(&format!("found/{dir}/{file}"))).unwrap();
        let mut profile = Vec::new();
        let packed = read("profile.prof");
        let mut packed = flate2::read::GzDecoder::new(&packed[..]);
        packed.read_to_end(&mut profile).unwrap();
        assert!(String::from_utf8_lossy(&profile).contains("nanoseconds"));
        assert!(serde_json::from_slice::<Value>(&read("agent-host.json")).is_ok());
        read("monitor.log");
    }
    let clients = std::fs::read_dir(server.path("found/client")).unwrap();
    assert_eq!(clients.count(), 1, "the server is recorded once");
    let unknown = server.refused(&["operator", "debug", "-node-id=c9"]);
    assert_eq!(unknown, "No node \"c9\" found\n");
}

#[test]
fn the_inspected_agent_decides_whether_debugging_is_enabled() {
    let server = Agent::dev("");
    let (client, _) = client_of(&server, "c1", "enable_debug = false\n");
    for path in ["host", "pprof/cmdline", "pprof/profile", "pprof/goroutine"] {
        for agent in [&server, &client] {
            let path = format!("/v1/agent/{path}?node_id=c1");
            let found = agent.refused(&["operator", "api", &path]);
            assert!(found.contains("403 (Permission denied"), "{path}: {found}");
        }
    }
    let found = client.refused(&["operator", "api", "/v1/agent/schedulers"]);
    assert!(found.contains("400 (Server only endpoint)"), "{found}");
    client.ok(&["check"]);
    let checked = client.run(&["check", "-min-servers=2"]);
    assert_eq!(checked.status.code(), Some(2));
}

#[test]
fn scheduler_workers_take_only_the_enabled_types_of_jobs() {
    let agent = Agent::dev("");
    let configure = |count: i32, types: &str| {
        let body = format!(r#"{{"num_schedulers": {count}, "enabled_schedulers": [{types}]}}"#);
        let call = "tumen operator api -X PUT /v1/agent/schedulers/config";
        agent.shell(&format!("{call} <<<'{body}' 2>&1 || true"))
    };
    let submit = |kind: &str| {
        let task = "task \"t\" {\n driver = \"mock_driver\"\n config {\n run_for = \"1h\"\n }\n}";
        let job =
            format!("job \"{kind}\" {{\n type = \"{kind}\"\n group \"g\" {{\n {task}\n }}\n}}");
        agent.submit(&job);
    };
    let status = |job: &str| agent.api(&format!("/v1/job/{job}/evaluations"))[0]["Status"].clone();
    let workers = || agent.api("/v1/agent/schedulers")["schedulers"].clone();

    configure(0, r#""service", "batch", "_core""#);
    submit("service");
    submit("batch");
    assert_eq!(workers(), serde_json::json!([]));
    // The older evaluation would come first.
    configure(1, r#""batch", "_core""#);
    agent.alloc("batch", "running");
    assert_eq!(status("service"), "pending");
    assert_eq!(workers()[0]["status"], "Started");

    assert!(configure(-1, r#""_core""#).contains("400 (Invalid request"));
    assert!(configure(1, r#""batch""#).contains("must contain \"_core\""));
    assert!(configure(1, r#""_core", "x""#).contains("no scheduler \"x\""));
    configure(2, r#""service", "_core""#);
    agent.alloc("service", "running");
    assert_eq!(
        agent.api("/v1/agent/schedulers/config")["num_schedulers"],
        2
    );
    agent.ok(&["operator", "scheduler", "set-config", "-pause-eval-broker"]);
    assert_eq!(workers()[1]["status"], "Paused");
}

#[test]
fn a_snapshot_of_an_allocation_has_its_data_and_no_secrets() {
    let agent = Agent::dev("");
    let long = "n".repeat(150);
    let script = format!(
        "mkdir local/{long}; seq 300000 >local/{long}/big; ln -s ../secrets/key local/link; \
         echo hunter2 >secrets/key; echo shared >../alloc/data/note; touch local/empty"
    );
    agent.submit(&format!(
        "job \"files\" {{\n type = \"batch\"\n group \"g\" {{\n task \"t\" {{\n \
             driver = \"raw_exec\"\n config {{\n command = \"/bin/sh\"\n \
             args = [\"-c\", \"{script}\"]\n }}\n }}\n }}\n}}"
    ));
    let alloc = agent.alloc("files", "complete");
    let id = alloc["ID"].as_str().unwrap();
    let found = agent.shell(&format!(
        "tumen operator api /v1/client/allocation/{id}/snapshot >data.tar
        mkdir out && tar -C out -xf data.tar && cd out
        seq 300000 | cmp - t/local/{long}/big
        cat alloc/data/note t/local/empty
        readlink t/local/link
        ls t
        grep -c hunter2 ../data.tar || true"
    ));
    assert_eq!(found, "shared\n../secrets/key\nlocal\n0\n");
}
