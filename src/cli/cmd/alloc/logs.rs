//! `alloc logs`

use super::frames;
use super::target::{self, TargetFlags};
use crate::api_config::GeneralFlags;
use crate::context::{Ctx, Out};
use crate::error::{CommandError, CommandResult, OK};
use crate::http_client::{ApiError, Call, Client};
use crate::values;

/// The default number of lines for `-tail`.
const LINES: usize = 10;
/// The assumed length of a line.
const BYTES_PER_LINE: usize = 120;

/// Show the logs of a task
#[derive(Debug, clap::Args)]
pub struct LogsArgs {
    /// Id or prefix of the allocation
    allocation: String,
    /// Name of the task, unless the allocation has only one; -task does the same
    #[arg(value_name = "TASK")]
    task_argument: Option<String>,
    /// Show standard output; the default unless -stderr is given
    #[arg(long)]
    stdout: bool,
    /// Show standard error
    #[arg(long)]
    stderr: bool,
    /// Name of the task
    #[arg(long, value_name = "NAME")]
    task: Option<String>,
    #[command(flatten)]
    target: TargetFlags,
    /// Follow the logs until interrupted
    #[arg(long = "f")]
    follow: bool,
    #[command(flatten)]
    tail: TailFlags,
    /// Accepted for compatibility; has no effect
    #[arg(long = "verbose")]
    _verbose: bool,
    #[command(flatten)]
    general: GeneralFlags,
}

/// Where to start in a file.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct TailFlags {
    /// Start 10 lines before the end
    #[arg(long)]
    tail: bool,
    /// With -tail: number of lines before the end
    #[arg(long = "n", value_name = "LINES", value_parser = values::number::<usize>)]
    lines: Option<usize>,
    /// With -tail: number of bytes before the end
    #[arg(long = "c", value_name = "BYTES", value_parser = values::number::<usize>)]
    bytes: Option<usize>,
}

/// An offset from the end of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tail {
    pub bytes: usize,
    /// The maximum number of lines; `None`: all.
    pub lines: Option<usize>,
}

impl TailFlags {
    pub fn tail(&self) -> Option<Tail> {
        let lines = self.lines.unwrap_or(LINES);
        let tail = match self.bytes {
            Some(bytes) => Tail { bytes, lines: None },
            None => Tail {
                bytes: lines.saturating_mul(BYTES_PER_LINE),
                lines: Some(lines),
            },
        };
        self.tail.then_some(tail)
    }
}

pub fn logs(ctx: &mut Ctx, args: &LogsArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let alloc = target::alloc(ctx, &args.target, &client, &args.allocation)?;
    let task = match args.task.as_ref().or(args.task_argument.as_ref()) {
        Some(task) => task.clone(),
        None => target::task(&alloc, None)
            .map_err(|f| CommandError::new(format!("Failed to validate task: {}", f.message)))?,
    };
    let source = Source {
        client: &client,
        alloc: &alloc.id,
        namespace: &alloc.namespace,
        task: &task,
        follow: args.follow,
        tail: args.tail.tail(),
    };
    match (args.stdout, args.stderr) {
        (false, false) if source.follow => source.both(ctx),
        (false, true) => source.one(&mut ctx.out, "stderr"),
        _ => source.one(&mut ctx.out, "stdout"),
    }
}

/// The last lines of a text.
pub fn last_lines(text: &[u8], lines: usize) -> &[u8] {
    let body = text.strip_suffix(b"\n").unwrap_or(text);
    let breaks = body.iter().enumerate().rev().filter(|(_, b)| **b == b'\n');
    match lines {
        0 => &[],
        n => breaks
            .map(|(at, _)| at)
            .nth(n - 1)
            .map_or(text, |at| &text[at + 1..]),
    }
}

struct Source<'a> {
    client: &'a Client,
    alloc: &'a str,
    namespace: &'a str,
    task: &'a str,
    follow: bool,
    tail: Option<Tail>,
}

impl<'a> Source<'a> {
    fn call(&self, kind: &str, plain: bool) -> Call<'a> {
        let call = self
            .client
            .get(format!("/v1/client/fs/logs/{}", self.alloc))
            .namespace(self.namespace)
            .query("task", self.task)
            .query("type", kind)
            .query("follow", self.follow);
        let call = if plain {
            call.query("plain", true)
        } else {
            call
        };
        match self.tail {
            Some(tail) => call.query("origin", "end").query("offset", tail.bytes),
            None => call.query("origin", "start").query("offset", 0),
        }
    }

    fn one(&self, out: &mut Out, kind: &str) -> CommandResult {
        let failed = |e: ApiError| {
            CommandError::new(format!(
                "Failed to read {kind} file: error reading file: {e}"
            ))
        };
        if self.follow {
            let mut first = self.tail.and_then(|t| t.lines);
            let work = frames::read(self.call(kind, false), |frame| {
                if !frame.data.is_empty() {
                    out.write_raw(truncate_first(&frame.data, &mut first));
                }
                out.failed.is_none()
            });
            frames::ended(self.client.block_on(work)).map_err(failed)?;
            return Ok(OK);
        }
        let call = self.call(kind, true);
        match self.tail.and_then(|t| t.lines) {
            Some(lines) => {
                let response = call.send().map_err(failed)?;
                out.write_raw(last_lines(&response.body, lines));
            }
            None => call.copy_to(out).map_err(failed)?,
        }
        Ok(OK)
    }

    fn both(&self, ctx: &mut Ctx) -> CommandResult {
        let (mut first_out, mut first_err) = (
            self.tail.and_then(|t| t.lines),
            self.tail.and_then(|t| t.lines),
        );
        let (out, err) = (&mut ctx.out, &mut ctx.err);
        let stdout = frames::read(self.call("stdout", false), |frame| {
            out.write_raw(truncate_first(&frame.data, &mut first_out));
            out.failed.is_none()
        });
        let stderr = frames::read(self.call("stderr", false), |frame| {
            err.write_raw(truncate_first(&frame.data, &mut first_err));
            err.failed.is_none()
        });
        let done = self
            .client
            .block_on(async { tokio::try_join!(stdout, stderr) });
        match frames::ended(done) {
            Ok(()) => Ok(OK),
            Err(error) => Err(CommandError::new(format!(
                "Failed to read logs: error reading file: {error}"
            ))),
        }
    }
}

/// Truncates the first frame of a tail to its last lines; later frames are unchanged.
fn truncate_first<'d>(data: &'d [u8], first: &mut Option<usize>) -> &'d [u8] {
    if data.is_empty() {
        return data;
    }
    match first.take() {
        Some(lines) => last_lines(data, lines),
        None => data,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_lines_returns_complete_lines() {
        assert_eq!(last_lines(b"a\nb\nc\n", 2), b"b\nc\n");
        assert_eq!(last_lines(b"a\nb\nc", 1), b"c");
        assert_eq!(last_lines(b"a\nb\n", 10), b"a\nb\n");
        assert_eq!(last_lines(b"a\n", 0), b"");
        assert_eq!(last_lines(b"\na\n", 1), b"a\n");
    }

    #[test]
    fn only_the_first_frame_of_a_tail_is_truncated() {
        let mut first = Some(1);
        assert_eq!(truncate_first(b"", &mut first), b"");
        assert_eq!(truncate_first(b"a\nb\n", &mut first), b"b\n");
        assert_eq!(truncate_first(b"c\nd\n", &mut first), b"c\nd\n");
    }
}
