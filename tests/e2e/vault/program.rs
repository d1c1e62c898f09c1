//! Runs a real Vault on a free loopback port.

use std::process::{Command, Stdio};

use serde_json::Value;
use tumen_test_support::{Need, free_ports};

use crate::harness::http::Request;
use crate::harness::{Agent, Process, eventually};

/// A Vault that keeps everything in memory. It ends when it is dropped.
pub struct Vault {
    pub address: String,
    _process: Process,
    _dir: tempfile::TempDir,
}

impl Vault {
    pub fn start(flags: &[&str]) -> Self {
        // It also listens on the next port.
        let mut ports = std::iter::repeat_with(free_ports::<2>);
        let [port, _] = ports.find(|[port, next]| *next == port + 1).unwrap();
        let listen = format!("127.0.0.1:{port}");
        let mut command = Command::new(Need::Vault.program());
        command
            .args([
                "server",
                "-dev",
                "-dev-root-token-id=root",
                "-dev-no-store-token",
            ])
            .arg(format!("-dev-listen-address={listen}"))
            .args(flags);
        let dir = tempfile::tempdir().unwrap();
        let vault = Self {
            address: format!("http://{listen}"),
            _process: Process::with_log(&mut command, dir.path().join("vault.log")),
            _dir: dir,
        };
        // Its last step is to enable the store of secrets.
        eventually("Vault is ready", || {
            let request = Request::new(listen.parse().unwrap(), "GET", "/v1/sys/mounts/secret");
            request.header("X-Vault-Token", "root").send("").ok()?.ok()
        });
        vault
    }

    fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(Need::Vault.program());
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
        Agent::dev(&super::config(&self.address, more))
    }

    /// Runs blocks of commands of `docs/guides/vault.md`, with these addresses in place of the usual ones.
    pub fn run_documented(&self, agent: &Agent, blocks: std::ops::Range<usize>) -> String {
        let page = include_str!("../../../docs/guides/vault.md");
        let all = page.split("\n```").skip(1).step_by(2);
        let script: String = all.skip(blocks.start).take(blocks.len()).collect();
        assert!(!script.is_empty(), "{blocks:?}");
        let script = script
            .replace("http://127.0.0.1:8200", &self.address)
            .replace("http://127.0.0.1:4646", &agent.address);
        let (program, address) = (Need::Vault.program(), &self.address);
        agent.shell(&format!(
            "vault() {{ command {program:?} \"$@\"; }}\n\
             export VAULT_ADDR={address} VAULT_TOKEN=root\n{script}"
        ))
    }
}
