//! Runs commands beside a task.

use std::fs::File;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitStatus, Stdio};

use bytes::Bytes;
use rustix::process::Pid;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, Command};
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use super::isolation::enter::{ENTER, Entry};
use super::isolation::spawn_beside;
use super::terminal::Terminal;
use super::{ExecDriver, RunningTask, not_running};
use crate::network::namespace;
use crate::{DriverError, ExecRequest, TaskHandle};
use tumen_env::real::reset_priority;
use tumen_rpc::node::{ExecInput, ExecOutput, ExecStream};

/// The maximum number of queued messages, for input and for output.
const QUEUE_MAX: usize = 16;
const CHUNK_BYTES: usize = 8 << 10;
/// What ends the input in a terminal: Ctrl-D.
const END_OF_TRANSMISSION: u8 = 4;

impl ExecDriver {
    /// Starts a command with the environment, the directory and the user of the task.
    pub(super) async fn exec_beside(
        &self,
        handle: &TaskHandle,
        request: ExecRequest,
    ) -> Result<ExecStream, DriverError> {
        let running = self.find(handle)?;
        let Some((program, args)) = request.command.split_first() else {
            return Err(DriverError::Invalid("command is not present".to_string()));
        };
        let Some(user) = running.process.ids() else {
            return Err(not_running(handle));
        };
        let failed = |e| DriverError::Failed(format!("could not run {program:?}: {e}"));
        let terminal = request.tty.then(Terminal::open).transpose();
        let (terminal, theirs) = terminal.map_err(failed)?.unzip();
        let child = self.spawn(&running, user, program, args, theirs);
        let child = child.map_err(failed)?;
        if let Some(pid) = child.id().and_then(|pid| Pid::from_raw(pid.cast_signed()))
            && let Err(error) = reset_priority(Some(pid))
        {
            tracing::debug!(target: "exec", %error, "could not reset the priority");
        }
        let (input, inputs) = mpsc::channel(QUEUE_MAX);
        let (outputs, output) = mpsc::channel(QUEUE_MAX);
        let token = self.tasks.token().clone();
        let run = async move {
            let session = async {
                match terminal {
                    Some(terminal) => in_terminal(child, terminal, inputs, outputs).await,
                    None => session(child, inputs, outputs).await,
                }
            };
            token.run_until_cancelled(session).await;
        };
        if !self.tasks.spawn("exec session", run) {
            return Err(DriverError::Failed("the agent is stopping".to_string()));
        }
        Ok(ExecStream { input, output })
    }

    /// Starts a command with the rights of the task, in a terminal if there is one.
    fn spawn(
        &self,
        task: &RunningTask,
        user: (u32, u32),
        program: &str,
        args: &[String],
        terminal: Option<File>,
    ) -> io::Result<Child> {
        let (dir, capabilities) = (&task.context.dir, task.context.capabilities);
        let mut command =
            if capabilities.is_none() && terminal.is_none() && task.context.cgroup.is_none() {
                let mut command = Command::new(program);
                command.args(args).current_dir(dir).uid(user.0).gid(user.1);
                configure(&mut command, task, None)?;
                command
            } else {
                self.entry(task, user, program, args, terminal)?
            };
        let runtime = Handle::current();
        let mut spawn = || {
            let _runtime = runtime.enter();
            command.spawn()
        };
        let pid = task.process.pid.cast_unsigned();
        match (capabilities, namespace::of_process(pid)) {
            (Some(_), _) => spawn_beside(pid, spawn),
            (None, Some(network)) => namespace::enter(&network, spawn),
            (None, None) => spawn(),
        }
    }

    /// The entry process, which becomes the command.
    fn entry(
        &self,
        task: &RunningTask,
        user: (u32, u32),
        program: &str,
        args: &[String],
        terminal: Option<File>,
    ) -> io::Result<Command> {
        let capabilities = task.context.capabilities;
        let entry = Entry {
            cgroup: task.context.cgroup.clone(),
            pid: capabilities.map(|_| task.process.pid.cast_unsigned()),
            dir: task.context.dir.clone(),
            user,
            capabilities,
            command: program.to_string(),
            args: args.to_vec(),
            terminal: terminal.is_some(),
            reports: false,
        };
        let mut command = Command::new(&self.program);
        command.arg(ENTER).arg(serde_json::to_string(&entry)?);
        configure(&mut command, task, terminal)?;
        Ok(command)
    }
}

fn configure<'a>(
    command: &'a mut Command,
    task: &RunningTask,
    terminal: Option<File>,
) -> io::Result<&'a mut Command> {
    let stream = || match &terminal {
        Some(terminal) => Ok::<_, io::Error>(Stdio::from(terminal.try_clone()?)),
        None => Ok(Stdio::piped()),
    };
    let command = command.env_clear().envs(&task.env);
    if terminal.is_some() && !task.env.contains_key("TERM") {
        command.env("TERM", "xterm");
    }
    Ok(command
        .stdin(stream()?)
        .stdout(stream()?)
        .stderr(stream()?)
        .kill_on_drop(true))
}

/// Copies the input and output of a command in a terminal until it ends.
async fn in_terminal(
    mut child: Child,
    terminal: Terminal,
    mut inputs: mpsc::Receiver<ExecInput>,
    outputs: mpsc::Sender<ExecOutput>,
) {
    let write_input = async {
        while let Some(input) = inputs.recv().await {
            let done = match input {
                ExecInput::Stdin(data) => terminal.write(&data).await,
                ExecInput::CloseStdin => terminal.write(&[END_OF_TRANSMISSION]).await,
                ExecInput::Resize { width, height } => terminal.resize(width, height),
            };
            if let Err(error) = done {
                tracing::debug!(target: "exec", %error, "could not write to a terminal");
            }
        }
        std::future::pending::<()>().await;
    };
    let read_output = async {
        let mut chunk = vec![0; CHUNK_BYTES];
        while let Ok(n @ 1..) = terminal.read(&mut chunk).await {
            let data = Bytes::copy_from_slice(&chunk[..n]);
            if outputs.send(ExecOutput::Stdout(data)).await.is_err() {
                return;
            }
        }
        std::future::pending().await
    };
    let status = tokio::select! {
        biased;
        () = outputs.closed() => return,
        () = read_output => return,
        () = write_input => return,
        status = child.wait() => status,
    };
    let mut chunk = vec![0; CHUNK_BYTES];
    while let n @ 1.. = terminal.read_rest(&mut chunk) {
        let data = Bytes::copy_from_slice(&chunk[..n]);
        if outputs.send(ExecOutput::Stdout(data)).await.is_err() {
            return;
        }
    }
    if outputs.send(exited(status)).await.is_err() {
        tracing::debug!(target: "exec", "exec session closed before the command ended");
    }
}

fn exited(status: io::Result<ExitStatus>) -> ExecOutput {
    match status {
        Ok(status) => {
            let signal = status.signal().unwrap_or(0);
            ExecOutput::Exited(status.code().unwrap_or(128 + signal))
        }
        Err(error) => ExecOutput::Failed(error.to_string()),
    }
}

/// Copies the input and output of a command until it ends.
async fn session(
    mut child: Child,
    inputs: mpsc::Receiver<ExecInput>,
    outputs: mpsc::Sender<ExecOutput>,
) {
    let write_input = write_input(child.stdin.take(), inputs);
    let (stdout, stderr) = (child.stdout.take(), child.stderr.take());
    let read_output = async {
        tokio::join!(
            copy(stdout, &outputs, ExecOutput::Stdout),
            copy(stderr, &outputs, ExecOutput::Stderr)
        );
        child.wait().await
    };
    let last = tokio::select! {
        biased;
        () = outputs.closed() => return,
        status = read_output => exited(status),
        () = write_input => return,
    };
    if outputs.send(last).await.is_err() {
        tracing::debug!(target: "exec", "exec session closed before the command ended");
    }
}

/// Never returns: only the end of its output ends a command.
async fn write_input(
    mut stdin: Option<tokio::process::ChildStdin>,
    mut inputs: mpsc::Receiver<ExecInput>,
) {
    while let Some(input) = inputs.recv().await {
        match input {
            ExecInput::Stdin(data) => {
                if let Some(pipe) = &mut stdin
                    && pipe.write_all(&data).await.is_err()
                {
                    stdin = None;
                }
            }
            ExecInput::CloseStdin => stdin = None,
            ExecInput::Resize { .. } => {}
        }
    }
    std::future::pending().await
}

async fn copy(
    from: Option<impl AsyncRead + Unpin>,
    to: &mpsc::Sender<ExecOutput>,
    output: impl Fn(Bytes) -> ExecOutput,
) {
    let Some(mut from) = from else {
        return;
    };
    let mut chunk = vec![0; CHUNK_BYTES];
    while let Ok(n) = from.read(&mut chunk).await {
        let data = Bytes::copy_from_slice(&chunk[..n]);
        if n == 0 || to.send(output(data)).await.is_err() {
            return;
        }
    }
}
