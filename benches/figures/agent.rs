//! Runs an agent of the built binary on its own address, and reads its resource usage from `/proc`.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::{Result, http};

/// How long an agent may take to start, and to stop with all tasks.
const LIMIT: Duration = Duration::from_secs(60);

/// Delay between checks whether the node is ready; also the precision of that figure.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Different from the default ports, which another agent may use on all addresses.
/// The rpc and serf ports are the next two.
const HTTP: u16 = 24_646;

pub(crate) struct Agent {
    binary: PathBuf,
    child: Child,
    pub(crate) http: SocketAddr,
    dir: TempDir,
}

impl Agent {
    /// Starts `agent -dev` and waits until its node is ready. Returns how long that took.
    pub(crate) fn start(binary: &Path) -> Result<(Self, Duration)> {
        let began = Instant::now();
        let mut agent = Self::launch(binary, &["-dev"], "")?;
        agent.wait("a ready node", Self::is_ready)?;
        Ok((agent, began.elapsed()))
    }

    /// Starts an agent with its own address and directory, without waiting for it.
    pub(crate) fn launch(binary: &Path, flags: &[&str], config: &str) -> Result<Self> {
        Self::launch_at((own_host(), HTTP).into(), binary, flags, config)
    }

    /// The same with a given address of the HTTP API.
    pub(crate) fn launch_at(
        http: SocketAddr,
        binary: &Path,
        flags: &[&str],
        config: &str,
    ) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let (host, port) = (http.ip(), http.port());
        let (rpc, serf) = (port + 1, port + 2);
        let data = match flags {
            [] => format!("data_dir = {:?}\n", dir.path().join("data")),
            _ => String::new(),
        };
        fs::write(
            dir.path().join("agent.hcl"),
            format!(
                "name = \"{host}\"\nbind_addr = \"{host}\"\n{data}ports {{\n  http = {port}\n  \
                 rpc  = {rpc}\n  serf = {serf}\n}}\n{config}"
            ),
        )?;
        let child = spawn(binary, flags, dir.path())?;
        Ok(Self {
            binary: binary.to_owned(),
            child,
            http,
            dir,
        })
    }

    /// Stops the process with `signal` and starts it again with the same files. Returns the start
    /// time. Only for agents that were launched without flags.
    pub(crate) fn restart(&mut self, signal: Signal) -> Result<Instant> {
        kill_process(self.pid()?, signal)?;
        self.child.wait()?;
        let began = Instant::now();
        self.child = spawn(&self.binary, &[], self.dir.path())?;
        Ok(began)
    }

    pub(crate) fn rpc(&self) -> SocketAddr {
        SocketAddr::new(self.http.ip(), self.http.port() + 1)
    }

    pub(crate) fn serf(&self) -> SocketAddr {
        SocketAddr::new(self.http.ip(), self.http.port() + 2)
    }

    pub(crate) fn data_dir(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    /// The directory of the process in `/proc`.
    pub(crate) fn proc_dir(&self) -> PathBuf {
        format!("/proc/{}", self.child.id()).into()
    }

    /// Waits until `condition` returns true. `what` describes it in errors.
    pub(crate) fn wait(&mut self, what: &str, condition: impl Fn(&Self) -> bool) -> Result<()> {
        let began = Instant::now();
        while !condition(self) {
            if let Some(status) = self.child.try_wait()? {
                return Err(format!("the agent exited ({status}):\n{}", self.output()).into());
            }
            if began.elapsed() > LIMIT {
                let output = self.output();
                return Err(format!("timeout of {LIMIT:?} waiting for {what}:\n{output}").into());
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Errors mean that the agent does not listen yet.
    fn is_ready(&self) -> bool {
        let nodes = http::get(self.http, "/v1/nodes");
        nodes.is_ok_and(|nodes| nodes.body[0]["Status"] == "ready")
    }

    pub(crate) fn output(&self) -> String {
        fs::read_to_string(self.dir.path().join("output")).unwrap_or_else(|e| e.to_string())
    }

    /// Stops the agent like Ctrl-C, which also removes its tasks.
    pub(crate) fn stop(mut self) -> Result<()> {
        let status = self.interrupt()?;
        if !status.success() {
            return Err(format!("the agent exited with {status}:\n{}", self.output()).into());
        }
        Ok(())
    }

    /// Kills the agent, as if the machine had failed.
    pub(crate) fn kill(mut self) -> Result<()> {
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }

    fn interrupt(&mut self) -> Result<std::process::ExitStatus> {
        kill_process(self.pid()?, Signal::INT)?;
        let began = Instant::now();
        loop {
            if let Some(status) = self.child.try_wait()? {
                return Ok(status);
            }
            if began.elapsed() > LIMIT {
                self.child.kill()?;
                self.child.wait()?;
                return Err(format!("the agent did not stop within {LIMIT:?}").into());
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn pid(&self) -> Result<Pid> {
        let pid = i32::try_from(self.child.id())?;
        Ok(Pid::from_raw(pid).ok_or("a child has no process id")?)
    }

    /// Resident memory in kB.
    pub(crate) fn resident_kb(&self) -> Result<u64> {
        self.memory_kb("VmRSS:")
    }

    /// A memory field of `/proc/PID/status` in kB.
    pub(crate) fn memory_kb(&self, field: &str) -> Result<u64> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.child.id()))?;
        let line = status.lines().find_map(|line| line.strip_prefix(field));
        let kib = line.ok_or_else(|| format!("no {field}"))?;
        let kib: u64 = kib.trim().trim_end_matches(" kB").parse()?;
        Ok(kib * 1024 / 1000)
    }

    /// CPU time of all threads.
    pub(crate) fn cpu(&self) -> Result<Duration> {
        let mut total = Duration::ZERO;
        for thread in fs::read_dir(format!("/proc/{}/task", self.child.id()))? {
            let times = fs::read_to_string(thread?.path().join("schedstat"))?;
            let ran = times.split(' ').next().ok_or("an empty schedstat")?;
            total += Duration::from_nanos(ran.parse()?);
        }
        Ok(total)
    }

    /// Number of running child processes.
    pub(crate) fn children(&self) -> Result<usize> {
        let mut count = 0;
        for process in fs::read_dir("/proc")? {
            // The process has exited in the meantime.
            let Ok(stat) = fs::read_to_string(process?.path().join("stat")) else {
                continue;
            };
            let fields = stat.rsplit_once(") ").map(|(_, rest)| rest.split(' '));
            let parent = fields.and_then(|mut fields| fields.nth(1)?.parse().ok());
            count += usize::from(parent == Some(self.child.id()));
        }
        Ok(count)
    }
}

fn spawn(binary: &Path, flags: &[&str], dir: &Path) -> Result<Child> {
    let output = fs::File::options()
        .create(true)
        .append(true)
        .open(dir.join("output"))?;
    let child = Command::new(binary)
        .arg("agent")
        .args(flags)
        .arg("-config")
        .arg(dir.join("agent.hcl"))
        .env("TMPDIR", dir)
        .stdin(Stdio::null())
        .stdout(output.try_clone()?)
        .stderr(output)
        .spawn()?;
    Ok(child)
}

impl Drop for Agent {
    fn drop(&mut self) {
        if let Ok(None) = self.child.try_wait()
            && let Err(error) = self.interrupt()
        {
            eprintln!("figures: {error}");
        }
    }
}

/// A loopback address that no other agent of this benchmark uses.
pub(crate) fn own_host() -> Ipv4Addr {
    static NEXT: AtomicU16 = AtomicU16::new(1);
    let [high, low] = NEXT.fetch_add(1, Ordering::Relaxed).to_be_bytes();
    // Concurrent benchmarks on the same machine use different networks.
    let bench = 100 + std::process::id() % 100;
    Ipv4Addr::new(127, bench as u8, high, low)
}
