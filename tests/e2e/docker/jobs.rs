//! Tests jobs with real containers.

use std::process::Command;

use tumen_test_support::require;

use super::with_client;
use crate::harness::docker::{docker, inspect};
use crate::harness::{Agent, Process, Role, eventually, example};

/// A job with one busybox task.
fn busybox(name: &str, script: &str, more: &str) -> String {
    format!(
        "job \"{name}\" {{\n  group \"g\" {{\n    {more}\n    task \"t\" {{\n      driver = \"docker\"\n      \
         config {{\n        image   = \"local/busybox:1\"\n        command = \"/bin/sh\"\n        \
         args    = [\"-c\", <<EOS\n{script}\nEOS\n        ]\n      }}\n      kill_timeout = \"1s\"\n      \
         resources {{\n        cpu    = 50\n        memory = 32\n      }}\n    }}\n  }}\n}}\n"
    )
}

#[test]
fn a_host_volume_is_mounted() {
    require!(Docker);
    let data = tempfile::tempdir().unwrap();
    let path = data.path().display();
    let volume = format!("host_volume \"redis\" {{\n    path = \"{path}\"\n  }}");
    let agent = with_client(&volume);
    agent.deploy(&example("volume.nomad.hcl"));
    let alloc = agent.running("store");
    let mounts = inspect(&format!("redis-{alloc}"))["Mounts"].take();
    let mount = mounts
        .as_array()
        .unwrap()
        .iter()
        .find(|m| m["Destination"] == "/data");
    let mount = mount.expect("the volume is mounted");
    assert_eq!(
        (mount["Source"].as_str(), mount["RW"].as_bool()),
        (data.path().to_str(), Some(true))
    );
}

/// The catalog has the health of each service, and `why` shows the check that fails.
#[test]
fn a_job_written_for_consul_runs_without_it() {
    require!(Docker);
    let agent = Agent::ready(Role::Both, "");
    let broken = "service {\n      name = \"web\"\n      port = \"db\"\n      check {\n        \
                  type      = \"http\"\n        path      = \"/\"\n        interval  = \"1s\"\n        \
                  timeout   = \"1s\"\n        on_update = \"ignore\"\n      }\n    }\n\n    \
                  task \"redis\"";
    agent.deploy(&example("consul.nomad.hcl").replace("task \"redis\"", broken));
    let health = |service: &str| agent.api(&format!("/v1/service/{service}"))[0]["Health"].clone();
    eventually("the health is known", || {
        (health("sessions") == "passing" && health("web") == "critical").then_some(())
    });
    let filter = "-filter=Health == \"passing\"";
    let passing = agent.ok(&["service", "info", filter, "web"]);
    assert!(
        passing.contains("No service registrations found"),
        "{passing}"
    );
    let info = agent.ok(&["service", "info", "sessions"]);
    assert!(info.contains("passing"), "{info}");
    let why = agent.ok(&["why", "sessions"]);
    let why = why.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(why.contains("the checks of service web fail"), "{why}");
}

/// The engine's own bridge is a second address of this machine.
#[test]
fn a_port_is_published_on_the_address_of_its_host_network() {
    require!(Docker);
    let agent = with_client("host_network \"public\" {\n    interface = \"docker0\"\n  }");
    agent.deploy(&example("host-network.nomad.hcl"));
    let alloc = agent.running("public-cache");
    let seen = inspect(&format!("redis-{alloc}"));
    let interfaces = if_addrs::get_if_addrs().unwrap();
    let bridge = interfaces
        .iter()
        .find(|i| i.name == "docker0" && i.ip().is_ipv4());
    let address = bridge.unwrap().ip().to_string();
    let bound = &seen["HostConfig"]["PortBindings"]["6379/tcp"][0];
    assert_eq!(bound["HostIp"], *address);
    let env = seen["Config"]["Env"].as_array().unwrap();
    let wanted = format!("NOMAD_HOST_IP_db={address}");
    assert!(env.iter().any(|e| *e == *wanted), "{wanted} of {env:?}");
}

#[test]
fn a_system_job_runs_on_the_node() {
    require!(Docker);
    let agent = Agent::ready(Role::Both, "");
    agent.deploy(&example("system.nomad.hcl"));
    let alloc = agent.running("node-load");
    eventually("it has written its log", || {
        let logs = agent.ok(&["alloc", "logs", &alloc]);
        logs.contains("MemAvailable").then_some(())
    });
    let status = agent.ok(&["job", "status", "node-load"]);
    assert!(status.contains("= system"), "{status}");
    let deployed = agent.api("/v1/job/node-load/deployment");
    assert_eq!(deployed["Status"], "successful");
    assert_eq!(deployed["TaskGroups"]["report"]["DesiredTotal"], 1);
    agent.ok(&["job", "stop", "node-load"]);
}

#[test]
fn templates_follow_a_variable() {
    require!(Docker);
    let agent = Agent::ready(Role::Both, "");
    let put = |password: &str, motd: &str| {
        let items = [format!("password={password}"), format!("motd={motd}")];
        let path = "nomad/jobs/session";
        agent.ok(&["var", "put", "-force", path, &items[0], &items[1]]);
    };
    put("first", "hello");
    agent.submit(&example("template.nomad.hcl"));
    let alloc = agent.running("session");
    let container = format!("redis-{alloc}");
    let exec = |command: &[&str]| {
        let ran = Command::new("docker")
            .args(["exec", &container])
            .args(command)
            .output();
        String::from_utf8(ran.unwrap().stdout)
            .unwrap()
            .trim()
            .to_string()
    };
    // redis-cli has the password from its environment.
    eventually("the server accepts the password", || {
        (exec(&["redis-cli", "ping"]) == "PONG").then_some(())
    });
    assert_eq!(exec(&["cat", "/local/motd"]), "hello");
    let started = inspect(&container)["State"]["StartedAt"].take();

    put("first", "bye");
    eventually("the file changes", || {
        (exec(&["cat", "/local/motd"]) == "bye").then_some(())
    });
    assert_eq!(
        inspect(&container)["State"]["StartedAt"],
        started,
        "it was not restarted"
    );

    put("second", "bye");
    eventually("the server has the new password", || {
        (exec(&["sh", "-c", "echo $REDISCLI_AUTH; redis-cli ping"]) == "second\nPONG").then_some(())
    });
}

#[test]
fn a_job_in_the_old_syntax_runs() {
    require!(Docker);
    let agent = Agent::ready(Role::Both, "");
    agent.deploy(&example("redis-classic.nomad.hcl"));
    let alloc = agent.running("example");
    let seen = inspect(&format!("redis-{alloc}"));
    let (config, host) = (&seen["Config"], &seen["HostConfig"]);
    assert_eq!(host["Memory"], 256 * 1024 * 1024);
    assert_eq!(host["CpuShares"], 500);
    assert_eq!(config["Labels"]["com.hashicorp.nomad.alloc_id"], *alloc);
    for port in ["6379/tcp", "6379/udp"] {
        let bound = &host["PortBindings"][port][0];
        let number: u16 = bound["HostPort"].as_str().unwrap().parse().unwrap();
        assert!((20_000..=32_000).contains(&number), "{bound}");
    }
    let env: Vec<&str> = config["Env"]
        .as_array()
        .unwrap()
        .iter()
        .filter_map(|e| e.as_str())
        .collect();
    for variable in [
        "NOMAD_ALLOC_ID=",
        "NOMAD_TASK_NAME=redis",
        "NOMAD_JOB_NAME=example",
        "NOMAD_PORT_db=6379",
    ] {
        assert!(
            env.iter().any(|e| e.starts_with(variable)),
            "{variable} of {env:?}"
        );
    }
    let mounts = seen["Mounts"].as_array().unwrap();
    for inside in ["/alloc", "/local", "/secrets"] {
        assert!(
            mounts.iter().any(|m| m["Destination"] == inside),
            "{inside}"
        );
    }
    eventually("the server answers", || {
        let pong = agent.run(&["alloc", "exec", &alloc, "redis-cli", "ping"]);
        (pong.stdout.trim_ascii() == b"PONG").then_some(())
    });
    let address = eventually("the service is registered", || {
        Some(agent.api("/v1/service/redis-cache")).filter(|found| found[0].is_object())
    });
    let (host, port) = (
        address[0]["Address"].as_str().unwrap(),
        address[0]["Port"].as_u64().unwrap(),
    );
    std::net::TcpStream::connect(format!("{host}:{port}")).unwrap();

    agent.ok(&["job", "stop", "example"]);
    eventually("the container is gone", || {
        agent.containers().is_empty().then_some(())
    });
    // Logs are kept until garbage collection.
    let log = agent.ok(&["alloc", "logs", &alloc]);
    assert!(log.contains("Ready to accept connections"), "{log}");
    agent.ok(&["job", "stop", "-purge", "example"]);
    agent.ok(&["system", "gc"]);
    eventually("its directory is gone", || {
        (!agent.path("data").join("alloc").join(&alloc).exists()).then_some(())
    });
}

#[test]
fn logs_files_and_exec_work_for_a_running_task() {
    require!(Docker);
    let agent = Agent::ready(Role::Both, "");
    let script = "for i in 1 2 3 4 5; do echo line $i; done; echo wrong >&2; \
                  while [ ! -e /local/go ]; do sleep 0.05; done; echo gone; sleep 1000";
    agent.deploy(&busybox("talk", script, ""));
    let alloc = agent.running("talk");
    let lines = |args: &[&str]| agent.ok(&[&["alloc", "logs"], args].concat());
    eventually("its output is in the log", || {
        lines(&[&alloc]).contains("line 5").then_some(())
    });
    assert_eq!(lines(&["-tail", "-n", "2", &alloc]), "line 4\nline 5\n");
    assert_eq!(lines(&["-c", "7", "-tail", &alloc]), "line 5\n");
    eventually("its error is in the log", || {
        (lines(&["-stderr", &alloc]) == "wrong\n").then_some(())
    });
    assert_eq!(
        lines(&["-task", "t", "-job", "talk"]),
        "line 1\nline 2\nline 3\nline 4\nline 5\n"
    );

    let mut follow = Process::piped(&mut agent.command(&["alloc", "logs", "-f", &alloc]));
    agent.ok(&["alloc", "exec", &alloc, "touch", "/local/go"]);
    assert_eq!(follow.line_with("gone"), "gone");
    drop(follow);

    let listed = agent.ok(&["alloc", "fs", &alloc, "alloc/logs"]);
    assert!(
        listed.contains("t.stdout.0") && listed.contains("t.stderr.0"),
        "{listed}"
    );
    let shown = agent.ok(&["alloc", "fs", &alloc, "alloc/logs/t.stderr.0"]);
    assert_eq!(shown, "wrong\n");
    let stat = agent.ok(&["alloc", "fs", "-stat", &alloc, "t/local/go"]);
    assert!(stat.contains("go"), "{stat}");
    let files = "echo hidden >/secrets/x; ln -s ../secrets/x /local/hidden
        echo shown >/local/x; ln -s x /local/shown";
    agent.ok(&["alloc", "exec", &alloc, "sh", "-c", files]);
    let shown = agent.ok(&["alloc", "fs", &alloc, "t/local/shown"]);
    assert_eq!(shown, "shown\n");
    for path in ["t/secrets/x", "t/local/hidden"] {
        let secret = agent.run(&["alloc", "fs", &alloc, path]);
        let error = String::from_utf8_lossy(&secret.stderr);
        assert!(error.contains("Reading secret file prohibited"), "{error}");
    }

    let code = |args: &[&str]| agent.run(args).status.code();
    assert_eq!(
        code(&["alloc", "exec", &alloc, "/bin/sh", "-c", "exit 7"]),
        Some(7)
    );
    assert_eq!(
        code(&["alloc", "exec", "-t=false", &alloc, "true"]),
        Some(0)
    );
}

#[test]
fn a_failed_task_is_restarted_and_then_rescheduled() {
    require!(Docker);
    let agent = Agent::ready(Role::Both, "");
    let policies = "restart {\n      attempts = 1\n      delay    = \"5s\"\n      interval = \"10m\"\n      \
                    mode     = \"fail\"\n    }\n    reschedule {\n      delay          = \"5s\"\n      \
                    delay_function = \"constant\"\n      unlimited      = true\n    }";
    agent.deploy(&busybox("fragile", "sleep 1000", policies));
    let first = agent.running("fragile");
    let name = format!("t-{first}");
    docker(&["kill", &name]);
    let kinds = |a: &serde_json::Value| -> Vec<String> {
        let events = a["TaskStates"]["t"]["Events"]
            .as_array()
            .cloned()
            .unwrap_or_default();
        events
            .iter()
            .map(|e| e["Type"].as_str().unwrap().to_string())
            .collect()
    };
    let pending = agent.alloc_where("fragile", "it is pending before the restart", |a| {
        a["ID"] == *first && a["ClientStatus"] == "pending"
    });
    assert!(kinds(&pending).ends_with(&["Terminated".into(), "Restarting".into()]));
    let again = agent.alloc_where("fragile", "it is restarted in place", |a| {
        a["ID"] == *first && a["ClientStatus"] == "running"
    });
    assert_eq!(again["TaskStates"]["t"]["Restarts"], 1);
    assert!(kinds(&again).ends_with(&["Started".into()]));
    // The second failure exceeds the restart limit.
    docker(&["kill", &name]);
    let next = agent.alloc_where("fragile", "a replacement runs", |a| {
        a["ID"] != *first && a["ClientStatus"] == "running"
    });
    let old = agent.api(&format!("/v1/allocation/{first}"));
    assert_eq!(old["ClientStatus"], "failed");
    assert_eq!(old["NextAllocation"], next["ID"]);
    let kinds = kinds(&old);
    assert!(kinds.contains(&"Not Restarting".to_string()), "{kinds:?}");
}
