//! What operators do with running agents: read their logs, reload them, watch their load.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use crate::agent::Agent;
use crate::certificates::Killed;
use crate::ports::free_ports;

const JOB: &str = r#"
variable "script" {
  default = "exec sleep 600"
}
job "web" {
  task "web" {
    driver = "raw_exec"
    config {
      command = "/bin/sh"
      args    = ["-c", var.script]
    }
    restart {
      attempts = 0
    }
  }
  update {
    min_healthy_time  = "1s"
    healthy_deadline  = "2s"
    progress_deadline = "3s"
  }
}
"#;

#[test]
fn a_reload_applies_changes_and_returns_mistakes() {
    let agent = Agent::start(r#"meta { rack = "r1" }"#);
    let reload = "tumen operator api -X PUT /v1/agent/reload 2>&1 || true";
    agent.shell(&format!("sed -i s/r1/r2/ agent.hcl; {reload}"));
    assert_eq!(agent.api("/v1/client/metadata")["Meta"]["rack"], "r2");
    let refused = agent.shell(&format!("echo 'log_levl = 1' >>agent.hcl; {reload}"));
    assert!(
        refused.contains("not reloaded") && refused.contains("log_levl"),
        "{refused}"
    );
}

#[test]
fn a_failed_rollout_says_why() {
    let agent = Agent::start("");
    std::fs::write(agent.path("web.hcl"), JOB).unwrap();
    let ran = agent.run(&[
        "job",
        "run",
        "-var=script=echo no database >&2; exit 4",
        "web.hcl",
    ]);
    let err = String::from_utf8_lossy(&ran.stderr);
    assert!(
        !ran.status.success() && err.contains("no database"),
        "{err}"
    );
}

#[test]
fn load_and_statuses_of_jobs_are_listed() {
    let agent = Agent::start("");
    agent.submit(JOB, &[]);
    let alloc = agent.alloc("web", "running")["ID"].take();
    let top = agent.ok(&["top"]);
    let job = regex::Regex::new(r"(?m)^web +default +\d+/100 MHz +[1-9].*/300 MiB$").unwrap();
    assert!(
        job.is_match(&top) && top.contains("web.web[0]") && !top.contains('?'),
        "{top}"
    );

    agent.submit(&JOB.replace("job \"web\"", "job \"other\""), &[]);
    assert_eq!(agent.api("/v1/jobs/statuses")[1]["GroupCountSum"], 1);
    let named = agent.shell(
        r#"echo '{"Jobs": [{"ID": "web"}]}' | tumen operator api -X POST /v1/jobs/statuses"#,
    );
    let [web]: [serde_json::Value; 1] = serde_json::from_str(&named).unwrap();
    assert_eq!(
        (
            &web["Allocs"][0]["ID"],
            &web["LatestDeployment"]["JobVersion"]
        ),
        (&alloc, &0.into())
    );
}

/// The other agent is a client that does not control access itself.
#[test]
fn an_agent_gives_its_log_to_another_only_for_a_token() {
    let server = Agent::with_access_control_and("name = \"first\"");
    let token = server.ok(&["acl", "token", "self", "-t={{.SecretID}}"]);
    let join = server.api("/v1/agent/self")["config"]["AdvertiseAddrs"]["RPC"].take();
    let [http, rpc, serf] = free_ports();
    let config = format!(
        "name = \"second\"\nbind_addr = \"127.0.0.1\"\ndata_dir = {:?}\n\
         client {{\nenabled = true\nservers = [{join}]\n}}\n\
         ports {{\nhttp = {http}\nrpc = {rpc}\nserf = {serf}\n}}\n",
        server.path("second")
    );
    std::fs::write(server.path("second.hcl"), config).unwrap();
    let start = |args: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tumen"));
        Killed(
            command
                .args(args)
                .current_dir(server.path(""))
                .stdout(Stdio::piped())
                .spawn()
                .unwrap(),
        )
    };
    let _second = start(&["agent", "-config=second.hcl"]);
    let address = format!("-address=http://127.0.0.1:{http}");
    server.eventually("the log is refused", |server| {
        let ran = server.run(&["monitor", &address, "-token=wrong", "-server-id=first"]);
        String::from_utf8_lossy(&ran.stderr)
            .contains("Permission denied")
            .then_some(())
    });
    for id in ["-server-id=first.global", "-server-id=leader"] {
        let mut monitor = start(&["monitor", &address, "-token", token.trim(), id]);
        let line = BufReader::new(monitor.0.stdout.take().unwrap())
            .lines()
            .next()
            .unwrap()
            .unwrap();
        assert!(
            std::fs::read_to_string(server.path("agent.log"))
                .unwrap()
                .contains(&line),
            "{line}"
        );
    }
}

#[test]
fn job_init_writes_a_template_of_the_cluster() {
    let agent = Agent::start("");
    let script = "tumen var put nomad/job-templates/web template='job \"web\" {}' >/dev/null
        tumen job init -list-templates
        tumen job init -template=web web.hcl
        cat web.hcl
        tumen job init -connect mesh.hcl >/dev/null
        grep -q sidecar_service mesh.hcl";
    assert_eq!(
        agent.shell(script),
        "web\nExample job file written to web.hcl\njob \"web\" {}"
    );
}

#[test]
fn a_dev_agent_joins_itself_and_publishes_the_usage_of_its_machine() {
    let agent = Agent::start("");
    let own = agent.api("/v1/agent/servers")[0].clone();
    let own = own.as_str().unwrap();
    agent.ok(&["node", "config", "-update-servers", own]);
    let joined = agent.ok(&["server", "join", own]);
    assert!(joined.starts_with("Joined 1 "), "{joined}");
    let metrics = agent.ok(&["operator", "metrics", "-format=prometheus"]);
    assert!(metrics.contains("nomad_client_host_memory"), "{metrics}");
}
