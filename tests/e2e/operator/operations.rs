//! What operators do with running agents: read their logs, reload them, watch their load.

use crate::harness::{Agent, Process, Role, eventually};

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
    let agent = Agent::dev("client {\n  meta { rack = \"r1\" }\n}");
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
    let agent = Agent::dev("");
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
    let agent = Agent::dev("");
    agent.submit(JOB);
    let alloc = agent.alloc("web", "running")["ID"].take();
    let top = agent.ok(&["top"]);
    let job = regex::Regex::new(r"(?m)^web +default +\d+/100 MHz +[1-9].*/300 MiB$").unwrap();
    assert!(
        job.is_match(&top) && top.contains("web.web[0]") && !top.contains('?'),
        "{top}"
    );

    agent.submit(&JOB.replace("job \"web\"", "job \"other\""));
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
    let server = Agent::with_acl("name = \"first\"");
    let second = Agent::started(Role::Client(vec![server.serf]), "");
    eventually("the log is refused", || {
        let error = second.refused(&["monitor", "-token=wrong", "-server-id=first"]);
        error.contains("Permission denied").then_some(())
    });
    for id in ["-server-id=first.global", "-server-id=leader"] {
        let mut monitor = second.command(&["monitor", "-token", server.token(), id]);
        let line = Process::piped(&mut monitor).line_with("");
        eventually(&line, || server.log().contains(&line).then_some(()));
    }
}

#[test]
fn job_init_writes_a_template_of_the_cluster() {
    let agent = Agent::dev("");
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
    let agent = Agent::dev("");
    let own = agent.api("/v1/agent/servers")[0].clone();
    let own = own.as_str().unwrap();
    agent.ok(&["node", "config", "-update-servers", own]);
    let joined = agent.ok(&["server", "join", own]);
    assert!(joined.starts_with("Joined 1 "), "{joined}");
    let metrics = agent.ok(&["operator", "metrics", "-format=prometheus"]);
    assert!(metrics.contains("nomad_client_host_memory"), "{metrics}");
}
