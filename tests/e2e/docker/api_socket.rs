//! Tests the socket through which tasks in containers use the API.

use std::process::Command;

use tumen_test_support::require;

use crate::harness::{Agent, Role, eventually, example};

/// The image has no HTTP client, but the Redis client tells what responds to it.
#[test]
fn a_container_reaches_the_api_through_its_socket_also_after_a_restart_of_the_agent() {
    require!(Docker);
    let mut agent = Agent::ready(Role::Both, "");
    agent.deploy(&example("redis.nomad.hcl"));
    let container = format!("redis-{}", agent.running("cache"));
    let reaches_api = || {
        let client = [
            "exec",
            &container,
            "redis-cli",
            "-s",
            "/secrets/api.sock",
            "ping",
        ];
        let ran = Command::new("docker").args(client).output().unwrap();
        let seen = format!("{ran:?}");
        // The first letter of `HTTP/1.1 400`.
        seen.contains("got \\\"H\\\" as reply type byte")
            .then_some(())
    };
    eventually("an HTTP server responds", reaches_api);
    agent.kill();
    assert_eq!(reaches_api(), None);
    agent.boot();
    eventually("an HTTP server responds again", reaches_api);
}
