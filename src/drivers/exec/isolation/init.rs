//! The first process in the namespaces of a task: `tumen __init`.
//!
//! It reads an [`IsolationSpec`] as one line, builds the root directory, and prints [`READY`] or
//! what is wrong. Then it reaps orphans until its standard input is closed: its supervisor has
//! ended, or the task has.

use std::io::{self, Write};
use std::os::fd::AsFd;
use std::process::ExitCode;

use rustix::fs::Mode;
use rustix::process::{DumpableBehavior, WaitOptions};
use rustix::thread::UnshareFlags;
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;
use tokio::signal::unix::{SignalKind, signal};

use super::{IsolationSpec, root, unshare};

/// The hidden subcommand.
pub(in crate::exec) const INIT: &str = "__init";
/// The reply when the root directory is complete.
pub(super) const READY: &str = "ready";

/// Runs the init process.
pub(in crate::exec) fn main() -> ExitCode {
    let built = build();
    let reply = match &built {
        Ok(()) => READY.to_string(),
        Err(error) => error.to_string().replace('\n', " "),
    };
    let printed = writeln!(io::stdout(), "{reply}");
    if built.is_err() || printed.is_err() {
        return ExitCode::FAILURE;
    }
    match reap() {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::FAILURE,
    }
}

fn build() -> io::Result<()> {
    // The program's file must not be found through this process.
    rustix::process::set_dumpable_behavior(DumpableBehavior::NotDumpable)?;
    rustix::thread::set_name(c"tumen-init")?;
    rustix::process::umask(Mode::from_raw_mode(0o022));
    let mut line = String::new();
    io::stdin().read_line(&mut line)?;
    let spec: IsolationSpec = serde_json::from_str(&line)?;
    let mut own = UnshareFlags::NEWNS;
    own.set(UnshareFlags::NEWIPC, !spec.root.host_ipc);
    own.set(UnshareFlags::NEWNET, spec.root.no_network);
    unshare(own)?;
    root::enter(&spec.root)
}

/// Reaps the orphans of the namespace until standard input ends.
fn reap() -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .build()?;
    runtime.block_on(async {
        let mut ended = signal(SignalKind::child())?;
        let stdin = io::stdin().as_fd().try_clone_to_owned()?;
        let mut supervisor = pipe::Receiver::from_owned_fd(stdin)?;
        let mut byte = [0];
        loop {
            tokio::select! {
                _ = ended.recv() => {
                    while matches!(rustix::process::wait(WaitOptions::NOHANG), Ok(Some(_))) {}
                }
                _ = supervisor.read(&mut byte) => return Ok(()),
            }
        }
    })
}
