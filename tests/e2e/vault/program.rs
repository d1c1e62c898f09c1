//! Runs the Vault that the environment variable `TUMEN_VAULT` names, on a free loopback port.

use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::agent::Agent;
use crate::ports::free_ports;

/// How long it may take to start.
const LIMIT: Duration = Duration::from_secs(60);

/// A Vault that keeps everything in memory. It ends when it is dropped.
pub struct Vault {
    program: String,
    pub address: String,
    process: Child,
}

impl Vault {
    /// `None`: there is no program.
    pub fn start(flags: &[&str]) -> Option<Self> {
        let Ok(program) = std::env::var("TUMEN_VAULT") else {
            eprintln!("skipped: TUMEN_VAULT does not name a Vault");
            return None;
        };
        // It also listens on the next port.
        let mut ports = std::iter::repeat_with(free_ports::<2>);
        let [port, _] = ports.find(|[port, next]| *next == port + 1).unwrap();
        let listen = format!("127.0.0.1:{port}");
        let process = Command::new(&program)
            .args([
                "server",
                "-dev",
                "-dev-root-token-id=root",
                "-dev-no-store-token",
            ])
            .arg(format!("-dev-listen-address={listen}"))
            .args(flags)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let vault = Self {
            program,
            address: format!("http://{listen}"),
            process,
        };
        let deadline = Instant::now() + LIMIT;
        while !vault.succeeds(&["status"]) {
            assert!(
                Instant::now() < deadline,
                "Vault did not start in {LIMIT:?}"
            );
            std::thread::sleep(Duration::from_millis(50));
        }
        Some(vault)
    }

    fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command
            .args(args)
            .env("VAULT_ADDR", &self.address)
            .env("VAULT_TOKEN", "root")
            .stdin(Stdio::null());
        command
    }

    pub fn succeeds(&self, args: &[&str]) -> bool {
        self.command(args).output().unwrap().status.success()
    }

    /// The output of a command that must succeed.
    pub fn ok(&self, args: &[&str]) -> String {
        let ran = self.command(args).output().unwrap();
        assert!(ran.status.success(), "{args:?}: {ran:?}");
        String::from_utf8(ran.stdout).unwrap()
    }

    /// The response of a command as JSON.
    pub fn json(&self, args: &[&str]) -> Value {
        let (command, rest) = args.split_at(args.iter().take_while(|a| !a.contains('/')).count());
        let args = [command, &["-format=json"], rest].concat();
        serde_json::from_str(&self.ok(&args)).unwrap()
    }

    /// An agent whose tasks use it.
    pub fn agent(&self, more: &str) -> Agent {
        let address = &self.address;
        let agent = Agent::spawn(&format!(
            "vault {{\n  enabled = true\n  address = \"{address}\"\n{more}}}\n"
        ));
        agent.await_node();
        agent
    }

    /// Runs blocks of commands of `docs/vault.md`, with these addresses in place of the usual ones.
    pub fn run_documented(&self, agent: &Agent, blocks: std::ops::Range<usize>) -> String {
        let page = include_str!("../../docs/vault.md");
        let all = page.split("\n```").skip(1).step_by(2);
        let script: String = all.skip(blocks.start).take(blocks.len()).collect();
        assert!(!script.is_empty(), "{blocks:?}");
        let script = script
            .replace("http://127.0.0.1:8200", &self.address)
            .replace("http://127.0.0.1:4646", &agent.address);
        let folder = std::path::Path::new(&self.program).parent().unwrap();
        agent.shell(&format!(
            "export PATH={}:$PATH VAULT_ADDR={} VAULT_TOKEN=root\n{script}",
            folder.display(),
            self.address
        ))
    }
}

impl Drop for Vault {
    fn drop(&mut self) {
        self.process.kill().ok();
        self.process.wait().ok();
    }
}
