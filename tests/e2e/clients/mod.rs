//! Tests an agent with other people's clients, and with requests that were recorded from Nomad's own
//! commands. `docs/clients.md` says what the clients need; a test without it says that it was skipped.

#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    clippy::print_stderr,
    reason = "a test that panics fails"
)]

#[path = "../files/agent.rs"]
#[allow(dead_code, reason = "it is shared with other tests")]
mod agent;
mod captures;
mod discovery;
mod libraries;
#[path = "../common/ports.rs"]
mod ports;
#[path = "../common/provider.rs"]
mod provider;

use std::path::Path;
use std::process::Command;

use agent::Agent;

/// An agent with access control, more configuration, and no token yet.
fn start(more: &str) -> Agent {
    let agent = Agent::spawn(&format!("acl {{\n  enabled = true\n}}\n{more}"));
    agent.eventually("there is a leader", |agent| {
        let leader = agent.run(&["operator", "api", "/v1/status/leader"]);
        (leader.status.success() && leader.stdout.len() > 3).then_some(())
    });
    agent
}

/// The secret with which the commands of an agent are run.
fn token(agent: &Agent) -> String {
    let secret = agent.ok(&["acl", "token", "self", "-t={{.SecretID}}"]);
    secret.trim().to_owned()
}

/// A command in a folder beside this file, unless `check` fails, which tests for what it needs.
/// With `CI=true`, that is an error.
fn client(folder: &str, check: &[&str], needs: &str) -> Option<Command> {
    let found = Command::new(check[0]).args(&check[1..]).output();
    if found.is_ok_and(|ran| ran.status.success()) {
        let mut command = Command::new(check[0]);
        let clients = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients");
        command.current_dir(clients.join(folder));
        return Some(command);
    }
    let ci = std::env::var("CI").is_ok_and(|ci| ci == "true");
    assert!(!ci, "{needs} is not installed");
    eprintln!("SKIPPED: {needs} is not installed");
    None
}
