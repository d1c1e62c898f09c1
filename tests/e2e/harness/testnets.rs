//! Runs commands on the test's own testnets.

use std::path::PathBuf;
use std::process::Command;

use super::TUMEN;
use super::process::{processes_with, release};
use super::user::{isolated, output};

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
            program: TUMEN.into(),
        }
    }

    pub fn command(&self, line: &str) -> Command {
        let mut command = isolated(&self.program);
        command
            .args(line.split(' '))
            .env("XDG_STATE_HOME", self.dir.path());
        if line.starts_with("testnet") || line.starts_with("demo") {
            // Registries with a given directory start with different networks, so tests do not
            // collide.
            command.arg(format!("-data-dir={}", self.root().display()));
        }
        command
    }

    pub fn run(&self, line: &str) -> Ran {
        let output = output(&mut self.command(line));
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
        release(&self.dir);
    }
}

/// The API address in the output of `testnet env`.
pub fn address(env: &str) -> String {
    let line = env.lines().next().unwrap();
    line.strip_prefix("export NOMAD_ADDR=").unwrap().to_owned()
}
