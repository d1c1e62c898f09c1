//! Tests a server and a client that lost their data while a task runs.

use std::fs;

use super::client_of;
use crate::harness::process::processes_with;
use crate::harness::{Agent, Role, eventually};

/// A server, and a client that runs one task.
struct Pair {
    server: Agent,
    client: Agent,
    /// Identifies the process of the task.
    task: String,
}

impl Pair {
    fn start() -> Self {
        let server = Agent::started(Role::Server, "");
        let mut pair = Self {
            task: format!("sleep 86421.{}{}", server.http.port(), std::process::id()),
            server,
            client: Agent::new(Role::Unset),
        };
        pair.start_client();
        pair.server.await_node();
        let time = pair.task.trim_start_matches("sleep ");
        let inits = pair.client.path("inits").display().to_string();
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
        pair.server.deploy(&text);
        assert_eq!(pair.tasks().len(), 1);
        pair
    }

    fn start_client(&mut self) {
        self.client.start(&client_of(&self.server, "raw_exec"));
    }

    /// How many nodes the server knows.
    fn nodes(&self) -> Option<usize> {
        self.server.try_api("/v1/nodes")?.as_array().map(Vec::len)
    }

    /// The processes of the task.
    fn tasks(&self) -> Vec<i32> {
        processes_with(&self.task)
    }
}

/// The server returns with an empty disk and bootstraps another cluster.
#[test]
fn a_client_keeps_its_tasks_until_it_may_join_another_cluster() {
    let mut pair = Pair::start();
    let tasks = pair.tasks();
    pair.server.kill();
    fs::remove_dir_all(pair.server.path("data")).unwrap();
    pair.server.start("");
    eventually("both sides say it", || {
        let refused = "refused a node that belongs to another cluster";
        let said = pair.server.log().contains(refused)
            && pair
                .client
                .log()
                .contains("run `tumen node forget-cluster`");
        said.then_some(())
    });
    assert_eq!((pair.nodes(), pair.tasks()), (Some(0), tasks));

    pair.client.ok(&["node", "forget-cluster"]);
    eventually("the node joins the other cluster", || {
        (pair.nodes()? == 1).then_some(())
    });
    eventually("the task of the first cluster ends", || {
        pair.tasks().is_empty().then_some(())
    });
}

/// The agent finds the process by the allocation's directory, and the servers know what is done.
#[test]
fn a_client_without_its_journal_keeps_its_tasks() {
    let mut pair = Pair::start();
    let tasks = pair.tasks();
    pair.client.kill();
    fs::remove_dir_all(pair.client.path("data/client/store")).unwrap();
    pair.start_client();
    eventually("the client measures the task again", || {
        let allocs = pair.server.try_api("/v1/allocations")?;
        let alloc = allocs[0]["ID"].as_str()?;
        pair.client
            .try_api(&format!("/v1/client/allocation/{alloc}/stats"))
    });
    assert_eq!(pair.tasks(), tasks);
    let inits = fs::read_to_string(pair.client.path("inits")).unwrap();
    assert_eq!(inits, "started\n", "the completed task ran again");
}
