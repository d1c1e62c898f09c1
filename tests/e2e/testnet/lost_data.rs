//! Tests a server and a client that lost their data while a task runs.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use tempfile::TempDir;

use crate::agents::{Agent, get_json};
use crate::nets::{kill, processes_with, wait_for};
use crate::ports::free_ports;

/// A server and a client that runs one task, each an agent with a directory of its own.
struct Pair {
    dir: TempDir,
    server: Option<Agent>,
    client: Option<Agent>,
    server_config: String,
    client_config: String,
    server_http: u16,
    client_http: u16,
    /// Identifies the process of the task.
    task: String,
}

impl Pair {
    fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let [http, rpc, serf, c_http, c_rpc, c_serf] = free_ports();
        let server_config = format!(
            "ports {{\n http = {http}\n rpc = {rpc}\n serf = {serf}\n}}\n\
             server {{\n enabled = true\n bootstrap_expect = 1\n}}\n"
        );
        let client_config = format!(
            "ports {{\n http = {c_http}\n rpc = {c_rpc}\n serf = {c_serf}\n}}\n\
             client {{\n enabled = true\n servers = [\"127.0.0.1:{rpc}\"]\n \
             options = {{ \"driver.allowlist\" = \"raw_exec\" }}\n}}\n\
             plugin \"raw_exec\" {{\n config {{\n enabled = true\n }}\n}}\n"
        );
        let mut pair = Self {
            dir,
            server: None,
            client: None,
            server_config,
            client_config,
            server_http: http,
            client_http: c_http,
            task: format!("sleep 86421.{http}{}", std::process::id()),
        };
        pair.start_server();
        pair.start_client();
        wait_for("the node registers", || (pair.nodes()? == 1).then_some(()));
        let job = pair.dir.path().join("sleeper.nomad.hcl");
        let time = pair.task.trim_start_matches("sleep ");
        let inits = pair.path("inits").display().to_string();
        let text = format!(
            r#"job "sleeper" {{
                group "g" {{
                    task "init" {{
                        lifecycle {{
                            hook = "prestart"
                        }}
                        driver = "raw_exec"
                        config {{
                            command = "/bin/sh"
                            args = ["-c", "echo started >>{inits}"]
                        }}
                    }}
                    task "t" {{
                        driver = "raw_exec"
                        config {{
                            command = "/bin/sleep"
                            args = ["{time}"]
                        }}
                    }}
                }}
            }}"#
        );
        fs::write(&job, text).unwrap();
        pair.tumen(&["job", "run", &job.display().to_string()], http);
        assert_eq!(pair.tasks().len(), 1);
        pair
    }

    fn start_server(&mut self) {
        self.server = Some(Agent::start(self.dir.path(), "s", &self.server_config));
    }

    fn start_client(&mut self) {
        self.client = Some(Agent::start(self.dir.path(), "c", &self.client_config));
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn log(&self, agent: &str) -> String {
        fs::read_to_string(self.path(&format!("{agent}.log"))).unwrap()
    }

    fn tumen(&self, arguments: &[&str], port: u16) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tumen"));
        command.args(arguments);
        command.env("NOMAD_ADDR", format!("http://127.0.0.1:{port}"));
        let output = command.output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    /// How many nodes the server knows.
    fn nodes(&self) -> Option<usize> {
        let nodes = get_json(&format!("http://127.0.0.1:{}/v1/nodes", self.server_http))?;
        nodes.as_array().map(Vec::len)
    }

    /// The processes of the task.
    fn tasks(&self) -> Vec<i32> {
        processes_with(&self.task)
    }
}

impl Drop for Pair {
    fn drop(&mut self) {
        (self.server, self.client) = (None, None);
        self.tasks().into_iter().for_each(kill);
    }
}

/// The server returns with an empty disk and bootstraps another cluster.
#[test]
fn a_client_keeps_its_tasks_until_it_may_join_another_cluster() {
    let mut pair = Pair::start();
    let tasks = pair.tasks();
    pair.server = None;
    fs::remove_dir_all(pair.path("s")).unwrap();
    pair.start_server();
    wait_for("both sides say it", || {
        let refused = "refused a node that belongs to another cluster";
        let said = pair.log("s").contains(refused)
            && pair.log("c").contains("run `tumen node forget-cluster`");
        said.then_some(())
    });
    assert_eq!((pair.nodes(), pair.tasks()), (Some(0), tasks));

    pair.tumen(&["node", "forget-cluster"], pair.client_http);
    wait_for("the node joins the other cluster", || {
        (pair.nodes()? == 1).then_some(())
    });
    wait_for("the task of the first cluster ends", || {
        pair.tasks().is_empty().then_some(())
    });
}

/// The agent finds the process by the allocation's directory, and the servers know what is done.
#[test]
fn a_client_without_its_journal_keeps_its_tasks() {
    let mut pair = Pair::start();
    let tasks = pair.tasks();
    pair.client = None;
    fs::remove_dir_all(pair.path("c/client/store")).unwrap();
    pair.start_client();
    let (server, client) = (pair.server_http, pair.client_http);
    wait_for("the client measures the task again", || {
        let allocs = get_json(&format!("http://127.0.0.1:{server}/v1/allocations"))?;
        let alloc = allocs[0]["ID"].as_str()?;
        get_json(&format!(
            "http://127.0.0.1:{client}/v1/client/allocation/{alloc}/stats"
        ))
    });
    assert_eq!(pair.tasks(), tasks);
    let inits = fs::read_to_string(pair.path("inits")).unwrap();
    assert_eq!(inits, "started\n", "the completed task ran again");
}
