//! Tests an agent with other people's clients, and with requests that were recorded from Nomad's own
//! commands.
//!
//! The clients need Go, and python-nomad in the Python that `python3` starts: `.ci/run` installs both.
//! Without them their tests are skipped, but fail with `CI=true`.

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
#[path = "../common/ports.rs"]
mod ports;
#[path = "../common/provider.rs"]
mod provider;

use std::path::Path;
use std::process::Command;

use agent::Agent;

/// An agent with access control, and no token yet.
fn start() -> Agent {
    let agent = Agent::spawn("region = \"north\"\nacl {\n  enabled = true\n}\n");
    agent.eventually("there is a leader", |agent| {
        let leader = agent.run(&["operator", "api", "/v1/status/leader"]);
        (leader.status.success() && leader.stdout.len() > 3).then_some(())
    });
    agent
}

/// A command in a folder beside this file, unless `check` fails, which tests for what it needs.
fn client(folder: &str, check: &[&str], needs: &str) -> Option<Command> {
    let found = Command::new(check[0]).args(&check[1..]).output();
    if found.is_ok_and(|ran| ran.status.success()) {
        let mut command = Command::new(check[0]);
        command.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(folder));
        return Some(command);
    }
    let ci = std::env::var("CI").is_ok_and(|ci| ci == "true");
    assert!(!ci, "{needs} is not installed");
    eprintln!("SKIPPED: {needs} is not installed");
    None
}

/// Runs a client, which prints what it has called, and ends with an error if something is wrong.
fn check(client: &mut Command, agent: &Agent) {
    let ran = client.env("NOMAD_ADDR", &agent.address).output().unwrap();
    let out = String::from_utf8_lossy(&ran.stdout);
    let err = String::from_utf8_lossy(&ran.stderr);
    assert!(ran.status.success(), "{out}{err}");
}

#[test]
fn nomads_go_client_works() {
    let Some(mut go) = client("tests/clients/go", &["go", "version"], "Go") else {
        return;
    };
    let agent = start();
    let (provider, _) = provider::start(false);
    check(go.args(["run", "."]).env("OIDC_PROVIDER", provider), &agent);
}

#[test]
fn python_nomad_works() {
    let library = ["python3", "-c", "import nomad"];
    let needs = "python-nomad (tests/clients/python/requirements.txt)";
    let Some(mut python) = client("tests/clients/python", &library, needs) else {
        return;
    };
    let agent = Agent::with_access_control();
    let token = agent.ok(&["acl", "token", "self", "-t={{.SecretID}}"]);
    python
        .args(["-B", "main.py"])
        .env("NOMAD_TOKEN", token.trim());
    check(&mut python, &agent);
}
