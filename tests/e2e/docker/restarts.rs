//! Tests restarted and killed agents: their containers keep running.

use serde_json::Value;
use tumen_test_support::require;

use super::engine::Engine;
use super::with_docker;
use crate::harness::docker::{docker, inspect};
use crate::harness::{Agent, Role, eventually};

const COUNTER: &str = "job \"count\" {\n  group \"g\" {\n    restart {\n      delay = \"1s\"\n    }\n    task \"t\" {\n      driver = \"docker\"\n      \
    config {\n        image   = \"local/busybox:1\"\n        command = \"/bin/sh\"\n        args    = [\"-c\", \
    \"i=0; while true; do i=$((i+1)); echo $i; sleep 0.01; done\"]\n      }\n      kill_timeout = \"1s\"\n      \
    resources {\n        cpu    = 50\n        memory = 32\n      }\n    }\n  }\n}\n";

/// The last number in the task's log files.
fn counted(agent: &Agent, alloc: &str) -> Option<u64> {
    let text = agent.stdout_files(alloc, "t");
    text.lines().last()?.parse().ok()
}

#[test]
fn a_killed_agent_recovers_its_container_and_loses_no_logs() {
    require!(Docker);
    let mut agent = Agent::ready(Role::Both, "");
    agent.submit(COUNTER);
    let alloc = agent.running("count");
    let name = format!("t-{alloc}");
    eventually("it counts", || counted(&agent, &alloc).filter(|n| *n > 20));
    let before = inspect(&name);
    agent.kill();
    let seen = counted(&agent, &alloc).unwrap_or(0);
    // The container continues while nothing reads its output.
    eventually("it continues counting", || {
        let lines = docker(&["logs", "--tail", "1", &name]);
        lines.parse::<u64>().ok().filter(|n| *n > seen + 50)
    });
    agent.boot();
    let after = inspect(&name);
    assert_eq!(before["Id"], after["Id"]);
    assert_eq!(before["State"]["StartedAt"], after["State"]["StartedAt"]);
    assert_eq!(agent.running("count"), alloc);
    eventually("logging continues", || {
        counted(&agent, &alloc).filter(|n| *n > seen + 100)
    });
    let text = agent.stdout_files(&alloc, "t");
    let complete = &text[..=text.rfind('\n').unwrap()];
    for (at, line) in complete.lines().enumerate() {
        assert_eq!(line, (at + 1).to_string(), "line {} of the log", at + 1);
    }
    agent.ok(&["job", "stop", "-purge", "count"]);
    eventually("the container is gone", || {
        agent.containers().is_empty().then_some(())
    });
}

#[test]
fn a_container_removed_without_the_agent_is_restarted() {
    require!(Docker);
    let mut agent = Agent::ready(Role::Both, "");
    agent.submit(COUNTER);
    let alloc = agent.running("count");
    let name = format!("t-{alloc}");
    let before = inspect(&name)["Id"].clone();
    agent.kill();
    docker(&["rm", "-f", &name]);
    agent.boot();
    let restarted = agent.alloc_where("count", "it runs again", |a| {
        a["ClientStatus"] == "running" && a["TaskStates"]["t"]["Restarts"] == 1
    });
    assert_eq!(restarted["ID"], *alloc);
    assert_ne!(inspect(&name)["Id"], before);
}

/// Allocation id, container id and start time of all instances.
fn containers(agent: &Agent, job: &str) -> Vec<[String; 3]> {
    let allocs = agent.api(&format!("/v1/job/{job}/allocations"));
    let ids = allocs.as_array().unwrap().iter().map(|a| &a["ID"]);
    let mut found: Vec<_> = ids
        .map(|id| {
            let id = id.as_str().unwrap().to_string();
            let state = inspect(&format!("t-{id}"));
            let text = |v: &Value| v.as_str().unwrap().to_string();
            let (container, started) = (text(&state["Id"]), text(&state["State"]["StartedAt"]));
            [id, container, started]
        })
        .collect();
    found.sort();
    found
}

/// Waits until the server reports this many running instances without restarts.
fn all_running(agent: &Agent, job: &str, count: usize) {
    eventually("all run", || {
        let allocs = agent.api(&format!("/v1/job/{job}/allocations"));
        let allocs = allocs.as_array().unwrap();
        let runs = |a: &&Value| {
            let task = &a["TaskStates"]["t"];
            a["ClientStatus"] == "running" && task["State"] == "running" && task["Restarts"] == 0
        };
        (allocs.iter().filter(runs).count() == count && allocs.len() == count).then_some(())
    });
}

#[test]
fn containers_survive_restarts_of_their_agent() {
    require!(Docker);
    let mut agent = Agent::ready(Role::Both, "");
    agent.submit(&COUNTER.replace("group \"g\" {", "group \"g\" {\n    count = 8"));
    all_running(&agent, "count", 8);
    let before = containers(&agent, "count");
    for killed in [false, true, false] {
        if killed {
            agent.kill();
        } else {
            agent.stop();
        }
        agent.boot();
        all_running(&agent, "count", 8);
        assert_eq!(containers(&agent, "count"), before);
    }
}

#[test]
fn the_exit_code_of_a_container_killed_without_the_agent_is_known() {
    require!(Docker);
    let mut agent = Agent::ready(Role::Both, "");
    agent.submit(COUNTER);
    let alloc = agent.running("count");
    agent.kill();
    docker(&["kill", &format!("t-{alloc}")]);
    agent.boot();
    let restarted = agent.alloc_where("count", "it runs again", |a| {
        a["ClientStatus"] == "running" && a["TaskStates"]["t"]["Restarts"] == 1
    });
    assert_eq!(restarted["ID"], *alloc);
    let events = restarted["TaskStates"]["t"]["Events"].as_array().unwrap();
    let ended = events.iter().find(|e| e["Type"] == "Terminated").unwrap();
    assert_eq!(ended["Details"]["exit_code"], "137", "{ended}");
}

/// Containers end with the engine. The restart policy starts them again; attempts before the engine
/// is back count as failures.
#[test]
fn tasks_are_restarted_after_a_restart_of_the_engine() {
    require!(Docker, Dockerd, Namespaces);
    let mut engine = Engine::start();
    let agent = with_docker(&format!("endpoint = \"{}\"", engine.endpoint()));
    let job = COUNTER
        .replace("restart {", "restart {\n      attempts = 100")
        .replace("config {", "config {\n        network_mode = \"none\"");
    agent.submit(&job);
    let alloc = agent.running("count");
    let name = format!("t-{alloc}");
    let id = |engine: &Engine| engine.ok(&["inspect", "--format", "{{.Id}}", &name]);
    let before = id(&engine);
    engine.stop();
    engine.boot();
    let restarted = agent.alloc_where("count", "it runs again", |a| {
        let task = &a["TaskStates"]["t"];
        a["ClientStatus"] == "running" && task["State"] == "running" && task["Restarts"] != 0
    });
    assert_eq!(restarted["ID"], *alloc);
    assert_ne!(id(&engine), before);
    agent.ok(&["job", "stop", "-purge", "count"]);
    eventually("the container is gone", || {
        engine.ok(&["ps", "-aq"]).is_empty().then_some(())
    });
}
