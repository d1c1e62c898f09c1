//! An agent with some jobs, so that its pages have something to show.

use serde_json::json;

use crate::harness::{Agent, eventually};

/// A long name that cannot be wrapped.
pub const LONG: &str =
    "a-job-with-a-name-that-is-much-longer-than-any-telephone-is-wide-and-goes-on";

/// Starts an agent with running, pending and failed jobs.
pub fn agent() -> Agent {
    let agent = Agent::dev("name = \"dev1\"");
    let script = "i=0; while true; do i=$((i+1)); echo line $i of the log; sleep 0.2; done";
    run(&agent, "web", 2, 32, script);
    run(&agent, "big-model", 2, 900_000, "sleep 600");
    run(
        &agent,
        "crasher",
        1,
        16,
        "echo cannot bind to port 80 >&2; exit 3",
    );
    run(&agent, LONG, 1, 16, "sleep 600");
    eventually("web runs", || {
        let allocs = agent.allocs("web");
        let running = allocs.iter().filter(|a| a["ClientStatus"] == "running");
        (running.count() == 2).then_some(())
    });
    agent.alloc("crasher", "failed");
    agent
}

/// Registers a job that runs a shell script.
pub fn run(agent: &Agent, id: &str, count: u32, memory: u32, script: &str) {
    let job = json!({ "Job": { "ID": id, "Name": id, "Datacenters": ["*"], "TaskGroups": [{
        "Name": "app",
        "Count": count,
        "RestartPolicy": { "Attempts": 0, "Mode": "fail", "Interval": 5_000_000_000_u64 },
        "ReschedulePolicy": { "Attempts": 0, "Unlimited": false },
        "Tasks": [{
            "Name": "server",
            "Driver": "raw_exec",
            "Config": { "command": "/bin/sh", "args": ["-c", script] },
            "Resources": { "CPU": 20, "MemoryMB": memory },
        }],
    }]}});
    let response = agent.request("PUT", "/v1/jobs", &job.to_string()).unwrap();
    assert_eq!(response.status, 200, "{response:?}");
}

/// The id of one of a job's allocations.
pub fn alloc_of(agent: &Agent, job: &str) -> String {
    agent.allocs(job)[0]["ID"].as_str().unwrap().to_string()
}
