//! Shows the logs of several tasks as one, and follows them.
//!
//! The existing lines are sorted by what is [known about their time](super::lines); new ones are
//! appended as they arrive. Clients check no rights: whoever makes a [`Selection`] has done that.

use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures_util::future::{join_all, poll_fn};
use maud::{Markup, PreEscaped, html};

use super::CLIENT_TIMEOUT;
use super::lines::{self, Found, LINES_MAX, When};
use super::search::Search;
use super::text::Text;
use crate::Ui;
use crate::format::{series, utc};
use tumen_env::timeout;
use tumen_model::{AllocId, Allocation, Node, Timestamp};
use tumen_rpc::node::{FrameStream, StreamFrame, StreamOpen, StreamOrigin};
use tumen_rpc::{NodeError, NodeRequest, NodeResponse};

/// How many bytes are read from the end of each log without a search.
const TAIL_BYTES: u64 = 64 << 10;

/// How many bytes a search reads from all logs together.
const SEARCH_BYTES: u64 = 8 << 20;

/// How long a client may take to send them.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);

/// Lines are cut after so many bytes.
const LINE_BYTES_MAX: usize = 4096;

/// The stdout or stderr of a task.
#[derive(Clone)]
pub(crate) struct TaskLog {
    pub alloc: Arc<Allocation>,
    pub node: Arc<Node>,
    pub task: String,
    pub stderr: bool,
}

/// The logs of a page, and the lines that it wants from them.
#[derive(Clone)]
pub(crate) struct Selection {
    pub logs: Vec<TaskLog>,
    pub search: Search,
}

impl Selection {
    /// How many bytes are read from the end of each log.
    pub(crate) fn depth(&self) -> u64 {
        if self.search.selects_all() {
            return TAIL_BYTES;
        }
        (SEARCH_BYTES / self.logs.len().max(1) as u64).max(TAIL_BYTES)
    }

    /// Renders the part of the page with these lines.
    pub(crate) fn show(&self, lines: Markup) -> Markup {
        html! {
            div.log.lines.searched[!self.search.selects_all()] data-log tabindex="0" role="log"
                aria-live="off" aria-label="Lines of all instances" { (lines) }
        }
    }
}

/// The logs that a page follows.
pub(crate) struct Merged {
    /// As it was at first: a range such as the last five minutes does not move.
    search: Search,
    /// The logs that were opened. None is opened twice, which would repeat its lines.
    known: Vec<(AllocId, String, bool)>,
    followed: Vec<Reader>,
}

impl Merged {
    pub(crate) fn new(selection: &Selection) -> Self {
        Self {
            search: selection.search.clone(),
            known: Vec::new(),
            followed: Vec::new(),
        }
    }

    /// The lines that exist.
    pub(super) async fn read(selection: &Selection, ui: &Ui) -> Markup {
        Self::new(selection).open(selection, ui, false).await
    }

    /// Follows the selected logs from now on. Returns the existing lines of those that are new.
    pub(crate) async fn follow(&mut self, selection: &Selection, ui: &Ui) -> Markup {
        self.open(selection, ui, true).await
    }

    async fn open(&mut self, selection: &Selection, ui: &Ui, follow: bool) -> Markup {
        let keys: Vec<_> = selection.logs.iter().map(TaskLog::key).collect();
        self.followed
            .retain(|reader| keys.contains(&reader.log.key()));
        let known = std::mem::replace(&mut self.known, keys);
        let new = selection
            .logs
            .iter()
            .filter(|log| !known.contains(&log.key()));
        let new: Vec<_> = new.collect();
        let limit = if self.search.selects_all() {
            CLIENT_TIMEOUT
        } else {
            SEARCH_TIMEOUT
        };
        let opened = new.iter().map(|log| async move {
            let follow = follow && !log.alloc.is_client_terminal();
            let reading = Reader::open(log, ui, selection.depth(), follow);
            let read = timeout(&*ui.env.clock, limit, reading).await;
            let late = || NodeError::Failed("its client did not send it in time".to_string());
            (read.unwrap_or_else(|_| Err(late())), follow)
        });
        let opened = join_all(opened).await;
        let (mut found, mut notes) = (Vec::new(), Vec::new());
        for (log, (read, follow)) in new.into_iter().zip(opened) {
            match read {
                Ok((reader, text, changed)) => {
                    let life = (log.alloc.create_time, changed);
                    found.push((log, lines::find(&text, life, &self.search)));
                    self.followed.extend(follow.then_some(reader));
                }
                Err(error) => {
                    notes.push(format!("The log of {} is unavailable: {error}", log.name()))
                }
            }
            // A search takes a while for each log.
            tokio::task::yield_now().await;
        }
        notes.dedup();
        html! {
            (interleaved(&found, &self.search, now(ui)))
            @for text in notes { div.note { (text) } }
        }
    }

    /// The next lines. Cancel safe.
    pub(crate) async fn next(&mut self, ui: &Ui) -> Markup {
        loop {
            let mut shown = String::new();
            poll_fn(|cx| {
                let mut polled = Poll::Pending;
                // One frame of each log, so that a busy one does not hide the others.
                self.followed.retain_mut(|reader| {
                    let Poll::Ready(frame) = reader.frames.poll_recv(cx) else {
                        return true;
                    };
                    polled = Poll::Ready(());
                    let (lines, goes_on) = match frame {
                        Some(Ok(frame)) => (reader.lines(&frame, &self.search, now(ui)), true),
                        Some(Err(error)) => (reader.log.ended(&error.to_string()), false),
                        None => (reader.log.ended("its client has closed it"), false),
                    };
                    shown.push_str(&lines.0);
                    goes_on
                });
                polled
            })
            .await;
            if !shown.is_empty() {
                return PreEscaped(shown);
            }
        }
    }
}

fn now(ui: &Ui) -> Timestamp {
    Timestamp(ui.env.clock.wall())
}

/// The last lines of all logs, in the order of their times.
fn interleaved(found: &[(&TaskLog, Found)], search: &Search, now: Timestamp) -> Markup {
    let all = found
        .iter()
        .flat_map(|(log, found)| found.lines.iter().map(move |line| (log, line)));
    let mut all: Vec<_> = all.collect();
    all.sort_by_key(|(_, line)| line.order);
    let shown = &all[all.len().saturating_sub(LINES_MAX)..];
    let count: usize = found.iter().map(|(_, found)| found.count).sum();
    html! {
        @if count > shown.len() {
            div.note { "Earlier lines are left out. Search by text or time to see them." }
        }
        @for (log, line) in shown { (log.line(line.when, &line.text, search, now)) }
    }
}

impl TaskLog {
    fn key(&self) -> (AllocId, String, bool) {
        (self.alloc.id, self.task.clone(), self.stderr)
    }

    fn kind(&self) -> &'static str {
        if self.stderr { "stderr" } else { "stdout" }
    }

    /// The instance, and the task if there are several.
    fn name(&self) -> String {
        let alloc = &self.alloc;
        let instance = format!(
            "{} {}[{}]",
            alloc.id.short(),
            alloc.group,
            alloc.index().unwrap_or(0)
        );
        match alloc.task_states.len() {
            0 | 1 => instance,
            _ => format!("{instance}/{}", self.task),
        }
    }

    fn line(&self, when: When, text: &str, search: &Search, now: Timestamp) -> Markup {
        let time = |time| {
            let is_today = utc(time, "%F") == utc(now, "%F");
            utc(time, if is_today { "%T" } else { "%F %T" })
        };
        let when = match when {
            When::Stated(at) => time(at),
            When::Arrived(at) => format!("≈{}", time(at)),
            When::Between(_, latest) => format!("≤{}", time(latest)),
        };
        let shown = &text[..text.floor_char_boundary(LINE_BYTES_MAX)];
        let color = series(self.alloc.index().unwrap_or(0).into());
        html! {
            div {
                span.when { (when) } " "
                // A stop of the Tab key in each line would trap users of the keyboard.
                a class=(color) href={ "/ui/allocations/" (self.alloc.id) } tabindex="-1" { (self.name()) } " "
                span.text {
                    @if self.stderr { span.stream { "stderr" } " " }
                    (search.marked(shown)) @if shown.len() < text.len() { "…" }
                }
            }
        }
    }

    fn ended(&self, reason: &str) -> Markup {
        html! { div.note { "The " (self.kind()) " of " (self.name()) " is no longer followed: " (reason) } }
    }

    /// The number of the file with this name, if that is a file of this log.
    fn file_number(&self, path: &str) -> Option<u64> {
        let (name, number) = path.rsplit('/').next()?.rsplit_once('.')?;
        number
            .parse()
            .ok()
            .filter(|_| name == format!("{}.{}", self.task, self.kind()))
    }
}

/// An open log.
struct Reader {
    log: TaskLog,
    frames: FrameStream,
    text: Text,
    /// The start of a line whose end has not arrived.
    incomplete: String,
}

impl Reader {
    /// Returns the reader, the last `depth` bytes of the log, and the time of its last change.
    async fn open(
        log: &TaskLog,
        ui: &Ui,
        depth: u64,
        follow: bool,
    ) -> Result<(Self, String, Timestamp), NodeError> {
        let (alloc, client) = (log.alloc.id, ui.nodes.node(log.node.id, log.node.rpc_addr));
        let path = "alloc/logs".to_string();
        let NodeResponse::Files(files) = client.request(NodeRequest::List { alloc, path }).await?
        else {
            return Err(NodeError::Failed(
                "unexpected response from the client".to_string(),
            ));
        };
        let written = files.iter().filter(|file| file.size > 0);
        let last = written
            .filter_map(|f| Some(((log.file_number(&f.name)?, f.size), f.modified)))
            .max();
        let open = StreamOpen::Logs {
            alloc,
            task: log.task.clone(),
            stderr: log.stderr,
            follow,
            from: StreamOrigin::End(depth),
        };
        let mut reader = Self {
            log: log.clone(),
            frames: client.stream(open).await?,
            text: Text::default(),
            incomplete: String::new(),
        };
        let mut text = String::new();
        let Some((end, changed)) = last else {
            return Ok((reader, text, now(ui)));
        };
        while let Some(frame) = reader.frames.recv().await {
            let frame = frame?;
            text.push_str(&reader.text.frame(&frame));
            let position = (log.file_number(&frame.file).unwrap_or(0), frame.offset);
            if position == end {
                return Ok((reader, text, changed));
            } else if position > end {
                break; // the log has grown since its files were listed
            }
        }
        Ok((reader, text, now(ui)))
    }

    /// The lines that a frame completes.
    fn lines(&mut self, frame: &StreamFrame, search: &Search, now: Timestamp) -> Markup {
        self.incomplete.push_str(&self.text.frame(frame));
        let complete = take_lines(&mut self.incomplete);
        html! {
            @for line in complete.lines() {
                @let when = When::of_new(line, self.log.alloc.create_time, now);
                @if search.matches(line, when) { (self.log.line(when, line, search, now)) }
            }
        }
    }
}

/// Removes the complete lines from `text`, and the rest if that is too long for a line.
fn take_lines(text: &mut String) -> String {
    let complete = text.rfind('\n').map_or(0, |end| end + 1);
    let end = if text.len() - complete > LINE_BYTES_MAX {
        text.len()
    } else {
        complete
    };
    text.drain(..end).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_incomplete_line_waits_unless_it_is_too_long() {
        let mut text = "one\ntw".to_string();
        assert_eq!(take_lines(&mut text), "one\n");
        assert_eq!((&*take_lines(&mut text), &*text), ("", "tw"));
        text.push_str(&"o".repeat(LINE_BYTES_MAX));
        assert_eq!(take_lines(&mut text).len(), LINE_BYTES_MAX + 2);
        assert!(text.is_empty());
    }
}
