//! Reads the stored log of an agent: its log file, or the journal of systemd.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use futures_util::{FutureExt, StreamExt, stream};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::{Child, Command};
use tokio_util::io::ReaderStream;

use super::{FRAME_BYTES, failed, frame};
use tumen_rpc::{LogFrames, NodeError};

/// The longest name of a unit that systemd accepts.
const UNIT_LEN_MAX: usize = 255;

/// The current log file, up to its present end.
pub(super) async fn file(path: Option<&Path>) -> Result<LogFrames, NodeError> {
    let missing = || NodeError::BadRequest("No nomad log file defined: set log_file".to_owned());
    let path = path.ok_or_else(missing)?;
    let unreadable = |error| failed(&format!("read `{}`", path.display()), error);
    let file = tokio::fs::File::open(path).await.map_err(unreadable)?;
    let length = file.metadata().await.map_err(unreadable)?.len();
    Ok(frames(file.take(length)))
}

/// The output of `program`, which is `journalctl`. It ends when the frames are dropped.
pub(super) fn journal(
    program: &str,
    unit: &str,
    since: Duration,
    follow: bool,
) -> Result<LogFrames, NodeError> {
    check_unit(unit)?;
    let mut child = Command::new(program)
        .args(["--no-pager", "--no-tail", &format!("--unit={unit}")])
        .arg(format!("--since=-{}s", since.as_secs()))
        .args(follow.then_some("--follow"))
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .map_err(|error| failed(&format!("run {program}"), error))?;
    let output = child.stdout.take().expect("it is piped");
    let end = failure(child).map(stream::iter).flatten_stream();
    Ok(frames(output).chain(end.map(Err)).boxed())
}

/// Waits for the end of the program; returns its error.
async fn failure(child: Child) -> Option<NodeError> {
    let error = match child.wait_with_output().await {
        Ok(ended) if ended.status.success() => return None,
        Ok(ended) => String::from_utf8_lossy(&ended.stderr).trim().to_owned(),
        Err(error) => error.to_string(),
    };
    Some(failed("read the journal", error))
}

/// The right to read the agent's log gives none to those of other services.
fn check_unit(unit: &str) -> Result<(), NodeError> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.:@".contains(c);
    let problem = if unit.len() > UNIT_LEN_MAX || !unit.chars().all(is_allowed) {
        "is not the name of a unit"
    } else if !unit.contains("tumen") && !unit.contains("nomad") {
        "must contain `tumen` or `nomad`"
    } else {
        return Ok(());
    };
    let text = format!("the service name {unit:?} {problem}");
    Err(NodeError::BadRequest(text))
}

fn frames(reader: impl AsyncRead + Send + 'static) -> LogFrames {
    let parts = ReaderStream::with_capacity(reader, FRAME_BYTES);
    let frames = parts.map(|part| part.map(frame).map_err(|e| failed("read the log", e)));
    frames.boxed()
}

#[cfg(test)]
mod tests {
    use futures_util::TryStreamExt;

    use super::*;

    async fn output(program: &str, unit: &str) -> Result<String, NodeError> {
        let frames = journal(program, unit, Duration::from_secs(3600), true)?;
        let bytes = frames.map_ok(|frame| frame.data.to_vec()).try_concat();
        Ok(String::from_utf8(bytes.await?).unwrap())
    }

    #[tokio::test]
    async fn the_journal_is_read_for_units_of_the_agent_only() {
        assert_eq!(
            output("echo", "tumen.service").await.unwrap(),
            "--no-pager --no-tail --unit=tumen.service --since=-3600s --follow\n"
        );
        for unit in ["sshd", "tumen*", "tumen sshd", "/usr/bin/tumen"] {
            let error = output("echo", unit).await.unwrap_err();
            assert!(matches!(error, NodeError::BadRequest(_)), "{unit}");
        }
    }

    #[tokio::test]
    async fn a_failure_of_the_program_is_an_error() {
        let error = output("false", "tumen").await.unwrap_err().to_string();
        assert!(error.starts_with("could not read the journal"), "{error}");
    }
}
