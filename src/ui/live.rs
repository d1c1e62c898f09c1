//! Sends the changes of a page to the browser as server-sent events.
//!
//! Events:
//! - `patch`: the changes, see [`BrowserState::update`]
//! - `log`: `reset` clears the log, `text` or `html` is appended, `note` reports its end or an error
//! - `stale`: the cluster does not respond, with the `reason`
//! - `fresh`: the page is up to date again
//! - `beat`: a heartbeat, without which the script reconnects
//!
//! A page is rendered again only after the browser has read the last event, so a slow client causes
//! no load and then receives the newest state. The time between two renderings is at least
//! [`PAUSE_MIN`] and at least [`PAUSE_FACTOR`] times the duration of the last one. This limits the
//! CPU usage of a page in a large and busy cluster.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, StreamExt};
use maud::Markup;
use serde_json::{Value, json};
use tokio::sync::OwnedSemaphorePermit;

use tumen_dto::page::PageRequest;
use tumen_rpc::{ApiError, NodeError};

use super::logs::merged::{Merged, Selection};
use super::logs::{self, Follow};
use super::patch::BrowserState;
use super::source::Source;
use super::{PageError, PageResult, Ui, view};

/// The query parameter with the digest of the page that the browser has loaded.
pub(super) const LOADED: &str = "loaded";

/// The minimum time between two renderings.
const PAUSE_MIN: Duration = Duration::from_millis(250);

/// The same as a multiple of the duration of the last rendering.
const PAUSE_FACTOR: u32 = 4;

/// The interval of heartbeats in a stream without other events.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(15);

/// The first and the maximum delay before a failed query is repeated.
const RETRY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(15));

/// The event stream of a page that is open in a browser.
pub(super) struct LiveStream {
    ui: Ui,
    page: PageRequest,
    /// Counts this stream towards the limit of the agent.
    _permit: OwnedSemaphorePermit,
    shown: BrowserState,
    /// Completes when it is time to render again.
    due: BoxFuture<'static, Result<(), ApiError>>,
    log: Option<Follow>,
    job_logs: Option<Merged>,
    /// Failed queries in a row.
    failures: u32,
    /// Whether the browser shows the page as stale, or as not connected yet.
    stale: bool,
}

/// The reason why a waiting stream continues.
enum WakeReason {
    Due(Result<(), ApiError>),
    Log(Option<Result<String, NodeError>>),
    Lines(Markup),
    Heartbeat,
}

impl LiveStream {
    pub(super) fn new(ui: Ui, mut page: PageRequest, permit: OwnedSemaphorePermit) -> Self {
        let shown = BrowserState::loaded(page.text(LOADED));
        page.query.retain(|(key, _)| key != LOADED);
        Self {
            ui,
            page,
            _permit: permit,
            shown,
            due: Box::pin(std::future::ready(Ok(()))),
            log: None,
            job_logs: None,
            failures: 0,
            stale: true,
        }
    }

    /// The events; the stream never ends.
    pub(super) fn chunks(self) -> BoxStream<'static, Bytes> {
        stream::unfold(self, |mut live| async move {
            let chunk = live.next().await;
            Some((chunk, live))
        })
        .boxed()
    }

    async fn next(&mut self) -> Bytes {
        loop {
            let woken = tokio::select! {
                biased;
                due = &mut self.due => WakeReason::Due(due),
                next = next_of(&mut self.log) => WakeReason::Log(next),
                lines = next_lines(&mut self.job_logs, &self.ui) => WakeReason::Lines(lines),
                () = self.ui.env.clock.sleep(HEARTBEAT_INTERVAL) => WakeReason::Heartbeat,
            };
            match woken {
                WakeReason::Due(Ok(())) => {
                    if let Some(events) = self.render().await {
                        return events.into();
                    }
                }
                WakeReason::Due(Err(error)) => return self.unavailable(&error).into(),
                WakeReason::Log(Some(Ok(text))) => {
                    return event("log", &json!({ "text": text })).into();
                }
                WakeReason::Log(ended) => {
                    self.log = None;
                    let note = match ended {
                        Some(Err(error)) => format!("End of the log: {error}"),
                        _ => "End of the log.".to_string(),
                    };
                    return event("log", &json!({ "note": note })).into();
                }
                WakeReason::Lines(lines) => {
                    return event("log", &json!({ "html": lines.0 })).into();
                }
                WakeReason::Heartbeat => return event("beat", &json!({})).into(),
            }
        }
    }

    /// Renders the page again and returns the events for the browser, if there are any.
    async fn render(&mut self) -> Option<String> {
        let clock = self.ui.env.clock.clone();
        let started = clock.now();
        let source = Source::open(self.ui.clone()).await;
        let view = match view(&source, &self.page).await {
            Ok(PageResult::View(view)) => Some(view.with_leader_warning(&source)),
            // A search that now has a single match; the page keeps its results.
            Ok(PageResult::Redirect(_)) => None,
            Err(PageError::Unavailable(error)) => {
                (self.log, self.job_logs) = (None, None); // the viewer may have lost the right to them
                return Some(self.unavailable(&error));
            }
            Err(missing @ PageError::NotFound(_)) => Some(missing.page().1),
        };
        let log = view.as_ref().and_then(|view| view.log.clone());
        let job_logs = view.as_ref().and_then(|view| view.job_logs.clone());
        let stale = std::mem::replace(&mut self.stale, false);
        self.failures = 0;
        let patch = view.and_then(|view| self.shown.update(view.title, view.parts));
        let mut events = match patch {
            Some(patch) => event("patch", &patch),
            None if stale => event("fresh", &json!({})),
            None => String::new(),
        };
        events.push_str(&self.follow(log).await);
        events.push_str(&self.follow_job(job_logs).await);
        let took = clock.now().saturating_duration_since(started);
        let pause = PAUSE_MIN.max(took * PAUSE_FACTOR);
        self.due = Box::pin(async move {
            source.changed().await?;
            clock.sleep_until(started + pause).await;
            Ok(())
        });
        (!events.is_empty()).then_some(events)
    }

    /// Follows the log of the page if it has changed, and returns the events for the browser.
    async fn follow(&mut self, log: Option<logs::Log>) -> String {
        let Some(log) = log else {
            self.log = None;
            return String::new();
        };
        if self.log.as_ref().is_some_and(|f| f.log.is_same(&log)) {
            return String::new();
        }
        match Follow::open(log, &self.ui).await {
            Ok(follow) => {
                self.log = Some(follow);
                event("log", &json!({ "reset": true }))
            }
            Err(error) => {
                self.log = None;
                let note = format!("The log is unavailable: {error}");
                event("log", &json!({ "reset": true, "note": note }))
            }
        }
    }

    /// Follows the logs of a job as its instances come and go, and returns the events for the browser.
    async fn follow_job(&mut self, selection: Option<Selection>) -> String {
        let Some(selection) = selection else {
            self.job_logs = None;
            return String::new();
        };
        let reset = self.job_logs.is_none();
        let merged = self.job_logs.get_or_insert_with(|| Merged::new(&selection));
        let lines = merged.follow(&selection, &self.ui).await;
        if !reset && lines.0.is_empty() {
            return String::new();
        }
        event("log", &json!({ "reset": reset, "html": lines.0 }))
    }

    /// Reports a failed query and schedules the next attempt.
    fn unavailable(&mut self, error: &ApiError) -> String {
        let wait = RETRY
            .0
            .saturating_mul(1 << self.failures.min(8))
            .min(RETRY.1);
        self.failures = self.failures.saturating_add(1);
        self.stale = true;
        let sleep = self.ui.env.clock.sleep(wait);
        self.due = Box::pin(async move {
            sleep.await;
            Ok(())
        });
        event("stale", &json!({ "reason": error.to_string() }))
    }
}

/// The next text of the log; pending forever if there is no log.
async fn next_of(log: &mut Option<Follow>) -> Option<Result<String, NodeError>> {
    match log {
        Some(log) => log.next().await,
        None => std::future::pending().await,
    }
}

/// The next lines of a job's logs; pending forever if there are no logs.
async fn next_lines(logs: &mut Option<Merged>, ui: &Ui) -> Markup {
    match logs {
        Some(logs) => logs.next(ui).await,
        None => std::future::pending().await,
    }
}

/// Formats an event. Its data is a single line, because serialized JSON has no line breaks.
fn event(name: &str, data: &Value) -> String {
    format!("event: {name}\ndata: {data}\n\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn event_data_is_a_single_line() {
        let text = event("log", &json!({ "text": "a\nb\r\ndata: x\n\n" }));
        assert_eq!(text.lines().count(), 3, "{text}");
        assert!(text.ends_with("\n\n") && text.starts_with("event: log\ndata: {"));
    }
}
