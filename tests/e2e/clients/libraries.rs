//! Runs the programs that call every method of a client library.

use std::process::Command;

use crate::agent::Agent;
use crate::{client, provider, start, token};

const GOSSIP_KEY: &str = "AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=";

/// Runs a program, which prints its totals, and ends with an error if something is wrong.
fn check(program: &mut Command, agent: &Agent) {
    let ran = program.env("NOMAD_ADDR", &agent.address).output().unwrap();
    let out = String::from_utf8_lossy(&ran.stdout);
    let err = String::from_utf8_lossy(&ran.stderr);
    assert!(ran.status.success(), "{out}{err}");
    eprint!("{out}");
}

#[test]
fn nomads_go_client_works() {
    let Some(mut go) = client("go", &["go", "version"], "Go") else {
        return;
    };
    let logs = tempfile::tempdir().unwrap();
    let log_file = logs.path().join("agent.log");
    let agent = start(&format!(
        "region = \"north\"\nenable_debug = true\nlog_file = {log_file:?}\n\
         server {{\n  encrypt = \"{GOSSIP_KEY}\"\n}}\n"
    ));
    let (provider, _) = provider::start(false);
    check(go.args(["run", "."]).env("OIDC_PROVIDER", provider), &agent);
}

#[test]
fn python_nomad_works() {
    let library = ["python3", "-c", "import nomad"];
    let needs = "python-nomad (tests/clients/python/requirements.txt)";
    let Some(mut python) = client("python", &library, needs) else {
        return;
    };
    check(python.args(["-B", "main.py"]), &start(""));
}

#[test]
fn nomad_client_rs_works() {
    let Some(mut cargo) = client("rust", &["cargo", "--version"], "Cargo") else {
        return;
    };
    // These describe Tumen's package. With them, ring and all that uses it would be built again.
    for (name, _) in std::env::vars() {
        if name.starts_with("CARGO_PKG_")
            || name.starts_with("CARGO_MANIFEST_")
            || name == "OUT_DIR"
        {
            cargo.env_remove(name);
        }
    }
    let agent = Agent::with_access_control();
    cargo
        .args(["run", "--locked", "--quiet"])
        .env("NOMAD_TOKEN", token(&agent))
        .env("TUMEN", env!("CARGO_BIN_EXE_tumen"));
    check(&mut cargo, &agent);
}
