//! Runs commands on the test's own testnets.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

/// Timeout of all waits.
pub const LIMIT: Duration = Duration::from_secs(90);

/// A registry of testnets, whose processes are killed when it is dropped.
pub struct Testnets {
    pub dir: tempfile::TempDir,
    /// The program to run; its nodes run the same one.
    pub program: PathBuf,
}

/// The result of a command.
#[derive(Debug)]
pub struct Ran {
    pub code: i32,
    pub out: String,
    pub err: String,
}

impl Ran {
    /// Standard output of a successful command.
    pub fn ok(self) -> String {
        assert_eq!(self.code, 0, "{self:?}");
        self.out
    }
}

impl Testnets {
    pub fn new() -> Self {
        Self {
            dir: tempfile::tempdir().unwrap(),
            program: env!("CARGO_BIN_EXE_tumen").into(),
        }
    }

    pub fn command(&self, line: &str) -> Command {
        let mut command = Command::new(&self.program);
        command
            .args(line.split(' '))
            .env_remove("NOMAD_ADDR")
            .env("XDG_STATE_HOME", self.dir.path())
            .stdin(Stdio::null());
        if line.starts_with("testnet") || line.starts_with("demo") {
            // Registries with a given directory start with different networks, so tests do not
            // collide.
            command.arg(format!("-data-dir={}", self.root().display()));
        }
        command
    }

    pub fn run(&self, line: &str) -> Ran {
        let output = self.command(line).output().unwrap();
        let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
        Ran {
            code: output.status.code().unwrap(),
            out: text(output.stdout),
            err: text(output.stderr),
        }
    }

    pub fn root(&self) -> PathBuf {
        self.dir.path().join("nets")
    }

    /// Columns of a node in the output of `testnet status`.
    pub fn row(&self, node: &str) -> Option<Vec<String>> {
        let status = self.run("testnet status").out;
        let split = |line: &str| line.split("  ").map(|c| c.trim().to_owned()).collect();
        let rows = status.lines().map(split);
        let mut rows = rows.map(|row: Vec<String>| row.into_iter().filter(|c| !c.is_empty()));
        rows.find_map(|mut row| (row.next()? == node).then(|| row.collect()))
    }

    /// Processes whose command line contains the registry's path.
    pub fn processes(&self) -> Vec<i32> {
        processes_with(&self.root().display().to_string())
    }
}

impl Drop for Testnets {
    fn drop(&mut self) {
        for pid in self.processes() {
            kill(pid); // only if the test has failed
        }
    }
}

pub fn processes_with(text: &str) -> Vec<i32> {
    let entries = fs::read_dir("/proc").unwrap().flatten();
    let pids = entries.filter_map(|e| e.file_name().to_str()?.parse::<i32>().ok());
    pids.filter(|pid| {
        let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        String::from_utf8_lossy(&line)
            .replace('\0', " ")
            .contains(text)
    })
    .collect()
}

pub fn kill(pid: i32) {
    let sent = kill_process(Pid::from_raw(pid).unwrap(), Signal::KILL);
    assert!(
        sent.is_ok() || sent == Err(rustix::io::Errno::SRCH),
        "{sent:?}"
    );
}

/// Repeats `check` until it returns a value.
pub fn wait_for<T>(what: &str, mut check: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + LIMIT;
    loop {
        if let Some(found) = check() {
            return found;
        }
        assert!(Instant::now() < deadline, "timeout waiting until {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// The successful response to a GET request, with its headers.
pub fn get(url: &str) -> Option<String> {
    let (host, path) = url.strip_prefix("http://")?.split_once('/')?;
    let mut stream = TcpStream::connect(host.parse::<SocketAddr>().ok()?).ok()?;
    let request = format!("GET /{path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).ok()?;
    let mut response = String::new();
    stream.read_to_string(&mut response).ok()?;
    response.starts_with("HTTP/1.1 200").then_some(response)
}

/// The API address in the output of `testnet env`.
pub fn address(env: &str) -> String {
    let line = env.lines().next().unwrap();
    line.strip_prefix("export NOMAD_ADDR=").unwrap().to_owned()
}
