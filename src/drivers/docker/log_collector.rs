//! Copies the output of a container from the engine into the task's log files.
//!
//! The engine keeps a small log of its own with a timestamp for each entry. The collector follows
//! it. After an interruption it reads again from the last timestamp that it has committed and skips
//! the entries that it has already written, so that no entry is lost or duplicated. Entries that
//! the engine has rotated away meanwhile are lost.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use futures_util::FutureExt;
use http_body_util::BodyExt;
use hyper::Method;
use hyper::body::Incoming;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::engine::{Engine, EngineError};
use crate::logs::{LogWriter, Output, Position};
use crate::{ExitResult, LogTarget};
use tumen_env::{Clock, blocking};

/// The engine splits longer lines into parts of this size.
const PART_BYTES: usize = 16 << 10;
/// No valid entry is longer: it contains one part and its timestamp.
const ENTRY_BYTES_MAX: usize = 1 << 20;
/// The approximate size of one write to the log files.
const BATCH_BYTES: usize = 64 << 10;
/// The delay before a stream that failed is opened again.
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// The delay before a log file that could not be written is opened again: the disk may be full.
const WRITE_RETRY_DELAY: Duration = Duration::from_secs(10);
/// How long to wait for the end of the container after the end of its output.
const EXIT_MAX: Duration = Duration::from_secs(2);

/// Collects the output of one container.
pub(super) struct LogCollector {
    pub(super) engine: Engine,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) container: String,
    pub(super) tty: bool,
    pub(super) target: LogTarget,
    pub(super) exit: watch::Receiver<Option<ExitResult>>,
    pub(super) token: CancellationToken,
}

/// Why a stream ended.
enum StreamEnd {
    /// All output up to now was read.
    Complete,
    /// The container was removed, or its logging driver keeps no output.
    NoLogs,
    Cancelled,
}

impl LogCollector {
    /// Runs until all output of an ended container is written, or the token is cancelled.
    pub(super) async fn run(mut self) {
        let mut logs = None;
        let mut start = StreamStart::LastEntry;
        loop {
            let ended = self.exit.borrow().is_some();
            let stream = self.read_stream(&mut logs, !ended, start).await;
            start = StreamStart::LastEntry;
            match stream {
                // A stream that was opened after the end contains everything.
                Ok(StreamEnd::Complete) if ended => return,
                Ok(StreamEnd::Complete) => self.wait_for_exit().await,
                Ok(StreamEnd::NoLogs | StreamEnd::Cancelled) => return,
                Err(CollectError::Write(error)) => {
                    tracing::error!(
                        target: "docker", container = self.container, task = self.target.prefix,
                        %error, ended, "could not write the task's log"
                    );
                    if ended {
                        return;
                    }
                    // When opened again, it continues at the last commit.
                    logs = None;
                    self.pause(WRITE_RETRY_DELAY).await;
                }
                Err(CollectError::Unreadable(reason)) => {
                    tracing::warn!(
                        target: "docker", container = self.container, task = self.target.prefix,
                        reason, "the engine cannot read its log: some output is lost"
                    );
                    if ended {
                        return;
                    }
                    start = StreamStart::Now;
                    self.pause(RETRY_DELAY).await;
                }
                Err(CollectError::Engine(error)) => {
                    tracing::debug!(
                        target: "docker", container = self.container, %error,
                        "could not read the container's output"
                    );
                    self.pause(RETRY_DELAY).await;
                }
            }
            if self.token.is_cancelled() {
                return;
            }
        }
    }

    async fn open(&self) -> Result<Logs, CollectError> {
        let (target, container) = (self.target.clone(), self.container.clone());
        let opened = blocking("open logs", move || Logs::open(&target, &container)).await;
        let opened = opened.unwrap_or_else(|panic| Err(std::io::Error::other(panic)));
        opened.map_err(CollectError::Write)
    }

    /// Waits for the container to end. Its output has ended, but the engine may only have lost the
    /// stream.
    async fn wait_for_exit(&mut self) {
        let mut exit = self.exit.clone();
        tokio::select! {
            biased;
            () = self.token.cancelled() => {}
            _ = exit.wait_for(Option::is_some) => {}
            () = self.clock.sleep(EXIT_MAX) => {}
        }
    }

    async fn pause(&self, wait: Duration) {
        tokio::select! {
            biased;
            () = self.token.cancelled() => {}
            () = self.clock.sleep(wait) => {}
        }
    }

    /// Reads one stream to its end.
    async fn read_stream(
        &self,
        logs: &mut Option<Logs>,
        follow: bool,
        start: StreamStart,
    ) -> Result<StreamEnd, CollectError> {
        if logs.is_none() {
            *logs = Some(self.open().await?);
        }
        let from = logs.as_mut().map_or(0, Logs::resume);
        let start = match start {
            StreamStart::LastEntry => format!(
                "since={}.{:09}",
                from.div_euclid(1_000_000_000),
                from.rem_euclid(1_000_000_000)
            ),
            StreamStart::Now => "tail=0".to_string(),
        };
        let path = format!(
            "/containers/{}/logs?stdout=1&stderr=1&timestamps=1&follow={}&{start}",
            self.container,
            u8::from(follow),
        );
        let mut body = match self.engine.send_and_wait(Method::GET, &path, &[]).await {
            Ok(response) => response.into_body(),
            Err(error) if error.is_status(404) => return Ok(StreamEnd::NoLogs),
            Err(EngineError::Refused { message, .. }) if message.contains("logging driver") => {
                tracing::warn!(
                    target: "docker", container = self.container, message,
                    "the task's logging driver keeps no output to read"
                );
                return Ok(StreamEnd::NoLogs);
            }
            Err(error) => return Err(CollectError::Engine(error)),
        };
        let mut decoder = Decoder::new(self.tty);
        loop {
            let frame = tokio::select! {
                biased;
                () = self.token.cancelled() => return Ok(StreamEnd::Cancelled),
                frame = next(&mut body) => frame?,
            };
            let Some(data) = frame else {
                self.store(logs, decoder.finish()).await?;
                return Ok(StreamEnd::Complete);
            };
            let mut entries = decoder.decode(data)?;
            let mut size = entries.iter().map(|e| e.text.len()).sum::<usize>();
            while size < BATCH_BYTES
                && let Some(Ok(Some(data))) = next(&mut body).now_or_never()
            {
                let more = decoder.decode(data)?;
                size += more.iter().map(|e| e.text.len()).sum::<usize>();
                entries.extend(more);
            }
            self.store(logs, entries).await?;
            if let Some(reason) = decoder.error.take() {
                return Err(CollectError::Unreadable(reason));
            }
        }
    }

    async fn store(
        &self,
        logs: &mut Option<Logs>,
        entries: Vec<Entry>,
    ) -> Result<(), CollectError> {
        if entries.is_empty() {
            return Ok(());
        }
        let Some(mut writers) = logs.take() else {
            return Err(CollectError::Write(std::io::Error::other(
                "the log is not open",
            )));
        };
        let container = self.container.clone();
        let written = blocking("write logs", move || {
            let result = writers.store(&container, entries);
            (writers, result)
        })
        .await;
        let (writers, result) =
            written.map_err(|e| CollectError::Write(std::io::Error::other(e)))?;
        *logs = Some(writers);
        result.map_err(CollectError::Write)
    }
}

/// Where a stream starts.
#[derive(Clone, Copy)]
enum StreamStart {
    /// At the last entry in the log files.
    LastEntry,
    /// With what is written from now on.
    Now,
}

enum CollectError {
    Engine(EngineError),
    /// The engine cannot read its own log any further.
    Unreadable(String),
    Write(std::io::Error),
}

async fn next(body: &mut Incoming) -> Result<Option<Bytes>, CollectError> {
    while let Some(frame) = body.frame().await {
        let broken = |e: hyper::Error| CollectError::Engine(EngineError::NoResponse(e.to_string()));
        if let Ok(data) = frame.map_err(broken)?.into_data() {
            return Ok(Some(data));
        }
    }
    Ok(None)
}

/// A line of output, or a part of one.
#[derive(Debug, PartialEq, Eq)]
struct Entry {
    output: Output,
    /// Unix nanoseconds; `None`: the engine gave none.
    time: Option<i64>,
    text: Bytes,
}

/// Decodes the engine's log stream.
struct Decoder {
    tty: bool,
    buffer: BytesMut,
    /// The error with which the engine ended the stream.
    error: Option<String>,
}

impl Decoder {
    fn new(tty: bool) -> Self {
        Self {
            tty,
            buffer: BytesMut::new(),
            error: None,
        }
    }

    fn decode(&mut self, data: Bytes) -> Result<Vec<Entry>, CollectError> {
        self.buffer.extend_from_slice(&data);
        let mut entries = Vec::new();
        while let Some(entry) = if self.tty { self.line() } else { self.frame()? } {
            entries.push(entry);
        }
        Ok(entries)
    }

    /// Decodes an entry after a header: stream, three zeros, length.
    fn frame(&mut self) -> Result<Option<Entry>, CollectError> {
        let Some((head, rest)) = self.buffer.split_first_chunk::<8>() else {
            return Ok(None);
        };
        let len = u32::from_be_bytes([head[4], head[5], head[6], head[7]]) as usize;
        let output = match head[0] {
            0 | 1 => Output::Stdout,
            2 | 3 => Output::Stderr,
            _ => return Err(invalid_stream()),
        };
        let is_error = head[0] == 3;
        if len > ENTRY_BYTES_MAX {
            return Err(invalid_stream());
        }
        if rest.len() < len {
            return Ok(None);
        }
        self.buffer.advance(8);
        let data = self.buffer.split_to(len).freeze();
        if is_error {
            self.error = Some(String::from_utf8_lossy(&data).trim().to_string());
            return Ok(None);
        }
        Ok(Some(entry(output, data)))
    }

    /// Decodes an entry of a terminal. It has no header, and ends with a line or at the size of a
    /// part.
    fn line(&mut self) -> Option<Entry> {
        let start = timestamp(&self.buffer).map_or(0, |(_, len)| len);
        let text = self.buffer.get(start..)?;
        let end = text.iter().take(PART_BYTES).position(|b| *b == b'\n');
        let len = match end {
            Some(end) => end + 1,
            None if text.len() >= PART_BYTES => PART_BYTES,
            None => return None,
        };
        let data = self.buffer.split_to(start + len).freeze();
        Some(entry(Output::Stdout, data))
    }

    /// The rest when the stream ends: the incomplete last line of a terminal.
    fn finish(&mut self) -> Vec<Entry> {
        if !self.tty || self.buffer.is_empty() {
            return Vec::new();
        }
        let data = self.buffer.split().freeze();
        vec![entry(Output::Stdout, data)]
    }
}

fn invalid_stream() -> CollectError {
    CollectError::Engine(EngineError::NoResponse(
        "the engine's log stream is invalid".to_string(),
    ))
}

fn entry(output: Output, mut data: Bytes) -> Entry {
    let found = timestamp(&data);
    if let Some((_, len)) = found {
        data.advance(len);
    }
    Entry {
        output,
        time: found.map(|(time, _)| time),
        text: data,
    }
}

/// The timestamp at the start of an entry, and its length including the space after it.
fn timestamp(data: &[u8]) -> Option<(i64, usize)> {
    let end = data.iter().take(40).position(|b| *b == b' ')?;
    let text = std::str::from_utf8(&data[..end]).ok()?;
    let time: jiff::Timestamp = text.parse().ok()?;
    Some((i64::try_from(time.as_nanosecond()).ok()?, end + 1))
}

/// The logs of both output streams.
struct Logs {
    stdout: Log,
    stderr: Log,
}

struct Log {
    writer: LogWriter,
    position: Option<Position>,
    /// Where the current stream continues, and how many entries with that timestamp it has
    /// contained.
    resume: Option<Position>,
    seen: u32,
}

impl Logs {
    fn open(target: &LogTarget, container: &str) -> std::io::Result<Self> {
        let log = |output| {
            let (writer, position) = LogWriter::open(target, output, container)?;
            Ok::<_, std::io::Error>(Log {
                writer,
                position,
                resume: None,
                seen: 0,
            })
        };
        Ok(Self {
            stdout: log(Output::Stdout)?,
            stderr: log(Output::Stderr)?,
        })
    }

    /// Prepares for a new stream; returns the time from which it must contain entries.
    fn resume(&mut self) -> i64 {
        for log in [&mut self.stdout, &mut self.stderr] {
            log.resume = log.position;
            log.seen = 0;
        }
        let time = |log: &Log| log.position.map_or(0, |p| p.time);
        time(&self.stdout).min(time(&self.stderr))
    }

    fn store(&mut self, container: &str, entries: Vec<Entry>) -> std::io::Result<()> {
        for (log, output) in [
            (&mut self.stdout, Output::Stdout),
            (&mut self.stderr, Output::Stderr),
        ] {
            let mut batch = Vec::new();
            for entry in entries.iter().filter(|e| e.output == output) {
                if log.accept(entry.time) {
                    batch.extend_from_slice(&entry.text);
                }
            }
            log.writer.write(&batch)?;
            if let Some(position) = log.position {
                log.writer.commit(container, position)?;
            }
        }
        Ok(())
    }
}

impl Log {
    /// Returns whether an entry is new, and counts it if so.
    fn accept(&mut self, time: Option<i64>) -> bool {
        let Some(time) = time else {
            return true;
        };
        if let Some(resume) = self.resume {
            if time < resume.time {
                return false;
            }
            if time == resume.time {
                self.seen += 1;
                if self.seen <= resume.count {
                    return false;
                }
            }
            // All further entries are new, even if the clock was set back.
            self.resume = None;
        }
        match &mut self.position {
            Some(position) if position.time == time => position.count += 1,
            position => *position = Some(Position { time, count: 1 }),
        }
        true
    }
}

#[cfg(test)]
mod tests;
