//! A machine that is reached with the system's own `ssh`.

use std::fs::File;
use std::io::Write;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};

use super::AddArgs;
use super::elf::Glibc;
use crate::error::CommandError;

/// The exit code of ssh if it could not connect.
const SSH_FAILED: i32 = 255;

/// What the machine says about itself.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Facts {
    pub(super) system: String,
    pub(super) architecture: String,
    pub(super) name: String,
    pub(super) is_root: bool,
    /// For the program and for data, in KiB.
    pub(super) free: (u64, u64),
    pub(super) glibc: Option<Glibc>,
    /// Whether it lacks the dynamic loader that our program names.
    pub(super) lacks_loader: bool,
    /// What `tumen version` of an installed package says.
    pub(super) package_version: String,
    /// The SHA-256 hash of the program of that package.
    pub(super) package: String,
    /// That of the program that was copied to it.
    pub(super) program: String,
    /// That of the CA of its cluster, if it belongs to a secure one.
    pub(super) authority: String,
    /// The id of the token with which it joined.
    pub(super) token: String,
    pub(super) systemd: bool,
    pub(super) running: bool,
    /// Ports that other programs use.
    pub(super) taken: Vec<String>,
}

impl Facts {
    /// Reads the output of `check.sh`.
    pub(super) fn parse(text: &str) -> Self {
        let mut facts = Self::default();
        for (name, value) in text.lines().filter_map(|line| line.split_once('=')) {
            let (text, number) = (value.to_owned(), value.parse().unwrap_or(0));
            match name {
                "system" => facts.system = text,
                "architecture" => facts.architecture = text,
                "name" => facts.name = text,
                "user" => facts.is_root = value == "0",
                "free_program" => facts.free.0 = number,
                "free_data" => facts.free.1 = number,
                "glibc" => facts.glibc = Glibc::parse(value),
                "lacks_loader" => facts.lacks_loader = true,
                "package_version" => facts.package_version = text,
                "package" => facts.package = text,
                "program" => facts.program = text,
                "authority" => facts.authority = text,
                "token" => facts.token = text,
                "systemd" => facts.systemd = true,
                "running" => facts.running = !value.is_empty(),
                "taken" => facts.taken.push(text),
                _ => {}
            }
        }
        facts
    }
}

/// An open connection. Further commands use it, so that a password is asked for only once.
pub(super) struct Machine<'a> {
    args: &'a AddArgs,
    /// Holds the socket of the connection.
    dir: PathBuf,
}

impl<'a> Machine<'a> {
    pub(super) fn new(args: &'a AddArgs) -> Result<Self, CommandError> {
        let dir = std::env::temp_dir().join(format!("tumen-ssh-{}", std::process::id()));
        let mut builder = std::fs::DirBuilder::new();
        std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
        let made = builder.create(&dir);
        made.map_err(|error| {
            CommandError::new(format!("Error creating `{}`: {error}", dir.display()))
        })?;
        Ok(Self { args, dir })
    }

    /// Runs a shell script as root. It is sent over the connection, because everybody may read the
    /// arguments of processes.
    pub(super) fn run(&self, script: &str) -> Result<String, CommandError> {
        self.feed(&["sh", "-s"], script.as_bytes())
    }

    /// Writes a program to a file there.
    pub(super) fn upload(&self, program: &[u8], to: &str) -> Result<(), CommandError> {
        let write = format!("'mkdir -p ${{0%/*}} && cat >$0 && chmod 755 $0' {to}");
        self.feed(&["sh", "-c", &write], program).map(drop)
    }

    /// Runs a command with this input; returns its output.
    fn feed(&self, command: &[&str], input: &[u8]) -> Result<String, CommandError> {
        let mut child = self.spawn(self.ssh(command).stdin(Stdio::piped()))?;
        if let Some(mut pipe) = child.stdin.take() {
            // If that fails, ssh says why.
            drop(pipe.write_all(input));
        }
        self.output(child)
    }

    /// ssh to the machine, without the command to run there.
    fn ssh_with(&self, options: &[&str]) -> Command {
        let args = self.args;
        let mut ssh = Command::new("ssh");
        // Of repeated options, ssh uses the first.
        for option in &args.option {
            ssh.args(["-o", option]);
        }
        if let Some(key) = &args.identity {
            ssh.arg("-i").arg(key);
        }
        if let Some(port) = args.port {
            ssh.args(["-p", &port.to_string()]);
        }
        let socket = format!("ControlPath={}", self.dir.join("ssh").display());
        ssh.args(["-o", "ControlMaster=auto", "-o", "ControlPersist=60"]);
        ssh.args(["-o", &socket, "-o", "ConnectTimeout=10"]);
        ssh.args(options).arg("--").arg(&args.machine);
        ssh
    }

    fn ssh(&self, command: &[&str]) -> Command {
        let mut ssh = self.ssh_with(&[]);
        if self.args.sudo {
            ssh.args(["sudo", "-n"]);
        }
        ssh.args(command).stdout(Stdio::piped());
        ssh
    }

    fn spawn(&self, ssh: &mut Command) -> Result<Child, CommandError> {
        // Not a pipe: the ssh that holds the connection open may keep it.
        let errors = File::create(self.errors()).map_err(not_run)?;
        ssh.stderr(errors).spawn().map_err(not_run)
    }

    /// The file with the errors of the last command.
    fn errors(&self) -> PathBuf {
        self.dir.join("errors")
    }

    fn output(&self, child: Child) -> Result<String, CommandError> {
        let ran = child.wait_with_output().map_err(not_run)?;
        if ran.status.success() {
            return Ok(String::from_utf8_lossy(&ran.stdout).into_owned());
        }
        Err(self.failure(ran.status))
    }

    fn failure(&self, status: ExitStatus) -> CommandError {
        let reason = std::fs::read_to_string(self.errors()).unwrap_or_default();
        let (reason, machine) = (reason.trim(), &self.args.machine);
        if status.code() == Some(SSH_FAILED) {
            return CommandError::new(format!("Error connecting to {machine}: {reason}")).hint(
                format!("`ssh {machine}` must work. Its options are -i, -p and -o here."),
            );
        }
        let error = CommandError::new(format!("Error on {machine}: {reason}"));
        if self.args.sudo && reason.contains("sudo:") {
            return error.hint("The user needs to be permitted to use sudo without a password.");
        }
        error
    }
}

fn not_run(error: std::io::Error) -> CommandError {
    CommandError::new(format!("Error running `ssh`: {error}"))
}

impl Drop for Machine<'_> {
    fn drop(&mut self) {
        // The connection ends by itself otherwise.
        drop(self.ssh_with(&["-O", "exit"]).output());
        drop(std::fs::remove_dir_all(&self.dir));
    }
}
