//! Runs agents on free loopback ports.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::certificates::Certificates;
use crate::ports::free_ports;

/// Timeout of all waits.
const LIMIT: Duration = Duration::from_secs(60);

/// An agent with a data directory, which may be restarted with another configuration.
pub struct Agent {
    dir: tempfile::TempDir,
    /// http, rpc, serf
    ports: [u16; 3],
    role: String,
    /// A file whose settings the test's own ones override.
    base: Option<PathBuf>,
    process: Option<Child>,
}

/// Agents that join each other, not started yet: servers and then a client.
pub fn agents(servers: usize) -> Vec<Agent> {
    let ports: Vec<[u16; 3]> = (0..=servers).map(|_| free_ports()).collect();
    let join = ports[..servers]
        .iter()
        .map(|[_, _, serf]| format!("\"127.0.0.1:{serf}\""));
    let join = join.collect::<Vec<_>>().join(", ");
    let join = format!("server_join {{\n retry_join = [{join}]\n retry_interval = \"1s\"\n}}");
    let make = |(index, ports): (usize, &[u16; 3])| Agent {
        dir: tempfile::tempdir().unwrap(),
        ports: *ports,
        role: if index < servers {
            format!("server {{\n enabled = true\n bootstrap_expect = {servers}\n {join}\n}}")
        } else {
            format!("client {{\n enabled = true\n {join}\n}}")
        },
        base: None,
        process: None,
    };
    ports.iter().enumerate().map(make).collect()
}

/// A `tls` block with the files of a role.
pub fn tls(made: &Certificates, role: &str, settings: &str) -> String {
    let [certificate, key] = made.of(role);
    format!(
        "tls {{\n {settings}\n ca_file = {:?}\n cert_file = {certificate:?}\n key_file = {key:?}\n}}",
        made.authority()
    )
}

impl Agent {
    /// Starts the agent, or starts it again, with this `tls` block.
    pub fn start(&mut self, tls: &str) {
        self.stop();
        self.configure(tls);
        let mut output = std::fs::OpenOptions::new();
        let output = output
            .append(true)
            .create(true)
            .open(self.path("agent.log"));
        let output = output.unwrap();
        let base = self.base.iter();
        let process = Command::new(env!("CARGO_BIN_EXE_tumen"))
            .arg("agent")
            .args(base.map(|path| format!("-config={}", path.display())))
            .arg("-config=agent.hcl")
            .current_dir(self.dir.path())
            .stdin(Stdio::null())
            .stdout(output.try_clone().unwrap())
            .stderr(output)
            .spawn();
        self.process = Some(process.unwrap());
    }

    /// The address at which others join this agent.
    pub fn serf_address(&self) -> String {
        format!("127.0.0.1:{}", self.ports[2])
    }

    /// Makes this client join the agent at `addr`, before it starts.
    pub fn join(&mut self, addr: &str) {
        self.role = format!(
            "client {{\n enabled = true\n server_join {{\n  retry_join = [\"{addr}\"]\n }}\n}}"
        );
    }

    /// Makes this server join no other.
    pub fn alone(&mut self) {
        self.role = "server {\n enabled = true\n}".to_owned();
    }

    /// Starts with the settings of a file, apart from addresses, directories and certificates.
    pub fn with_file(mut self, path: PathBuf) -> Self {
        self.base = Some(path);
        self
    }

    /// Leaves role and addresses to a join token.
    pub fn forget_role(&mut self) {
        self.role = String::new();
    }

    /// Writes the configuration.
    pub fn configure(&self, tls: &str) {
        let [http, rpc, serf] = self.ports;
        let config = format!(
            "data_dir = {:?}\nname = \"agent-{http}\"\nbind_addr = \"127.0.0.1\"\n\
             ports {{\n http = {http}\n rpc = {rpc}\n serf = {serf}\n}}\n\
             plugin \"raw_exec\" {{\n config {{\n  enabled = true\n }}\n}}\n{}\n{tls}\n",
            self.path("data"),
            self.role
        );
        std::fs::write(self.path("agent.hcl"), config).unwrap();
    }

    fn stop(&mut self) {
        self.signal("-TERM");
        if let Some(mut process) = self.process.take() {
            process.wait().unwrap();
        }
    }

    /// Ends the process without a warning.
    pub fn kill(&mut self) {
        self.signal("-KILL");
        self.stop();
    }

    pub fn signal(&self, signal: &str) {
        if let Some(process) = &self.process {
            let pid = process.id().to_string();
            Command::new("kill").args([signal, &pid]).status().unwrap();
        }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub fn rpc_address(&self) -> String {
        format!("127.0.0.1:{}", self.ports[1])
    }

    pub fn http_port(&self) -> u16 {
        self.ports[0]
    }

    /// The address of the HTTP API, without a scheme.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.ports[0])
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(self.path("agent.log")).unwrap_or_default()
    }

    /// Repeats `check` until it returns a value.
    pub fn eventually<T>(&self, what: &str, check: impl Fn() -> Option<T>) -> T {
        let deadline = Instant::now() + LIMIT;
        loop {
            if let Some(found) = check() {
                return found;
            }
            if Instant::now() > deadline {
                let log = self.log();
                let tail = log.get(log.len().saturating_sub(6000)..).unwrap_or(&log);
                panic!("timeout waiting until {what}; the agent's log:\n{tail}");
            }
            std::thread::sleep(Duration::from_millis(100));
        }
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.stop();
    }
}

/// A user of the HTTP API.
pub struct User {
    /// The address and, for TLS, the files.
    env: Vec<(&'static str, String)>,
}

impl User {
    /// One with a certificate of this authority.
    pub fn with(made: &Certificates, agent: &Agent) -> Self {
        let [certificate, key] = made.of("cli").map(|path| path.display().to_string());
        let authority = made.authority().display().to_string();
        Self {
            env: vec![
                ("NOMAD_ADDR", format!("https://{}", agent.address())),
                ("NOMAD_CACERT", authority),
                ("NOMAD_CLIENT_CERT", certificate),
                ("NOMAD_CLIENT_KEY", key),
            ],
        }
    }

    /// One without TLS.
    pub fn plain(agent: &Agent) -> Self {
        let address = format!("http://{}", agent.address());
        Self {
            env: vec![("NOMAD_ADDR", address)],
        }
    }

    /// This user with another file.
    pub fn and(&self, name: &'static str, path: &Path) -> Self {
        let mut changed = self.without(name);
        changed.env.push((name, path.display().to_string()));
        changed
    }

    /// This user without a variable.
    pub fn without(&self, name: &str) -> Self {
        let env = self.env.iter().filter(|(known, _)| *known != name);
        Self {
            env: env.cloned().collect(),
        }
    }

    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tumen"));
        command.args(args).stdin(Stdio::null());
        command.envs(self.env.iter().map(|(name, value)| (name, value)));
        command
    }

    pub fn run(&self, args: &[&str]) -> Output {
        self.command(args).output().unwrap()
    }

    /// The output of a command that must succeed.
    pub fn ok(&self, args: &[&str]) -> String {
        let ran = self.run(args);
        let out = String::from_utf8(ran.stdout).unwrap();
        let err = String::from_utf8_lossy(&ran.stderr);
        assert!(ran.status.success(), "{args:?}: {out}{err}");
        out
    }

    /// What a command prints that must fail.
    pub fn refused(&self, args: &[&str]) -> String {
        let ran = self.run(args);
        assert!(!ran.status.success(), "{args:?}");
        String::from_utf8(ran.stderr).unwrap()
    }

    /// The JSON at a path of the API, if it can be read.
    pub fn api(&self, path: &str) -> Option<Value> {
        serde_json::from_slice(&self.run(&["operator", "api", path]).stdout).ok()
    }

    /// Whether there is a ready node.
    pub fn has_ready_node(&self) -> Option<()> {
        let nodes = self.api("/v1/nodes")?;
        let mut nodes = nodes.as_array()?.iter();
        nodes.any(|node| node["Status"] == "ready").then_some(())
    }
}
