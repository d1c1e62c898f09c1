//! Opens the data directories that released versions have left.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Map, Value};
use tempfile::TempDir;

use crate::agents::{Agent, get_json};
use crate::nets::{get, wait_for};
use crate::ports::free_ports;

/// What a restart changes: the log index of the newest change, and the contact to the leader.
const CHANGING: &[&str] = &["Index", "KnownLeader", "LastContact"];

/// `TUMEN_RELEASED` names a directory with archives of data directories, each with what its API
/// answered by path.
#[test]
fn data_of_released_versions_is_opened_whole() {
    let Some(released) = std::env::var_os("TUMEN_RELEASED").map(PathBuf::from) else {
        eprintln!("skipped: TUMEN_RELEASED is not set");
        return;
    };
    for name in ["server-log", "client"] {
        compare(&released, name);
    }
}

/// A snapshot that the released version makes of its data is restored by this build.
#[test]
fn a_snapshot_of_a_released_version_is_restored_whole() {
    let variables = ["TUMEN_RELEASED", "TUMEN_OLD"].map(std::env::var_os);
    let [Some(released), Some(old)] = variables.map(|value| value.map(PathBuf::from)) else {
        eprintln!("skipped: TUMEN_RELEASED and TUMEN_OLD are not both set");
        return;
    };
    let data = Released::unpack(&released, "server-log");
    let dir = data.dir.path();
    let snapshot = dir.join("state.snap").display().to_string();
    let operator = |action: &str, http: u16| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tumen"));
        command.args(["operator", "snapshot", action, &snapshot]);
        command.env("NOMAD_ADDR", format!("http://127.0.0.1:{http}"));
        let output = command.output().unwrap();
        assert!(output.status.success(), "{output:?}");
    };
    let (http, _, config) = server_config();
    let server = Agent::start_with(Command::new(&old), dir, "server", &config);
    wait_for_leader(http);
    operator("save", http);
    drop(server);

    let (http, _, config) = server_config();
    let _server = Agent::start(dir, "restored", &config);
    wait_for_leader(http);
    operator("restore", http);
    for (path, expected) in data.of_server() {
        let actual = get_json(&format!("http://127.0.0.1:{http}{path}"));
        let actual = actual.unwrap_or_else(|| panic!("no answer to {path}"));
        data.check_objects(path, expected, &actual);
    }
}

/// What a released version left: data directories, and what its API answered by path.
struct Released {
    dir: TempDir,
    answers: Map<String, Value>,
    /// Values that are contained in several answers.
    shared: Vec<Value>,
}

impl Released {
    fn unpack(released: &Path, name: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let archive = released.join(format!("{name}.tar.gz"));
        let mut unpack = Command::new("tar");
        unpack.arg("-xzf").arg(archive).arg("-C").arg(dir.path());
        assert!(unpack.status().unwrap().success());
        let text = std::fs::read(released.join(format!("{name}.json"))).unwrap();
        let recorded: Value = serde_json::from_slice(&text).unwrap();
        Self {
            dir,
            answers: recorded["answers"].as_object().unwrap().clone(),
            shared: recorded["shared"].as_array().unwrap().clone(),
        }
    }

    /// The answers of the server.
    fn of_server(&self) -> impl Iterator<Item = (&String, &Value)> {
        let answers = self.answers.iter();
        answers.filter(|(path, _)| !path.starts_with("client "))
    }

    /// Compares what never changes of an object: its id, when it was created, and a job's groups.
    /// The release and this build ran for a moment, in which nodes were marked down.
    fn check_objects(&self, path: &str, expected: &Value, actual: &Value) {
        let expected = match expected["same"].as_u64() {
            Some(n) => &self.shared[usize::try_from(n).unwrap()],
            None => expected,
        };
        if let (Value::Array(items), Value::Array(current)) = (expected, actual) {
            for item in items {
                let item = match item["same"].as_u64() {
                    Some(n) => &self.shared[usize::try_from(n).unwrap()],
                    None => item,
                };
                let name = if item["ID"].is_null() { "Name" } else { "ID" };
                let same = |current: &&Value| current[name] == item[name];
                let current = current.iter().find(same);
                let current = current.unwrap_or_else(|| panic!("{path}: {} is gone", item[name]));
                self.check_objects(path, item, current);
            }
            return;
        }
        for key in ["ID", "CreateIndex", "TaskGroups"] {
            // Those of a deployment count its allocations.
            let changes = key == "TaskGroups" && path.contains("/deployment");
            if !changes && !expected[key].is_null() {
                let path = format!("{path}/{key}");
                check(&path, &expected[key], &actual[key], &self.shared);
            }
        }
    }

    /// The answers of the server with this http port to the same requests. `None` if its leader has
    /// already noticed that the release's clients do not run, which changes them.
    fn read_server(&self, http: u16) -> Option<Vec<Value>> {
        let read = |path: &str| {
            let answer = get_json(&format!("http://127.0.0.1:{http}{path}"));
            answer.unwrap_or_else(|| panic!("no answer to {path}"))
        };
        let answers = self.of_server().map(|(path, _)| read(path)).collect();
        let nodes = read("/v1/nodes");
        let mut nodes = nodes.as_array().unwrap().iter();
        nodes
            .all(|node| node["Status"] != "disconnected")
            .then_some(answers)
    }

    /// Compares the answers of the client with this http port.
    fn check_client(&self, http: u16) {
        for (path, expected) in &self.answers {
            let Some(path) = path.strip_prefix("client ") else {
                continue;
            };
            let response = wait_for("the client answers", || {
                get(&format!("http://127.0.0.1:{http}{path}"))
            });
            let text = response.split_once("\r\n\r\n").unwrap().1;
            match expected {
                // Logs are sent in chunks.
                Value::String(log) => assert!(text.contains(log), "{path}: {text}"),
                _ => check(
                    path,
                    expected,
                    &serde_json::from_str(text).unwrap(),
                    &self.shared,
                ),
            }
        }
    }
}

/// The http and rpc ports of a single server, and its configuration.
fn server_config() -> (u16, u16, String) {
    let [http, rpc, serf] = free_ports();
    let config = format!(
        "ports {{\n http = {http}\n rpc = {rpc}\n serf = {serf}\n}}\n\
         server {{\n enabled = true\n bootstrap_expect = 1\n}}\n"
    );
    (http, rpc, config)
}

fn wait_for_leader(http: u16) {
    wait_for("the server leads", || {
        get_json(&format!("http://127.0.0.1:{http}/v1/jobs"))
    });
}

/// Starts a server and a client with copies of their data, and compares what they answer with what
/// the release did.
fn compare(released: &Path, name: &str) {
    let started = (0..20).find_map(|_| {
        let data = Released::unpack(released, name);
        let (http, rpc, config) = server_config();
        let server = Agent::start(data.dir.path(), "server", &config);
        wait_for_leader(http);
        let answers = data.read_server(http)?;
        Some((data, server, rpc, answers))
    });
    let (data, _server, rpc, answers) = started.expect("a server that answers in time");
    for ((path, expected), actual) in data.of_server().zip(&answers) {
        check(path, expected, actual, &data.shared);
    }
    if data.dir.path().join("client").exists() {
        let [http, own_rpc, serf] = free_ports();
        // Without the driver `raw_exec`, so that no process is started.
        let config = format!(
            "ports {{\n http = {http}\n rpc = {own_rpc}\n serf = {serf}\n}}\n\
             client {{\n enabled = true\n servers = [\"127.0.0.1:{rpc}\"]\n \
             meta {{\n fixed = \"from the file\"\n rack = \"r1\"\n }}\n \
             options = {{ \"driver.allowlist\" = \"mock_driver\" }}\n}}\n"
        );
        let _client = Agent::start(data.dir.path(), "client", &config);
        data.check_client(http);
    }
    println!("{name}: {} answers are the same", data.answers.len());
}

/// Asserts that everything in `expected` is in `actual`. `{"same": n}` stands for a shared value.
fn check(path: &str, expected: &Value, actual: &Value, shared: &[Value]) {
    let expected = match expected["same"].as_u64() {
        Some(n) => &shared[usize::try_from(n).unwrap()],
        None => expected,
    };
    match (expected, actual) {
        (Value::Object(fields), Value::Object(current)) => {
            for (key, value) in fields {
                if CHANGING.contains(&key.as_str()) {
                    continue;
                }
                let current = current.get(key);
                let current = current.unwrap_or_else(|| panic!("{path}/{key} is missing"));
                check(&format!("{path}/{key}"), value, current, shared);
            }
        }
        // The server may have added evaluations since it started.
        (Value::Array(items), Value::Array(current)) if path.contains("/evaluations") => {
            for item in items {
                let id = match item["same"].as_u64() {
                    Some(n) => &shared[usize::try_from(n).unwrap()]["ID"],
                    None => &item["ID"],
                };
                let current = current.iter().find(|current| current["ID"] == *id);
                let current = current.unwrap_or_else(|| panic!("{path}: {id} is missing"));
                check(&format!("{path}/{id}"), item, current, shared);
            }
        }
        (Value::Array(items), Value::Array(current)) => {
            assert_eq!(items.len(), current.len(), "{path}");
            for (n, (item, current)) in items.iter().zip(current).enumerate() {
                check(&format!("{path}/{n}"), item, current, shared);
            }
        }
        // Jobs that launch no others have counts, too, as in Nomad.
        (Value::Null, Value::Object(_)) if path.ends_with("/Children") => {}
        // The release took the last change of any job's allocations for a job without any.
        (Value::Number(then), Value::Number(now)) if path.ends_with("ummary/ModifyIndex") => {
            assert!(now.as_u64() <= then.as_u64(), "{path}: {now}, not {then}");
        }
        // The release had no system jobs.
        (_, Value::Bool(true)) if path.ends_with("/SystemSchedulerEnabled") => {}
        _ => assert_eq!(actual, expected, "{path}"),
    }
}
