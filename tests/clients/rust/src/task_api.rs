//! Runs this program as a task, which calls its agent over the socket with its identity.

use std::path::PathBuf;
use std::process::Command;

use nomad_client_rs::variable::CreateVariableRequest;
use nomad_client_rs::{Config, Connection, Credential, NomadClient};

use crate::check::{default, entry, refused};
use crate::jobs::allocation;

const PATH: &str = "nomad/jobs/inside";

pub fn run_task(api: &NomadClient) {
    let variable = CreateVariableRequest {
        namespace: "default".to_owned(),
        path: PATH.to_owned(),
        items: entry("greeting", "good day"),
    };
    call!(api.create_variable(PATH, &variable));
    // The library would drop the block `identity`, for which its tasks have no field.
    let ran = Command::new(std::env::var("TUMEN").unwrap())
        .args(["job", "run", "-detach"])
        .arg(format!(
            "-var=program={}",
            std::env::current_exe().unwrap().display()
        ))
        .arg(concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/jobs/inside.nomad.hcl"
        ))
        .output()
        .unwrap();
    assert!(ran.status.success(), "{ran:?}");
    let id = allocation(api, "inside", "complete").id.unwrap();
    let output = call!(api.read_allocation_file(&id, "alloc/logs/read.stdout.0"));
    assert_eq!(output, "good day\n");
}

/// What the task does.
pub fn print_own_variable() {
    let secrets = PathBuf::from(std::env::var("NOMAD_SECRETS_DIR").unwrap());
    let credential = Credential::WorkloadIdentityFile(secrets.join("nomad_token"));
    let connection = Connection::TaskApi { credential };
    let api = NomadClient::new(Config {
        connection,
        ..default()
    })
    .unwrap();
    assert_eq!(
        refused(attempt!(api.list_nodes(&default()))),
        "403 Permission denied"
    );
    let variable = call!(api.read_variable(PATH, &default()));
    println!("{}", variable.items.unwrap()["greeting"]);
}
