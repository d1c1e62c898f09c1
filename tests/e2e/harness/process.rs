//! Processes that end with their test.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use rustix::mount::{UnmountFlags, unmount};
use rustix::process::{Pid, Signal, kill_process};

use super::LIMIT;

/// How much of a log a failed test shows.
const SHOWN_LINES: usize = 50;

/// A file with the output of a program. Its end is shown if the test fails.
pub struct Log(pub PathBuf);

impl Log {
    /// Appends the output of a command to the file.
    pub fn capture<'c>(&self, command: &'c mut Command) -> &'c mut Command {
        let file = File::options().create(true).append(true).open(&self.0);
        let file = file.unwrap();
        command.stdout(file.try_clone().unwrap()).stderr(file)
    }

    pub fn text(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.0).unwrap_or_default()).into_owned()
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let text = self.text();
            let lines: Vec<&str> = text.lines().collect();
            let last = lines[lines.len().saturating_sub(SHOWN_LINES)..].join("\n");
            eprintln!("--- the end of {}\n{last}", self.0.display());
        }
    }
}

/// A process that is killed when it is dropped.
pub struct Process {
    child: Child,
    log: Option<Log>,
}

impl Process {
    pub fn start(command: &mut Command) -> Self {
        let child = command.stdin(Stdio::null()).spawn();
        let child = child.unwrap_or_else(|error| panic!("{command:?}: {error}"));
        Self { child, log: None }
    }

    /// Starts a process whose output goes to a [`Log`].
    pub fn with_log(command: &mut Command, path: PathBuf) -> Self {
        let log = Log(path);
        let mut process = Self::start(log.capture(command));
        process.log = Some(log);
        process
    }

    /// Starts a process whose output is read with [`line_with`](Self::line_with).
    pub fn piped(command: &mut Command) -> Self {
        Self::start(command.stdout(Stdio::piped()).stderr(Stdio::null()))
    }

    /// Waits for a line of the output that contains `text`.
    pub fn line_with(&mut self, text: &str) -> String {
        let mut lines = BufReader::new(self.child.stdout.as_mut().unwrap()).lines();
        let found = lines.find(|line| line.as_ref().unwrap().contains(text));
        let found = found.unwrap_or_else(|| panic!("the output ended without {text:?}"));
        found.unwrap()
    }

    /// How it has ended, if it has.
    pub fn status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().unwrap()
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    /// Sends a signal, and waits for the end. A process that does not end in time is killed.
    pub fn end(mut self, signal: Signal) -> ExitStatus {
        if self.status().is_none() {
            self.signal(signal);
        }
        let deadline = Instant::now() + LIMIT;
        while self.status().is_none() && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(10));
        }
        self.child.kill().ok();
        self.child.wait().unwrap()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.child.kill().ok();
        self.child.wait().ok();
    }
}

fn pids() -> impl Iterator<Item = i32> {
    let entries = fs::read_dir("/proc").unwrap().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok())
}

/// The processes whose command line contains `text`.
pub fn processes_with(text: &str) -> Vec<i32> {
    let has_text = |pid: &i32| {
        let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        let line = String::from_utf8_lossy(&line).replace('\0', " ");
        line.contains(text)
    };
    pids().filter(has_text).collect()
}

pub fn kill(pid: i32) {
    let sent = kill_process(Pid::from_raw(pid).unwrap(), Signal::KILL);
    assert!(
        sent.is_ok() || sent == Err(rustix::io::Errno::SRCH),
        "{sent:?}"
    );
}

/// Ends what uses a test's temporary directory, so that it can be removed: the processes that name
/// it or work in it, such as tasks that have outlived their agent, and the mounts below it.
pub fn release(dir: &tempfile::TempDir) {
    let dir = dir.path();
    let cwd = |pid: &i32| fs::read_link(format!("/proc/{pid}/cwd"));
    let inside = pids().filter(|pid| cwd(pid).is_ok_and(|cwd| cwd.starts_with(dir)));
    for pid in inside.chain(processes_with(&format!("{}/", dir.display()))) {
        kill_process(Pid::from_raw(pid).unwrap(), Signal::KILL).ok();
    }
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let points = mounts.lines().filter_map(|line| line.split(' ').nth(1));
    for point in points.rev().filter(|p| Path::new(p).starts_with(dir)) {
        unmount(point, UnmountFlags::DETACH).ok();
    }
}
