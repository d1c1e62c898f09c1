//! The Docker engine of this machine, which all tests share.

use std::process::Command;

use serde_json::Value;

use super::user::output;

/// The output of a `docker` command that must succeed.
#[track_caller]
pub fn docker(args: &[&str]) -> String {
    let ran = output(Command::new("docker").args(args));
    let err = String::from_utf8_lossy(&ran.stderr);
    assert!(ran.status.success(), "docker {args:?}: {err}");
    String::from_utf8(ran.stdout).unwrap().trim().to_string()
}

/// The output of `docker inspect` for a container or an image.
#[track_caller]
pub fn inspect(name: &str) -> Value {
    let text = docker(&["inspect", name]);
    serde_json::from_str::<Value>(&text).unwrap()[0].take()
}

pub(super) fn containers_of(node: &str) -> Vec<String> {
    let filter = format!("label=tumen.node_id={node}");
    let ids = docker(&["ps", "-aq", "--no-trunc", "--filter", &filter]);
    ids.lines().map(str::to_string).collect()
}

/// Removes the containers and the network of a node. It never panics, since a test may have failed.
pub(super) fn remove_all_of(node: &str) {
    let script = format!(
        "docker ps -aq --filter label=tumen.node_id={node} | xargs -r docker rm -f
         docker network rm nomad_{node:.8}"
    );
    Command::new("sh").args(["-c", &script]).output().ok();
}
