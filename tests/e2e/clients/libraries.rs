//! Runs the programs that call every method of a client library.

use std::process::Command;

use tumen_test_support::require;

use super::client;
use crate::harness::{Agent, TUMEN};
use crate::mocks::oidc;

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
    require!(Go);
    let mut go = client("go", "go");
    let logs = tempfile::tempdir().unwrap();
    let log_file = logs.path().join("agent.log");
    let agent = Agent::before_bootstrap(&format!(
        "region = \"north\"\nenable_debug = true\nlog_file = {log_file:?}\n\
         server {{\n  encrypt = \"{GOSSIP_KEY}\"\n}}\n"
    ));
    let (provider, _) = oidc::start(false);
    check(
        go.args(["run", "-buildvcs=false", "."])
            .env("OIDC_PROVIDER", provider),
        &agent,
    );
}

#[test]
fn python_nomad_works() {
    require!(PythonNomad);
    let mut python = client("python", "python3");
    check(python.args(["-B", "main.py"]), &Agent::before_bootstrap(""));
}

#[test]
fn nomad_client_rs_works() {
    require!(NomadClientRs);
    let mut cargo = client("rust", "cargo");
    // These belong to Tumen's tests. With them, ring and all that uses it would be built again.
    for (name, _) in std::env::vars() {
        if name.starts_with("CARGO_PKG_")
            || name.starts_with("CARGO_MANIFEST_")
            || name == "OUT_DIR"
            || name == "RUSTC_BOOTSTRAP"
        {
            cargo.env_remove(name);
        }
    }
    let agent = Agent::with_acl("");
    cargo
        .args(["run", "--locked", "--quiet"])
        .env("NOMAD_TOKEN", agent.token())
        .env("TUMEN", TUMEN);
    check(&mut cargo, &agent);
}
