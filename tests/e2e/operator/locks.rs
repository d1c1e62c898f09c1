//! `var lock`: no part of the command works without the lock.

use rustix::process::Signal;

use crate::harness::process::processes_with;
use crate::harness::{Agent, Process, eventually};

/// Starts a command under a lock, whose shell starts a worker. Returns the worker's command line, too.
fn work_under_lock(agent: &Agent, script: &str) -> (Process, String) {
    let (worker, begun) = (agent.path("worker"), agent.path("begun"));
    let endless = format!("{script}\ntouch begun\nwhile :; do sleep 0.1; done\n");
    std::fs::write(&worker, endless).unwrap();
    let mut lock = agent.command(&["var", "lock", "-ttl=10s", "-delay=1s", "locks/one"]);
    let lock = Process::start(lock.arg("sh \"$PWD/worker\"; echo done"));
    eventually("the worker runs", || begun.exists().then_some(()));
    let line = format!("sh {}", worker.display());
    assert!(!processes_with(&line).is_empty());
    (lock, line)
}

#[test]
fn a_stopped_command_ends_with_its_children() {
    let agent = Agent::dev("");
    let (lock, worker) = work_under_lock(&agent, "");
    lock.end(Signal::TERM);
    assert_eq!(processes_with(&worker), [0; 0]);
}

#[test]
fn a_command_that_ignores_sigterm_is_killed_while_its_agent_stalls() {
    let agent = Agent::dev("");
    let (_lock, worker) = work_under_lock(&agent, "trap '' TERM");
    agent.signal(Signal::STOP);
    eventually("the worker has ended", || {
        processes_with(&worker).is_empty().then_some(())
    });
    agent.signal(Signal::CONT);
}
