//! Runs an agent on free loopback ports.

use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::ports::free_ports;

/// Timeout of all waits.
const LIMIT: Duration = Duration::from_secs(60);

/// An agent that is server and client. It ends with all its tasks when it is dropped.
pub struct Agent {
    dir: tempfile::TempDir,
    pub address: String,
    process: Child,
    /// The secret that commands send.
    token: Option<String>,
}

impl Agent {
    /// `client` is added to the configuration of the client.
    pub fn start(client: &str) -> Self {
        let agent = Self::spawn(&format!("client {{\n{client}\n}}\n"));
        agent.await_node();
        agent
    }

    /// Controls access. Commands use its first token.
    pub fn with_access_control() -> Self {
        Self::with_access_control_and("")
    }

    /// [`with_access_control`](Self::with_access_control), and more configuration.
    pub fn with_access_control_and(more: &str) -> Self {
        let mut agent = Self::spawn(&format!("acl {{\n  enabled = true\n}}\n{more}"));
        let token = agent.eventually("there is a leader", |agent| {
            let created = agent.run(&["acl", "bootstrap", "-t", "{{.SecretID}}"]);
            let secret = String::from_utf8(created.stdout).unwrap();
            created.status.success().then(|| secret.trim().to_owned())
        });
        agent.token = Some(token);
        agent.await_node();
        agent
    }

    pub fn await_node(&self) {
        self.eventually("the node is ready", |agent| {
            let nodes = agent.run(&["operator", "api", "/v1/nodes"]).stdout;
            let nodes: Value = serde_json::from_slice(&nodes).ok()?;
            (nodes[0]["Status"] == "ready").then_some(())
        });
    }

    /// Starts an agent with more configuration.
    pub fn spawn(more: &str) -> Self {
        let [http, rpc, serf] = free_ports();
        let ports = format!("ports {{\n  http = {http}\n  rpc = {rpc}\n  serf = {serf}\n}}\n");
        let config = ports + more;
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("agent.hcl"), config).unwrap();
        let output = std::fs::File::create(dir.path().join("agent.log")).unwrap();
        let process = Command::new(env!("CARGO_BIN_EXE_tumen"))
            .args(["agent", "-dev", "-config=agent.hcl"])
            .current_dir(dir.path())
            .stdin(Stdio::null())
            .stdout(output.try_clone().unwrap())
            .stderr(output)
            .spawn();
        Self {
            dir,
            address: format!("http://127.0.0.1:{http}"),
            process: process.unwrap(),
            token: None,
        }
    }

    /// Repeats `check` until it returns a value.
    pub fn eventually<T>(&self, what: &str, check: impl Fn(&Self) -> Option<T>) -> T {
        let deadline = Instant::now() + LIMIT;
        loop {
            if let Some(found) = check(self) {
                return found;
            }
            if Instant::now() > deadline {
                let log = std::fs::read_to_string(self.path("agent.log")).unwrap();
                let tail = log.get(log.len().saturating_sub(6000)..).unwrap_or(&log);
                panic!("timeout waiting until {what}; the agent's log:\n{tail}");
            }
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub fn run(&self, args: &[&str]) -> Output {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tumen"));
        command.args(args).env("NOMAD_ADDR", &self.address);
        command.envs(self.token.iter().map(|token| ("NOMAD_TOKEN", token)));
        command.current_dir(self.dir.path()).stdin(Stdio::null());
        command.output().unwrap()
    }

    /// The output of a command that must succeed.
    pub fn ok(&self, args: &[&str]) -> String {
        let ran = self.run(args);
        let out = String::from_utf8(ran.stdout).unwrap();
        let err = String::from_utf8_lossy(&ran.stderr);
        assert!(ran.status.success(), "{args:?}: {out}{err}");
        out
    }

    /// The HTML of a page of the web UI.
    pub fn page(&self, path: &str) -> String {
        let url = format!("{}{path}", self.address);
        let token = format!(
            "X-Nomad-Token: {}",
            self.token.as_deref().unwrap_or_default()
        );
        let ran = Command::new("curl")
            .args(["-s", "-H", &token, &url])
            .output();
        String::from_utf8(ran.unwrap().stdout).unwrap()
    }

    /// The output of a shell script that finds the program as `tumen`.
    pub fn shell(&self, script: &str) -> String {
        let program = PathBuf::from(env!("CARGO_BIN_EXE_tumen"));
        let path = std::env::var("PATH").unwrap();
        let path = format!("{}:{path}", program.parent().unwrap().display());
        let ran = Command::new("bash")
            .args(["-e", "-o", "pipefail", "-c", script])
            .current_dir(self.dir.path())
            .env("PATH", path)
            .env("NOMAD_ADDR", &self.address)
            .stdin(Stdio::null())
            .output()
            .unwrap();
        assert!(ran.status.success(), "{ran:?}");
        String::from_utf8(ran.stdout).unwrap()
    }

    pub fn api(&self, path: &str) -> Value {
        serde_json::from_str(&self.ok(&["operator", "api", path])).unwrap()
    }

    /// Registers a job without waiting for it.
    pub fn submit(&self, text: &str, vars: &[&str]) {
        std::fs::write(self.path("job.hcl"), text).unwrap();
        let vars = vars.iter().map(|var| format!("-var={var}"));
        let args: Vec<String> = vars.collect();
        let mut all = vec!["job", "run", "-detach"];
        all.extend(args.iter().map(String::as_str));
        all.push("job.hcl");
        self.ok(&all);
    }

    /// Waits for an allocation of a job with this status.
    pub fn alloc(&self, job: &str, status: &str) -> Value {
        let what = format!("an allocation of {job} is {status}");
        self.eventually(&what, |agent| {
            let allocs = agent.api(&format!("/v1/job/{job}/allocations"));
            let mut allocs = allocs.as_array()?.iter();
            allocs.find(|a| a["ClientStatus"] == status).cloned()
        })
    }

    /// The standard output of a batch job's task that has completed.
    pub fn output(&self, job: &str) -> String {
        let alloc = self.alloc(job, "complete");
        self.ok(&["alloc", "logs", alloc["ID"].as_str().unwrap()])
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        // As Ctrl-C, which also removes its tasks.
        let pid = self.process.id().to_string();
        Command::new("kill").args(["-INT", &pid]).status().ok();
        self.process.wait().ok();
    }
}
