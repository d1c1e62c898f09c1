//! Runs a separate Docker engine, so that tests can restart it.
//!
//! Its containers have no network.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use crate::support::eventually;

/// A Docker engine with its own directories, socket and containers.
pub struct Engine {
    dir: tempfile::TempDir,
    process: Option<Child>,
}

impl Engine {
    /// Starts an engine, and loads the image `local/busybox:1`.
    pub fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut engine = Self { dir, process: None };
        engine.boot();
        let image = engine.path("busybox.tar");
        let image = image.to_str().unwrap();
        crate::support::docker(&["save", "-o", image, "local/busybox:1"]);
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
        let log = std::fs::File::options()
            .create(true)
            .append(true)
            .open(self.path("log"))
            .unwrap();
        // An existing containerd is shared, so the names in it have to differ.
        let name = self.dir.path().file_name().unwrap().to_str().unwrap();
        let own = format!("tumen{}", name.trim_start_matches('.'));
        // An engine without a bridge removes `docker0`. It runs in its own network namespace, so
        // that the host's interface is not affected.
        let started = Command::new("unshare")
            .args(["--net", "dockerd"])
            .arg(format!("--host={}", self.endpoint()))
            .arg(format!("--data-root={}", self.path("root").display()))
            .arg(format!("--exec-root={}", self.path("run").display()))
            .arg(format!("--pidfile={}", self.path("pid").display()))
            .arg(format!("--containerd-namespace={own}"))
            .arg(format!("--containerd-plugins-namespace={own}-plugins"))
            .args(["--bridge=none", "--iptables=false", "--ip-masq=false"])
            .arg("--shutdown-timeout=5")
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn();
        self.process = Some(started.expect("unshare is installed"));
        eventually("the engine responds", || {
            let gone = self.process.as_mut().unwrap().try_wait().unwrap();
            assert!(gone.is_none(), "{}", self.log());
            self.docker(&["info"]).status.success().then_some(())
        });
    }

    /// Stops the engine like its service manager, which also ends its containers.
    pub fn stop(&mut self) {
        let Some(mut process) = self.process.take() else {
            return;
        };
        let pid = Pid::from_raw(i32::try_from(process.id()).unwrap()).unwrap();
        kill_process(pid, Signal::TERM).unwrap();
        process.wait().unwrap();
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
        assert!(ran.status.success(), "docker {args:?}: {err}{}", self.log());
        String::from_utf8(ran.stdout).unwrap().trim().to_string()
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.path("log")).unwrap_or_default()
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
        remove_mounts(self.dir.path());
    }
}

/// Unmounts the mounts that a killed engine has left, so that its directory can be removed.
fn remove_mounts(below: &Path) {
    let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let points = mounts.lines().filter_map(|line| line.split(' ').nth(1));
    for point in points.filter(|p| Path::new(p).starts_with(below)) {
        Command::new("umount").args(["-l", point]).output().ok();
    }
}
