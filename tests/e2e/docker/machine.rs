//! Machines of a test: containers with an sshd each.

use std::process::Command;

use serde_json::Value;

use crate::harness::docker::{docker, inspect};

/// The options of ssh in a container, which has its own files.
const SSH: [&str; 6] = [
    "-i",
    "/run/client-key",
    "-o",
    "StrictHostKeyChecking=accept-new",
    "-o",
    "UserKnownHostsFile=/run/known-hosts",
];

/// A key pair for ssh.
pub struct Keys(tempfile::TempDir);

impl Keys {
    pub fn new() -> Self {
        let keys = Self(tempfile::tempdir().unwrap());
        let made = Command::new("ssh-keygen")
            .args(["-q", "-t", "ed25519", "-N", "", "-f", &keys.path("key")])
            .status();
        assert!(made.unwrap().success());
        keys
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }
}

/// A container that is removed with everything in it when this is dropped.
pub struct Machine(pub String);

impl Machine {
    /// `name`: its host name. All machines have the same keys.
    pub fn start(name: &str, keys: &Keys) -> Self {
        let machine = Self::run_image(&["--hostname", name, "local/machine:1"]);
        machine.copy(&keys.path("key"), "/run/client-key");
        machine.copy(&keys.path("key.pub"), "/run/authorized_keys");
        machine
    }

    /// A machine with systemd, where the user `admin` may become root with sudo.
    pub fn with_systemd(name: &str, keys: &Keys) -> Self {
        let machine = Self::run_image(&[
            "--hostname",
            name,
            "--cap-add=SYS_ADMIN",
            "--security-opt=seccomp=unconfined",
            "--cgroupns=private",
            "--tmpfs=/run",
            "--tmpfs=/tmp",
            "local/systemd:1",
        ]);
        machine.copy(&keys.path("key.pub"), "/etc/authorized_keys");
        machine
    }

    fn run_image(args: &[&str]) -> Self {
        Self(docker(&[&["run", "-d"], args].concat()))
    }

    pub fn copy(&self, from: &str, to: &str) {
        docker(&["cp", "-q", from, &format!("{}:{to}", self.0)]);
        self.run(&["chown", "0:0", to]);
    }

    pub fn ip(&self) -> String {
        let found = inspect(&self.0);
        let ip = &found["NetworkSettings"]["IPAddress"];
        ip.as_str().unwrap().to_string()
    }

    pub fn run(&self, command: &[&str]) -> String {
        docker(&[&["exec", &self.0], command].concat())
    }

    pub fn try_run(&self, command: &[&str]) -> (bool, String) {
        let mut docker = Command::new("docker");
        let ran = docker.args(["exec", &self.0]).args(command).output();
        let ran = ran.unwrap();
        let text = [ran.stdout, ran.stderr].concat();
        (ran.status.success(), String::from_utf8_lossy(&text).into())
    }

    /// Starts a program that outlives this call.
    pub fn start_program(&self, command: &str) {
        docker(&["exec", "-d", &self.0, "sh", "-c", command]);
    }

    pub fn api(&self, path: &str) -> Option<Value> {
        let (_, text) = self.try_run(&["tumen", "operator", "api", path]);
        serde_json::from_str(&text).ok()
    }

    /// `tumen node add` for another machine.
    pub fn add(&self, machine: &str, flags: &[&str]) -> (bool, String) {
        let command = [&["tumen", "node", "add"], &SSH[..], flags, &[machine]];
        self.try_run(&command.concat())
    }

    /// The packets on a port, as text.
    pub fn packets(&self, port: u16) -> String {
        let filter = format!("port {port}");
        self.run(&["tcpdump", "-n", "-A", "-r", "/run/packets", &filter])
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        drop(Command::new("docker").args(["rm", "-f", &self.0]).output());
    }
}
