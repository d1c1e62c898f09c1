//! Tests tasks that have CPU cores for themselves.

use tumen_test_support::require;

use crate::harness::{Agent, eventually};

#[test]
fn a_task_runs_on_its_own_cores() {
    let agent = Agent::dev("");
    let node = &agent.api("/v1/nodes?resources=true")[0];
    let cores = &node["NodeResources"]["Cpu"]["ReservableCpuCores"];
    let first = cores[0].as_u64().unwrap();
    let example = include_str!("../../../examples/cores.nomad.hcl");
    agent.submit(example);
    assert_eq!(agent.output("cores"), format!("core {first}, 1 in all\n"));

    let all = cores.as_array().unwrap().len();
    let too_many = example.replace("cores  = 1", &format!("cores  = {}", all + 1));
    agent.submit(&too_many.replace("job \"cores\"", "job \"large\""));
    eventually("the job is explained", || {
        let why = agent.run(&["why", "large"]);
        let why = String::from_utf8(why.stdout).unwrap();
        why.contains("core").then_some(())
    });
}

/// A service whose task prints the cores that it may use.
const SHARED: &str = r#"
job "shared" {
  group "g" {
    task "t" {
      driver = "raw_exec"
      config {
        command = "/bin/sh"
        args    = ["-c", "while sleep 0.2; do nproc; done"]
      }
      resources {
        cpu = 10
      }
    }
  }
}
"#;

#[test]
fn other_tasks_leave_the_cores_of_a_task() {
    require!(Root, Cgroups, TwoCpus);
    let agent = Agent::dev("");
    let node = &agent.api("/v1/nodes?resources=true")[0];
    let cores = node["NodeResources"]["Cpu"]["TotalCpuCores"]
        .as_u64()
        .unwrap();
    agent.submit(SHARED);
    let last = |agent: &Agent| {
        let seen = agent.ok(&["alloc", "logs", "-job", "shared"]);
        seen.lines().last().map(str::to_string)
    };
    let uses = |count: u64| {
        eventually("the task uses the right number of cores", || {
            (last(&agent)? == count.to_string()).then_some(())
        });
    };
    agent.alloc("shared", "running");
    uses(cores);
    let pinned = include_str!("../../../examples/cores.nomad.hcl");
    agent.submit(&pinned.replace("nproc)", "nproc); sleep 1000"));
    uses(cores - 1);
    agent.ok(&["job", "stop", "-detach", "cores"]);
    uses(cores);
}
