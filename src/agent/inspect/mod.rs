//! Responds to [inspections](Inspection) of this agent.

mod host;
mod logs;
mod profile;

use std::path::PathBuf;

use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, stream};

use super::doctor::Doctor;
use tumen_env::Env;
use tumen_model::text::secrets::is_secret_flag;
use tumen_rpc::node::StreamFrame;
use tumen_rpc::{AgentApi, Inspection, LogFrames, NodeError};

/// The maximum size of a frame.
const FRAME_BYTES: usize = 64 << 10;

/// What stands for a value that may be secret.
const REDACTED: &str = "<redacted>";

/// What inspections need to know of the agent.
pub(super) struct Inspector {
    pub env: Env,
    /// The id of its node; its name if it is a server.
    pub id: String,
    pub data_dir: PathBuf,
    pub log_file: Option<PathBuf>,
    pub doctor: Doctor,
}

impl Inspector {
    pub(super) async fn inspect(
        &self,
        what: Inspection,
        agent: &dyn AgentApi,
    ) -> Result<LogFrames, NodeError> {
        let content = match what {
            Inspection::Host => host::describe(self).await?,
            Inspection::Doctor => {
                let report = Box::pin(self.doctor.examine(agent)).await;
                serde_json::to_vec(&report).map_err(|error| failed("write the findings", error))?
            }
            Inspection::CommandLine => {
                let words = std::env::args_os().map(|w| w.to_string_lossy().into_owned());
                without_secrets(words).join("\0").into_bytes()
            }
            Inspection::Cpu(duration) => {
                // Part of the stream, so that it ends when the caller goes away.
                let profile = profile::cpu(self.env.clone(), duration)?;
                return Ok(profile.map(frames).flatten_stream().boxed());
            }
            Inspection::TaskCounts => profile::task_counts(&self.env)?,
            Inspection::Tasks => profile::threads_and_tasks().await?.into_bytes(),
            Inspection::LogFile => return logs::file(self.log_file.as_deref()).await,
            Inspection::Journal {
                unit,
                since,
                follow,
            } => return logs::journal("journalctl", &unit, since, follow),
        };
        Ok(frames(Ok(content)))
    }
}

fn frames(content: Result<Vec<u8>, NodeError>) -> LogFrames {
    let frames = match content {
        Ok(content) => {
            let parts = content.chunks(FRAME_BYTES).map(Bytes::copy_from_slice);
            parts.map(frame).map(Ok).collect()
        }
        Err(error) => vec![Err(error)],
    };
    stream::iter(frames).boxed()
}

fn frame(data: Bytes) -> StreamFrame {
    StreamFrame {
        data,
        ..StreamFrame::default()
    }
}

fn failed(attempt: &str, error: impl std::fmt::Display) -> NodeError {
    NodeError::Failed(format!("could not {attempt}: {error}"))
}

/// A command line without the values of secret flags.
fn without_secrets(words: impl Iterator<Item = String>) -> Vec<String> {
    let mut is_value = false;
    let shown = words.map(|word| match word.split_once('=') {
        _ if std::mem::take(&mut is_value) => REDACTED.to_owned(),
        Some((flag, _)) if is_secret_flag(flag) => format!("{flag}={REDACTED}"),
        Some(_) => word,
        None => {
            is_value = is_secret_flag(&word);
            word
        }
    });
    shown.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_has_no_secrets() {
        let line = "tumen agent -encrypt a2V5= --join-token=abc -node token -dc=dc1";
        assert_eq!(
            without_secrets(line.split(' ').map(str::to_owned)).join(" "),
            "tumen agent -encrypt <redacted> --join-token=<redacted> -node token -dc=dc1"
        );
    }
}
