//! Checks that run a command inside a task.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::watch;

use super::http::OUTPUT_MAX;
use tumen_drivers::{Driver, ExecRequest, TaskHandle};
use tumen_model::service::ScriptCheck;
use tumen_rpc::node::{CheckStatus, ExecInput, ExecOutput};

/// The tasks in which commands can run, by name.
pub type RunningTasks = BTreeMap<String, (Arc<dyn Driver>, TaskHandle)>;

/// Runs the command once. Its exit code is the status: 0 passes, 1 is a warning, all others are
/// critical.
pub(super) async fn run(
    script: &ScriptCheck,
    tasks: &watch::Receiver<Arc<RunningTasks>>,
) -> (CheckStatus, String) {
    match exit_code(script, tasks).await {
        Ok((0, output)) => (CheckStatus::Success, output),
        Ok((1, output)) => (CheckStatus::Warning, output),
        Ok((code, output)) if output.is_empty() => {
            (CheckStatus::Failure, format!("exit code {code}"))
        }
        Ok((_, output)) => (CheckStatus::Failure, output),
        Err(reason) => (CheckStatus::Failure, reason),
    }
}

/// Returns the exit code and the beginning of the output.
async fn exit_code(
    script: &ScriptCheck,
    tasks: &watch::Receiver<Arc<RunningTasks>>,
) -> Result<(i32, String), String> {
    let running = tasks.borrow().clone();
    let found = running.get(&script.task);
    let (driver, handle) = found.ok_or_else(|| format!("task {:?} is not running", script.task))?;
    let command = std::iter::once(&script.command).chain(&script.args);
    let request = ExecRequest {
        command: command.cloned().collect(),
        tty: false,
    };
    let started = driver.exec(handle, request).await;
    let mut stream = started.map_err(|e| e.to_string())?;
    // A command that has ended already needs no input.
    stream
        .input
        .send(ExecInput::CloseStdin)
        .await
        .unwrap_or_default();
    let mut output = Vec::new();
    while let Some(next) = stream.output.recv().await {
        match next {
            ExecOutput::Stdout(data) | ExecOutput::Stderr(data) => {
                let room = OUTPUT_MAX.saturating_sub(output.len());
                output.extend_from_slice(&data[..room.min(data.len())]);
            }
            ExecOutput::Exited(code) => {
                return Ok((code, String::from_utf8_lossy(&output).into_owned()));
            }
            ExecOutput::Failed(reason) => return Err(reason),
        }
    }
    Err("the command was interrupted".to_string())
}
