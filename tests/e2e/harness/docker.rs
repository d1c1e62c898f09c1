//! Runs agents of the built program on free loopback ports.

use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::ports::free_ports;

/// Timeout of all waits.
const LIMIT: Duration = Duration::from_secs(60);

/// An agent with its own data directory. Its process and containers are removed when it is dropped.
pub struct Agent {
    dir: tempfile::TempDir,
    address: String,
    process: Option<Child>,
    node: String,
}

/// Whether a Docker engine is available. Without one, tests are skipped, but fail in CI.
pub fn engine() -> bool {
    let found = Command::new("docker").arg("info").output();
    let found = found.is_ok_and(|o| o.status.success());
    assert!(
        found || std::env::var_os("CI").is_none(),
        "CI needs a Docker engine"
    );
    if !found {
        eprintln!("skipped: there is no Docker engine");
    }
    found
}

/// Repeats `check` until it returns a value.
pub fn eventually<T>(what: &str, mut check: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + LIMIT;
    loop {
        if let Some(found) = check() {
            return found;
        }
        assert!(Instant::now() < deadline, "timeout waiting until {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

pub fn docker(args: &[&str]) -> String {
    let ran = Command::new("docker").args(args).output().unwrap();
    let err = String::from_utf8_lossy(&ran.stderr);
    assert!(ran.status.success(), "docker {args:?}: {err}");
    String::from_utf8(ran.stdout).unwrap().trim().to_string()
}

/// Output of `docker inspect` for a container or an image.
pub fn inspect(name: &str) -> Value {
    let text = docker(&["inspect", name]);
    serde_json::from_str::<Value>(&text).unwrap()[0].take()
}

impl Agent {
    pub fn start() -> Self {
        Self::with_plugin("")
    }

    /// `docker` is added to the configuration of the Docker driver.
    pub fn with_plugin(docker: &str) -> Self {
        Self::configured("", docker)
    }

    /// `client` is added to the configuration of the client, `docker` to that of the Docker driver.
    pub fn configured(client: &str, docker: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let [http, rpc, serf] = free_ports();
        let config = format!(
            "data_dir = \"{}\"\nbind_addr = \"127.0.0.1\"\nserver {{\n  enabled = true\n  \
             bootstrap_expect = 1\n}}\nclient {{\n  enabled = true\n  {client}\n}}\nports {{\n  http = {http}\n  \
             rpc  = {rpc}\n  serf = {serf}\n}}\nplugin \"raw_exec\" {{\n  config {{\n    enabled = true\n  \
             }}\n}}\nplugin \"docker\" {{\n  config {{\n    {docker}\n  }}\n}}\n",
            dir.path().join("data").display(),
        );
        std::fs::write(dir.path().join("agent.hcl"), config).unwrap();
        let mut agent = Self {
            dir,
            address: format!("http://127.0.0.1:{http}"),
            process: None,
            node: String::new(),
        };
        agent.boot();
        agent
    }

    /// Starts the process, and waits until its node is ready.
    pub fn boot(&mut self) {
        let log = std::fs::File::options()
            .create(true)
            .append(true)
            .open(self.dir.path().join("agent.log"))
            .unwrap();
        let started = Command::new(env!("CARGO_BIN_EXE_tumen"))
            .args(["agent", "-config"])
            .arg(self.dir.path().join("agent.hcl"))
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn();
        self.process = Some(started.unwrap());
        self.node = eventually("the node is ready", || {
            let ran = self.run(&["operator", "api", "/v1/nodes"]);
            let nodes: Value = serde_json::from_slice(&ran.stdout).ok()?;
            let ready =
                nodes[0]["Status"] == "ready" && nodes[0]["Drivers"]["docker"]["Healthy"] != false;
            ready.then(|| nodes[0]["ID"].as_str().unwrap().to_string())
        });
    }

    /// Kills the process with SIGKILL.
    pub fn kill(&mut self) {
        let mut process = self.process.take().unwrap();
        process.kill().unwrap();
        process.wait().unwrap();
    }

    /// Stops the process with SIGTERM, and waits until it has ended.
    pub fn stop(&mut self) {
        let mut process = self.process.take().unwrap();
        let pid = Pid::from_raw(i32::try_from(process.id()).unwrap()).unwrap();
        kill_process(pid, Signal::TERM).unwrap();
        let status = process.wait().unwrap();
        assert!(status.success(), "{status}{}", self.log());
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// A command of the program that uses this agent.
    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tumen"));
        command.args(args).env("NOMAD_ADDR", &self.address);
        command.current_dir(self.dir.path()).stdin(Stdio::null());
        command
    }

    pub fn run(&self, args: &[&str]) -> Output {
        self.command(args).output().unwrap()
    }

    /// Output of a command that must succeed.
    pub fn ok(&self, args: &[&str]) -> String {
        let ran = self.run(args);
        let out = String::from_utf8(ran.stdout).unwrap();
        let err = String::from_utf8_lossy(&ran.stderr);
        assert!(ran.status.success(), "{args:?}: {out}{err}{}", self.log());
        out
    }

    /// Runs a command of the documentation in a shell that finds `tumen` and these scripts. It must
    /// succeed.
    pub fn shell(&self, command: &str, scripts: &[(&str, &str)]) -> String {
        let programs = self.path("bin");
        std::fs::create_dir_all(&programs).unwrap();
        let program = format!("exec {} \"$@\"", env!("CARGO_BIN_EXE_tumen"));
        for (name, script) in scripts.iter().chain(&[("tumen", program.as_str())]) {
            let path = programs.join(name);
            std::fs::write(&path, format!("#!/bin/sh\n{script}\n")).unwrap();
            std::fs::set_permissions(&path, PermissionsExt::from_mode(0o755)).unwrap();
        }
        let path = std::env::var("PATH").unwrap();
        let ran = Command::new("bash")
            .args(["-e", "-o", "pipefail", "-c", command])
            .current_dir(env!("CARGO_MANIFEST_DIR"))
            .env("PATH", format!("{}:{path}", programs.display()))
            .env("NOMAD_ADDR", &self.address)
            .stdin(Stdio::null())
            .output()
            .unwrap();
        assert!(ran.status.success(), "{ran:?}{}", self.log());
        String::from_utf8(ran.stdout).unwrap()
    }

    pub fn api(&self, path: &str) -> Value {
        serde_json::from_str(&self.ok(&["operator", "api", path])).unwrap()
    }

    /// The text of a page of the web UI, with one space between all words.
    pub fn page(&self, path: &str) -> String {
        let url = format!("{}{path}", self.address);
        let ran = Command::new("curl").args(["-s", &url]).output().unwrap();
        let html = String::from_utf8(ran.stdout).unwrap();
        let texts = html
            .split('<')
            .filter_map(|part| Some(part.split_once('>')?.1));
        texts
            .flat_map(str::split_whitespace)
            .collect::<Vec<_>>()
            .join(" ")
    }

    /// Runs a job, and waits for its deployment.
    pub fn job(&self, text: &str) {
        std::fs::write(self.path("job.hcl"), text).unwrap();
        self.ok(&["job", "run", "job.hcl"]);
    }

    /// Runs a job without waiting.
    pub fn submit(&self, text: &str) {
        std::fs::write(self.path("job.hcl"), text).unwrap();
        self.ok(&["job", "run", "-detach", "job.hcl"]);
    }

    /// Waits for an allocation of a job for which `condition` returns true. Newer ones are preferred.
    pub fn alloc(&self, job: &str, what: &str, condition: impl Fn(&Value) -> bool) -> Value {
        let deadline = Instant::now() + LIMIT;
        let (mut index, mut last) = (0, Value::Null);
        while Instant::now() < deadline {
            let path = format!("/v1/job/{job}/allocations?index={index}&wait=5s");
            let mut allocs = self.api(&path);
            let allocs = allocs.as_array_mut().unwrap();
            allocs.sort_by_key(|a| std::cmp::Reverse(a["CreateIndex"].as_u64()));
            let newest = allocs
                .iter()
                .filter_map(|a| a["ModifyIndex"].as_u64())
                .max();
            index = newest.unwrap_or(0).max(index);
            if let Some(found) = allocs.iter().find(|a| condition(a)) {
                return found.clone();
            }
            last = Value::Array(std::mem::take(allocs));
        }
        panic!("timeout waiting until {what}; {last:#}{}", self.log());
    }

    pub fn running(&self, job: &str) -> String {
        let found = self.alloc(job, "it runs", |a| a["ClientStatus"] == "running");
        found["ID"].as_str().unwrap().to_string()
    }

    /// Stops a job, and waits until its tasks have ended: processes run on without the agent.
    pub fn end(&self, job: &str) {
        self.ok(&["job", "stop", "-detach", job]);
        eventually("all of its allocations have ended", || {
            let found = self.api(&format!("/v1/job/{job}/allocations"));
            let mut all = found.as_array()?.iter();
            all.all(|alloc| alloc["ClientStatus"] == "complete")
                .then_some(())
        });
    }

    fn log(&self) -> String {
        let log = std::fs::read_to_string(self.path("agent.log")).unwrap_or_default();
        let from = log.len().saturating_sub(4000);
        format!("\n--- the agent's log\n{}", log.get(from..).unwrap_or(&log))
    }

    /// All containers of this node, including stopped ones.
    pub fn containers(&self) -> Vec<String> {
        let filter = format!("label=tumen.node_id={}", self.node);
        let ids = docker(&["ps", "-aq", "--no-trunc", "--filter", &filter]);
        ids.lines().map(str::to_string).collect()
    }

    /// All standard output of a task from the files in the allocation's directory.
    pub fn stdout_files(&self, alloc: &str, task: &str) -> String {
        let dir = self
            .path("data")
            .join("alloc")
            .join(alloc)
            .join("alloc/logs");
        let mut text = String::new();
        for n in 0.. {
            match std::fs::read_to_string(dir.join(format!("{task}.stdout.{n}"))) {
                Ok(more) => text.push_str(&more),
                Err(_) => return text,
            }
        }
        unreachable!("files are counted until one is missing")
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.kill().ok();
            process.wait().ok();
        }
        if std::thread::panicking() {
            eprintln!("{}", self.log());
        }
        for id in self.containers() {
            Command::new("docker").args(["rm", "-f", &id]).output().ok();
        }
        if let Some(node) = self.node.get(..8) {
            let network = format!("nomad_{node}");
            let remove = ["network", "rm", &network];
            Command::new("docker").args(remove).output().ok();
        }
    }
}

/// Waits for a line of the child's output that contains `text`.
pub fn line_with(child: &mut Child, text: &str) -> String {
    let out = child.stdout.take().unwrap();
    for line in BufReader::new(out).lines() {
        let line = line.unwrap();
        if line.contains(text) {
            return line;
        }
    }
    panic!("the output ended without {text:?}");
}

/// The commands in a page of the documentation.
pub fn commands_of(page: &str) -> Vec<&str> {
    page.split("```").skip(1).step_by(2).collect()
}

/// Reads an example job file.
pub fn example(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("examples")
        .join(name);
    std::fs::read_to_string(path).unwrap()
}
