//! Runs a separate Docker engine, so that tests can restart it.
//!
//! Its containers have no network.

use std::path::PathBuf;
use std::process::{Command, Output};

use rustix::process::Signal;

use crate::harness::docker::docker;
use crate::harness::process::{Log, release};
use crate::harness::{Process, eventually};

/// A Docker engine with its own directories, socket and containers.
pub struct Engine {
    process: Option<Process>,
    log: Log,
    dir: tempfile::TempDir,
}

impl Engine {
    /// Starts an engine, and loads the image `local/busybox:1`.
    pub fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let log = Log(dir.path().join("dockerd.log"));
        let mut engine = Self {
            process: None,
            log,
            dir,
        };
        engine.boot();
        let image = engine.path("busybox.tar");
        let image = image.to_str().unwrap();
        docker(&["save", "-o", image, "local/busybox:1"]);
        engine.ok(&["load", "-i", image]);
        engine
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// The value of the driver's option `endpoint`.
    pub fn endpoint(&self) -> String {
        format!("unix://{}", self.path("docker.sock").display())
    }

    /// Starts the process, and waits until it responds.
    pub fn boot(&mut self) {
        // An existing containerd is shared, so the names in it have to differ.
        let name = self.dir.path().file_name().unwrap().to_str().unwrap();
        let own = format!("tumen{}", name.trim_start_matches('.'));
        // An engine without a bridge removes `docker0`. It runs in its own network namespace, so
        // that the host's interface is not affected.
        let mut command = Command::new("unshare");
        command
            .args(["--net", "dockerd"])
            .arg(format!("--host={}", self.endpoint()))
            .arg(format!("--data-root={}", self.path("root").display()))
            .arg(format!("--exec-root={}", self.path("run").display()))
            .arg(format!("--pidfile={}", self.path("pid").display()))
            .arg(format!("--containerd-namespace={own}"))
            .arg(format!("--containerd-plugins-namespace={own}-plugins"))
            .args(["--bridge=none", "--iptables=false", "--ip-masq=false"])
            .arg("--shutdown-timeout=5");
        self.process = Some(Process::start(self.log.capture(&mut command)));
        eventually("the engine responds", || {
            assert_eq!(self.process.as_mut().unwrap().status(), None);
            self.docker(&["info"]).status.success().then_some(())
        });
    }

    /// Stops the engine like its service manager, which also ends its containers.
    pub fn stop(&mut self) {
        self.process.take().unwrap().end(Signal::TERM);
    }

    fn docker(&self, args: &[&str]) -> Output {
        let mut command = Command::new("docker");
        command.arg("--host").arg(self.endpoint()).args(args);
        command.output().unwrap()
    }

    /// Output of a `docker` command that must succeed.
    pub fn ok(&self, args: &[&str]) -> String {
        let ran = self.docker(args);
        let err = String::from_utf8_lossy(&ran.stderr);
        assert!(ran.status.success(), "docker {args:?}: {err}");
        String::from_utf8(ran.stdout).unwrap().trim().to_string()
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        if self.process.is_some() {
            let left = self.docker(&["ps", "-aq"]).stdout;
            for id in String::from_utf8_lossy(&left).lines() {
                self.docker(&["rm", "-f", id]);
            }
            self.stop();
        }
        release(&self.dir);
    }
}
