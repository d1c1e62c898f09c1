//! Runs an agent with some jobs.

use std::fs::File;
use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::driver::{LIMIT, http};
use super::ports::free_ports;

/// A long name that cannot be wrapped.
pub const LONG: &str =
    "a-job-with-a-name-that-is-much-longer-than-any-telephone-is-wide-and-goes-on";

/// The file with the agent's output.
const OUTPUT: &str = "agent.log";

pub struct Agent {
    process: Child,
    dir: tempfile::TempDir,
    pub addr: SocketAddr,
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Agent {
    /// Starts an agent with running, pending and failed jobs.
    pub fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let [http, rpc, serf] = free_ports();
        let config = format!(
            "name = \"dev1\"\nports {{\n  http = {http}\n  rpc = {rpc}\n  serf = {serf}\n}}\n\
             plugin \"raw_exec\" {{\n  config {{\n    enabled = true\n  }}\n}}\n"
        );
        std::fs::write(dir.path().join("agent.hcl"), config).unwrap();
        let mut agent = Self {
            process: launch(&dir),
            dir,
            addr: SocketAddr::from(([127, 0, 0, 1], http)),
        };
        agent.wait_until_ready();
        let script = "i=0; while true; do i=$((i+1)); echo line $i of the log; sleep 0.2; done";
        agent.run("web", 2, 32, script);
        agent.run("big-model", 2, 900_000, "sleep 600");
        agent.run("crasher", 1, 16, "echo cannot bind to port 80 >&2; exit 3");
        agent.run(LONG, 1, 16, "sleep 600");
        agent.wait(|a| a.count("web", "running") == 2, "web runs");
        agent.wait(|a| a.count("crasher", "failed") >= 1, "crasher fails");
        agent
    }

    fn wait_until_ready(&mut self) {
        let deadline = Instant::now() + LIMIT;
        while let Err(error) = TcpStream::connect(self.addr) {
            let ended = self.process.try_wait().unwrap();
            assert!(
                ended.is_none() && Instant::now() < deadline,
                "the agent does not listen at {}: {error}; exited: {ended:?}; its output:\n{}",
                self.addr,
                std::fs::read_to_string(self.dir.path().join(OUTPUT)).unwrap()
            );
            std::thread::sleep(Duration::from_millis(20));
        }
        let ready = |a: &Self| {
            let nodes = a.get("/v1/nodes");
            nodes[0]["Status"] == "ready" && nodes[0]["Drivers"]["raw_exec"]["Healthy"] == true
        };
        self.wait(ready, "the client is ready");
    }

    pub fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.addr)
    }

    pub fn get(&self, path: &str) -> Value {
        let (status, body) = http(self.addr, "GET", path, "");
        match status {
            200 => serde_json::from_str(&body).unwrap(),
            _ => Value::Null,
        }
    }

    /// Registers a job that runs a shell script.
    pub fn run(&self, id: &str, count: u32, memory: u32, script: &str) {
        let job = json!({ "Job": { "ID": id, "Name": id, "Datacenters": ["*"], "TaskGroups": [{
            "Name": "app",
            "Count": count,
            "RestartPolicy": { "Attempts": 0, "Mode": "fail", "Interval": 5_000_000_000_u64 },
            "ReschedulePolicy": { "Attempts": 0, "Unlimited": false },
            "Tasks": [{
                "Name": "server",
                "Driver": "raw_exec",
                "Config": { "command": "/bin/sh", "args": ["-c", script] },
                "Resources": { "CPU": 20, "MemoryMB": memory },
            }],
        }]}});
        let (status, body) = http(self.addr, "PUT", "/v1/jobs", &job.to_string());
        assert_eq!(status, 200, "{body}");
    }

    /// Number of a job's allocations with this status.
    fn count(&self, job: &str, status: &str) -> usize {
        let allocs = self.get(&format!("/v1/job/{job}/allocations"));
        let allocs = allocs.as_array().map(Vec::as_slice).unwrap_or_default();
        allocs
            .iter()
            .filter(|a| a["ClientStatus"] == status)
            .count()
    }

    /// Id of one of a job's allocations.
    pub fn alloc_of(&self, job: &str) -> String {
        let allocs = self.get(&format!("/v1/job/{job}/allocations"));
        allocs[0]["ID"].as_str().unwrap().to_string()
    }

    /// Waits until `condition` returns true.
    pub fn wait(&self, condition: impl Fn(&Self) -> bool, what: &str) {
        let deadline = Instant::now() + LIMIT;
        while !condition(self) {
            assert!(Instant::now() < deadline, "timeout waiting until {what}");
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Stops the agent like Ctrl-C, which also removes its tasks.
    pub fn stop(&mut self) {
        let pid = self.process.id().to_string();
        Command::new("kill").args(["-INT", &pid]).status().unwrap();
        self.process.wait().unwrap();
    }

    /// Starts the stopped agent again with the same address.
    pub fn restart(&mut self) {
        self.process = launch(&self.dir);
        self.wait_until_ready();
    }
}

fn launch(dir: &tempfile::TempDir) -> Child {
    let output = File::create(dir.path().join(OUTPUT)).unwrap();
    Command::new(env!("CARGO_BIN_EXE_tumen"))
        .args(["agent", "-dev", "-config=agent.hcl"])
        .current_dir(dir.path())
        .stdin(Stdio::null())
        .stdout(output.try_clone().unwrap())
        .stderr(output)
        .spawn()
        .unwrap()
}
