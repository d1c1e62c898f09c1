//! Jobs that launch others, with real processes.

use crate::harness::{Agent, eventually, example};

/// The jobs that a job has launched and that have ended.
fn ended_children(agent: &Agent, parent: &str) -> Vec<String> {
    let jobs = agent.api(&format!("/v1/jobs?prefix={parent}/"));
    let jobs = jobs.as_array().unwrap().iter();
    let ended = jobs.filter(|job| job["Status"] == "dead" && job["ParentID"] == *parent);
    ended
        .map(|job| job["ID"].as_str().unwrap().to_string())
        .collect()
}

fn output(agent: &Agent, job: &str) -> String {
    let allocs = agent.api(&format!("/v1/job/{}/allocations", job.replace('/', "%2F")));
    let id = allocs[0]["ID"]
        .as_str()
        .unwrap_or_else(|| panic!("{allocs:#}"));
    agent.ok(&["alloc", "logs", id])
}

#[test]
fn a_periodic_job_is_launched_by_its_schedule_and_by_force() {
    let agent = Agent::dev("");
    agent.submit(&example("periodic.nomad.hcl"));
    let status = agent.ok(&["job", "status", "backup"]);
    assert!(status.contains("Next Periodic Launch = 2"), "{status}");
    assert!(
        status.contains("No instances of periodic job found"),
        "{status}"
    );
    let why = agent.ok(&["why", "backup"]);
    assert!(why.contains("is launched next in"), "{why}");
    agent.ok(&["job", "periodic", "force", "backup"]);
    let forced = eventually("the forced launch has ended", || {
        ended_children(&agent, "backup").pop()
    });
    assert_eq!(output(&agent, &forced), "archived\n");

    let often = example("periodic.nomad.hcl").replace("30 3 * * *", "* * * * * * *");
    agent.submit(&often);
    eventually("three more launches have ended", || {
        (ended_children(&agent, "backup").len() >= 4).then_some(())
    });
    agent.ok(&["job", "stop", "-purge", "backup"]);
    assert!(!agent.run(&["job", "status", "backup"]).status.success());
}

#[test]
fn a_dispatched_job_gets_its_payload_and_metadata() {
    let agent = Agent::dev("");
    agent.submit(&example("dispatch.nomad.hcl"));
    std::fs::write(agent.path("input"), "one two three\n").unwrap();
    let dispatch = [
        "job",
        "dispatch",
        "-meta",
        "name=first",
        "count-words",
        "input",
    ];
    agent.ok(&dispatch);
    let first = eventually("the dispatched job has ended", || {
        ended_children(&agent, "count-words").pop()
    });
    assert_eq!(output(&agent, &first), "first: 3 words\n");

    let with_token = |name: &str| {
        let meta = format!("name={name}");
        let flags = ["-detach", "-idempotency-token", "t", "-meta", &meta];
        agent.ok(&[&["job", "dispatch"], &flags[..], &["count-words", "input"]].concat())
    };
    let (one, two) = (with_token("a"), with_token("b"));
    assert_eq!(one.lines().next(), two.lines().next());
    assert!(!two.contains("Evaluation ID"), "{two}");

    let refused = agent.run(&["job", "dispatch", "count-words", "input"]);
    let error = String::from_utf8(refused.stderr).unwrap();
    assert!(error.contains("required meta keys: [name]"), "{error}");
}

#[test]
fn a_dispatch_can_wait_for_the_end_of_its_job() {
    let agent = Agent::dev("");
    agent.submit(
        r#"job "check" {
  type = "batch"
  parameterized {
    meta_required = ["code"]
  }
  group "g" {
    restart {
      attempts = 0
      mode     = "fail"
    }
    reschedule {
      attempts  = 0
      unlimited = false
    }
    task "t" {
      driver = "raw_exec"
      config {
        command = "/bin/sh"
        args    = ["-c", "sleep 0.2; exit $NOMAD_META_code"]
      }
    }
  }
}
"#,
    );
    let dispatch = |code: &str| agent.run(&["job", "dispatch", "-wait", "-meta", code, "check"]);
    let (good, bad) = (dispatch("code=0"), dispatch("code=3"));
    assert_eq!((good.status.code(), bad.status.code()), (Some(0), Some(1)));
    let output = String::from_utf8(good.stdout).unwrap();
    assert!(output.trim_end().ends_with("is complete"), "{output}");
    let error = String::from_utf8(bad.stderr).unwrap();
    assert!(error.contains("is \"failed\""), "{error}");
}
