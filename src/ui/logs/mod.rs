//! Shows the log of a task on the page of its allocation, and follows it. [`merged`] does the same
//! with all logs of a job.

pub(super) mod lines;
pub(super) mod merged;
pub(super) mod search;
mod text;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use maud::{Markup, html};

use tumen_dto::page::PageRequest;
use tumen_env::timeout;
use tumen_model::{Allocation, Capability, Node, Purpose};
use tumen_rpc::node::{FrameStream, StreamOpen, StreamOrigin};
use tumen_rpc::{ApiError, NodeError, Query, Read};

use super::format::encoded;
use super::source::Source;
use super::{Ui, View};
use merged::Merged;
use text::Text;

/// The name of the page part with the log.
pub(super) const PART: &str = "logs";

/// How many bytes of the existing log are shown.
const TAIL_BYTES: u64 = 16 << 10;

/// How long a client may take to send them.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(2);

/// The selected log: stdout or stderr of a task.
#[derive(Clone)]
pub(super) struct Log {
    alloc: Arc<Allocation>,
    /// `None` if the node is no longer registered.
    node: Option<Arc<Node>>,
    tasks: BTreeSet<String>,
    task: String,
    stderr: bool,
}

impl Log {
    /// The log that the request selects; `None` if the allocation has no tasks.
    pub(super) fn of(
        alloc: &Arc<Allocation>,
        node: Option<Arc<Node>>,
        request: &PageRequest,
        task: Option<&str>,
    ) -> Option<Self> {
        let group = alloc.task_group();
        let declared = group.iter().flat_map(|g| g.tasks.iter().map(|t| &t.name));
        let tasks: BTreeSet<String> = declared.chain(alloc.task_states.keys()).cloned().collect();
        let wanted = match request.text("task") {
            "" => task.unwrap_or_default(),
            task => task,
        };
        // The default is a failed task, or else the first main task.
        let failed = alloc.task_states.iter().find(|(_, state)| state.failed);
        let main = group.and_then(|g| g.tasks.iter().find(|t| t.lifecycle.is_none()));
        let task = tasks
            .get(wanted)
            .or_else(|| failed.map(|(name, _)| name))
            .or_else(|| main.map(|t| &t.name))
            .or_else(|| tasks.first())?
            .clone();
        Some(Self {
            alloc: alloc.clone(),
            node,
            task,
            tasks,
            stderr: request.text("log") == "stderr",
        })
    }

    /// Whether `other` is the same log on the same node.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        let addr = |log: &Self| log.node.as_ref().map(|n| n.rpc_addr);
        self.alloc.id == other.alloc.id
            && self.task == other.task
            && self.stderr == other.stderr
            && addr(self) == addr(other)
    }

    fn kind(&self) -> &'static str {
        if self.stderr { "stderr" } else { "stdout" }
    }

    /// Renders the page part, with `text` as the content of the log.
    pub(super) fn show(&self, text: &str) -> Markup {
        let page = |task: &str, kind: &str| {
            format!(
                "/ui/allocations/{}?task={}&log={kind}#part-logs",
                self.alloc.id,
                encoded(task)
            )
        };
        let raw = format!(
            "/ui/v1/client/fs/logs/{}?task={}&type={}&plain=true",
            self.alloc.id,
            encoded(&self.task),
            self.kind()
        );
        html! {
            h2 { "Logs" }
            div.tabs role="navigation" aria-label="Logs" {
                @for task in &self.tasks {
                    a href=(page(task, self.kind()))
                        aria-current=[(*task == self.task).then_some("true")] { (task) }
                }
                span.gap {}
                @for kind in ["stdout", "stderr"] {
                    a href=(page(&self.task, kind))
                        aria-current=[(kind == self.kind()).then_some("true")] { (kind) }
                }
                a href=(raw) { "Raw log" }
            }
            pre.log data-log tabindex="0" role="log" aria-live="off" aria-label={ (self.kind()) " of " (self.task) } { (text) }
        }
    }

    async fn open(&self, ui: &Ui, follow: bool) -> Result<FrameStream, NodeError> {
        let node = self
            .node
            .as_ref()
            .ok_or_else(|| NodeError::NotFound("its client is no longer registered".to_string()))?;
        let open = StreamOpen::Logs {
            alloc: self.alloc.id,
            task: self.task.clone(),
            stderr: self.stderr,
            follow,
            from: StreamOrigin::End(TAIL_BYTES),
        };
        let right = Query {
            purpose: Some(Purpose::Use(Capability::ReadLogs)),
            ..Query::stale(Read::Alloc(self.alloc.id))
        };
        if let Err(error @ ApiError::Denied) = ui.api.read(right).await {
            return Err(NodeError::Failed(error.to_string()));
        }
        let client = ui.nodes.node(node.id, node.rpc_addr);
        match timeout(&*ui.env.clock, CLIENT_TIMEOUT, client.stream(open)).await {
            Ok(opened) => opened,
            Err(_) => Err(NodeError::NoPath),
        }
    }
}

/// Adds the last lines of the log to a page that shows one.
pub(super) async fn fill(source: &Source, view: &mut View) {
    let ui = &source.ui;
    let filled = if let Some(log) = &view.log {
        log.show(
            &match timeout(&*ui.env.clock, CLIENT_TIMEOUT, tail(log, ui)).await {
                Ok(Ok(text)) => text,
                Ok(Err(error)) => format!("The log is unavailable: {error}"),
                Err(_) => "The log is unavailable: the client does not respond".to_string(),
            },
        )
    } else if let Some(selection) = &view.job_logs {
        selection.show(Merged::read(selection, ui).await)
    } else {
        return;
    };
    if let Some((_, content)) = view.parts.iter_mut().find(|(name, _)| *name == PART) {
        *content = filled;
    }
}

async fn tail(log: &Log, ui: &Ui) -> Result<String, NodeError> {
    let mut frames = log.open(ui, false).await?;
    let mut text = Text::default();
    let mut shown = String::new();
    while let Some(frame) = frames.recv().await {
        shown.push_str(&text.frame(&frame?));
    }
    Ok(shown)
}

/// A log that is being followed.
pub(super) struct Follow {
    pub log: Log,
    frames: FrameStream,
    text: Text,
}

impl Follow {
    pub(super) async fn open(log: Log, ui: &Ui) -> Result<Self, NodeError> {
        let frames = log.open(ui, true).await?;
        Ok(Self {
            log,
            frames,
            text: Text::default(),
        })
    }

    /// The next text; `None` at the end of the log. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<Result<String, NodeError>> {
        loop {
            match self.frames.recv().await? {
                Err(error) => return Some(Err(error)),
                Ok(frame) => {
                    let text = self.text.frame(&frame);
                    if !text.is_empty() {
                        return Some(Ok(text));
                    }
                }
            }
        }
    }
}
