//! The agent's log, which is written to an output and buffered for `monitor`.
//!
//! **Owns** the last [`LINES_KEPT`] lines, the subscriptions and the line format. **Does not**
//! choose the output: [`LogRing::install`] accepts a writer.
//!
//! Lines at the agent's log level are written and buffered. A subscription may have a more verbose
//! level; only that subscription receives the additional lines.

use std::{
    collections::VecDeque,
    fmt::Write as _,
    io::Write,
    str::FromStr,
    sync::{
        Arc,
        atomic::{AtomicU8, Ordering},
    },
};

use parking_lot::Mutex;
use tokio::sync::broadcast;
use tracing::{Event, Metadata, Subscriber, subscriber::Interest};
use tracing_subscriber::{
    Layer,
    layer::{Context, SubscriberExt},
};

use crate::Clock;
use tumen_model::error_chain;
use tumen_model::text::secrets::without_url_passwords;

/// The number of past lines that a new subscription receives.
pub const LINES_KEPT: usize = 512;

/// The maximum number of lines that a subscription may lag behind. Then it loses lines.
const LAG_MAX: usize = 1024;

/// Crates whose lines below `warn` are dropped.
const WARN_ONLY: [&str; 17] = [
    "h2",
    "hickory_proto",
    "hyper",
    "hyper_util",
    "tower",
    "tower_http",
    "foca",
    "fjall",
    "lsm_tree",
    "bollard",
    "tungstenite",
    "tokio_tungstenite",
    "axum",
    "mio",
    "want",
    "runtime",
    "tokio",
];

/// Log levels, the most verbose first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    Trace,
    Debug,
    Info,
    Warn,
    Error,
    Off,
}

impl Level {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Trace => "TRACE",
            Self::Debug => "DEBUG",
            Self::Info => "INFO",
            Self::Warn => "WARN",
            Self::Error => "ERROR",
            Self::Off => "OFF",
        }
    }

    fn from_u8(n: u8) -> Self {
        match n {
            0 => Self::Trace,
            1 => Self::Debug,
            2 => Self::Info,
            3 => Self::Warn,
            4 => Self::Error,
            _ => Self::Off,
        }
    }

    fn of(metadata: &Metadata) -> Self {
        match *metadata.level() {
            tracing::Level::TRACE => Self::Trace,
            tracing::Level::DEBUG => Self::Debug,
            tracing::Level::INFO => Self::Info,
            tracing::Level::WARN => Self::Warn,
            tracing::Level::ERROR => Self::Error,
        }
    }
}

/// An unknown name of a log level.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("unknown log level `{0}`: use trace, debug, info, warn, error or off")]
pub struct UnknownLevel(pub String);

impl FromStr for Level {
    type Err = UnknownLevel;

    fn from_str(word: &str) -> Result<Self, UnknownLevel> {
        match word.to_ascii_lowercase().as_str() {
            "trace" => Ok(Self::Trace),
            "debug" => Ok(Self::Debug),
            "info" => Ok(Self::Info),
            "warn" | "warning" => Ok(Self::Warn),
            "error" | "err" => Ok(Self::Error),
            "off" => Ok(Self::Off),
            _ => Err(UnknownLevel(word.to_owned())),
        }
    }
}

/// The output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    Text,
    Json,
}

/// A log line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogLine {
    /// Nanoseconds since the Unix epoch.
    pub at: i64,
    pub level: Level,
    pub component: String,
    pub message: String,
    pub fields: Vec<(&'static str, String)>,
}

impl LogLine {
    /// `    2026-11-22T18:49:11.319Z [INFO]  component: message: key=value`
    pub fn text(&self) -> String {
        let mut line = format!(
            "    {} {:<7} ",
            stamp(self.at),
            format!("[{}]", self.level.as_str())
        );
        push(
            &mut line,
            format_args!("{}: {}", self.component, self.message),
        );
        if !self.fields.is_empty() {
            line.push(':');
        }
        for (key, value) in &self.fields {
            let quote = value.contains(|c: char| c.is_whitespace() || "\"=".contains(c));
            if quote {
                push(&mut line, format_args!(" {key}={value:?}"));
            } else {
                push(&mut line, format_args!(" {key}={value}"));
            }
        }
        line
    }

    /// The line as one JSON object.
    pub fn json(&self) -> String {
        let mut object = serde_json::Map::new();
        object.insert("@level".into(), self.level.as_str().to_lowercase().into());
        object.insert("@message".into(), self.message.clone().into());
        object.insert("@module".into(), self.component.clone().into());
        object.insert("@timestamp".into(), stamp(self.at).into());
        for (key, value) in &self.fields {
            object.insert((*key).to_owned(), value.clone().into());
        }
        serde_json::Value::Object(object).to_string()
    }

    pub fn format(&self, format: Format) -> String {
        match format {
            Format::Text => self.text(),
            Format::Json => self.json(),
        }
    }
}

fn push(line: &mut String, arguments: std::fmt::Arguments) {
    line.write_fmt(arguments)
        .expect("writing into a string cannot fail");
}

fn stamp(at: i64) -> String {
    match jiff::Timestamp::from_nanosecond(i128::from(at)) {
        Ok(time) => format!("{time:.3}"),
        Err(_) => at.to_string(),
    }
}

/// A ring buffer of log lines with subscriptions. Clones share it.
#[derive(Clone)]
pub struct LogRing {
    inner: Arc<Inner>,
}

struct Inner {
    clock: Arc<dyn Clock>,
    /// The agent's log level.
    level: AtomicU8,
    /// The most verbose level of the agent and all subscriptions, which `enabled` checks.
    enabled: AtomicU8,
    buffer: Mutex<Buffer>,
    live: broadcast::Sender<Arc<LogLine>>,
}

#[derive(Default)]
struct Buffer {
    lines: VecDeque<Arc<LogLine>>,
    /// The levels of the subscriptions.
    subscribed: Vec<Level>,
}

impl LogRing {
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        let level = AtomicU8::new(Level::Info as u8);
        let enabled = AtomicU8::new(Level::Info as u8);
        let live = broadcast::Sender::new(LAG_MAX);
        Self {
            inner: Arc::new(Inner {
                clock,
                level,
                enabled,
                buffer: Mutex::default(),
                live,
            }),
        }
    }

    pub fn level(&self) -> Level {
        Level::from_u8(self.inner.level.load(Ordering::Relaxed))
    }

    /// Sets the agent's log level.
    pub fn set_level(&self, level: Level) {
        self.inner.level.store(level as u8, Ordering::Relaxed);
        self.update_enabled(&self.inner.buffer.lock());
    }

    /// Installs this as the log of the process, written to `out`.
    ///
    /// # Errors
    /// If the process already has a log.
    pub fn install(
        &self,
        level: Level,
        format: Format,
        out: Box<dyn Write + Send>,
    ) -> Result<(), tracing::subscriber::SetGlobalDefaultError> {
        self.set_level(level);
        let layer = self.layer(format, out);
        tracing::subscriber::set_global_default(tracing_subscriber::registry().with(layer))
    }

    /// A tracing layer that fills the buffer and writes to `out`, which must not block.
    pub fn layer(&self, format: Format, out: Box<dyn Write + Send>) -> LogLayer {
        LogLayer {
            ring: self.clone(),
            format,
            out: Mutex::new(out),
        }
    }

    /// Subscribes to the buffered and all new lines at `level` and above.
    pub fn subscribe(&self, level: Level) -> LogSubscription {
        let mut buffer = self.inner.buffer.lock();
        buffer.subscribed.push(level);
        self.update_enabled(&buffer);
        let past = buffer
            .lines
            .iter()
            .filter(|line| line.level >= level)
            .cloned()
            .collect();
        LogSubscription {
            level,
            past,
            live: self.inner.live.subscribe(),
            ring: self.clone(),
        }
    }

    /// Adds a line.
    pub fn push(&self, line: LogLine) {
        let line = Arc::new(line);
        let mut buffer = self.inner.buffer.lock();
        if line.level >= self.level() {
            if buffer.lines.len() == LINES_KEPT {
                buffer.lines.pop_front();
            }
            buffer.lines.push_back(line.clone());
        }
        if !buffer.subscribed.is_empty() {
            // An error means that the last subscription was just dropped.
            drop(self.inner.live.send(line));
        }
    }

    fn update_enabled(&self, buffer: &Buffer) {
        let subscribed = buffer.subscribed.iter().copied();
        let enabled = subscribed.fold(self.level(), Level::min);
        self.inner.enabled.store(enabled as u8, Ordering::Relaxed);
    }

    fn is_enabled(&self, metadata: &Metadata) -> bool {
        Level::of(metadata) >= Level::from_u8(self.inner.enabled.load(Ordering::Relaxed))
    }
}

/// Whether an event may be logged at any level of the agent.
fn is_ever_logged(metadata: &Metadata) -> bool {
    let root = metadata.target().split("::").next().unwrap_or_default();
    let floor = match root {
        // It logs ten warnings a second about an unreachable peer, which gossip logs once.
        "openraft" => Level::Error,
        _ if WARN_ONLY.contains(&root) => Level::Warn,
        _ => Level::Trace,
    };
    metadata.is_event() && Level::of(metadata) >= floor
}

/// The result of [`LogSubscription::next`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LogNext {
    Line(Arc<LogLine>),
    /// The reader was too slow and lost this many lines.
    Dropped(u64),
}

/// A subscription: the buffered lines, then the new ones.
pub struct LogSubscription {
    level: Level,
    past: VecDeque<Arc<LogLine>>,
    live: broadcast::Receiver<Arc<LogLine>>,
    ring: LogRing,
}

impl LogSubscription {
    /// The next line at the level of this subscription. Cancel-safe.
    pub async fn next(&mut self) -> LogNext {
        if let Some(line) = self.past.pop_front() {
            return LogNext::Line(line);
        }
        loop {
            match self.live.recv().await {
                Ok(line) if line.level >= self.level => return LogNext::Line(line),
                Ok(_) => {}
                Err(broadcast::error::RecvError::Lagged(lost)) => return LogNext::Dropped(lost),
                // Cannot happen: `ring` holds the sender.
                Err(broadcast::error::RecvError::Closed) => std::future::pending().await,
            }
        }
    }
}

impl Drop for LogSubscription {
    fn drop(&mut self) {
        let mut buffer = self.ring.inner.buffer.lock();
        let subscribed = &mut buffer.subscribed;
        if let Some(at) = subscribed.iter().position(|level| *level == self.level) {
            subscribed.swap_remove(at);
        }
        self.ring.update_enabled(&buffer);
    }
}

/// Turns tracing events into log lines; see [`LogRing::layer`].
pub struct LogLayer {
    ring: LogRing,
    format: Format,
    out: Mutex<Box<dyn Write + Send>>,
}

impl<S: Subscriber> Layer<S> for LogLayer {
    /// The answer is kept for each place in the code. Libraries have thousands that are never logged.
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        if is_ever_logged(metadata) {
            Interest::sometimes() // the enabled level changes at run time
        } else {
            Interest::never()
        }
    }

    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, S>) -> bool {
        is_ever_logged(metadata) && self.ring.is_enabled(metadata)
    }

    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut line = LogLine {
            at: self.ring.inner.clock.wall(),
            level: Level::of(event.metadata()),
            component: component(event.metadata().target()),
            message: String::new(),
            fields: Vec::new(),
        };
        event.record(&mut line);
        if line.level >= self.ring.level() {
            let text = line.format(self.format) + "\n";
            let mut out = self.out.lock();
            // A closed standard output must not stop the agent, and there is nowhere else to report
            // it.
            drop(out.write_all(text.as_bytes()).and_then(|()| out.flush()));
        }
        self.ring.push(line);
    }
}

/// The component of a target, which is either a plain name or the path of a module.
fn component(target: &str) -> String {
    let inner = target.strip_prefix("tumen_").unwrap_or(target);
    inner.replace("::", ".")
}

impl tracing::field::Visit for LogLine {
    fn record_debug(&mut self, field: &tracing::field::Field, value: &dyn std::fmt::Debug) {
        self.record(field.name(), format!("{value:?}"));
    }

    fn record_str(&mut self, field: &tracing::field::Field, value: &str) {
        self.record(field.name(), value.to_owned());
    }

    /// Records the error with all its causes.
    fn record_error(
        &mut self,
        field: &tracing::field::Field,
        value: &(dyn std::error::Error + 'static),
    ) {
        self.record(field.name(), error_chain(value));
    }
}

impl LogLine {
    fn record(&mut self, name: &'static str, value: String) {
        let value = if value.contains('@') {
            without_url_passwords(&value)
        } else {
            value
        };
        if name == "message" {
            self.message = value;
        } else {
            self.fields.push((name, value));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Env;

    /// A writer that a test can read.
    #[derive(Clone, Default)]
    struct Shared(Arc<Mutex<Vec<u8>>>);

    impl Write for Shared {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            self.0.lock().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    fn line(level: Level, message: &str) -> LogLine {
        let at = 1_795_373_351_319_000_000;
        let component = "nomad.raft".to_owned();
        LogLine {
            at,
            level,
            component,
            message: message.to_owned(),
            fields: Vec::new(),
        }
    }

    #[test]
    fn lines_have_the_same_format_as_in_nomad() {
        let mut entry = line(Level::Info, "initial configuration");
        assert_eq!(
            entry.text(),
            "    2026-11-22T18:49:11.319Z [INFO]  nomad.raft: initial configuration"
        );
        entry.fields = vec![("index", "1".to_owned()), ("servers", "[a b]".to_owned())];
        entry.level = Level::Debug;
        assert_eq!(
            entry.text(),
            "    2026-11-22T18:49:11.319Z [DEBUG] nomad.raft: initial configuration: index=1 \
             servers=\"[a b]\""
        );
        assert_eq!(
            entry.json(),
            r#"{"@level":"debug","@message":"initial configuration","@module":"nomad.raft","@timestamp":"2026-11-22T18:49:11.319Z","index":"1","servers":"[a b]"}"#
        );
    }

    /// Threat: url-passwords
    #[test]
    fn no_line_has_the_password_of_a_url() {
        let mut line = line(Level::Info, "");
        line.record("message", "GET https://me:hunter2@vault/v1".to_string());
        line.record("address", "http://me:hunter2@sink".to_string());
        let text = line.text();
        assert!(
            text.contains("@vault/v1") && !text.contains("hunter2"),
            "{text}"
        );
    }

    #[test]
    fn events_are_filtered_and_written() {
        let ring = Env::sim(1).logs;
        let out = Shared::default();
        let layer = ring.layer(Format::Text, Box::new(out.clone()));
        let log = tracing_subscriber::registry().with(layer);
        tracing::subscriber::with_default(log, || {
            tracing::info!(target: "agent", port = 4646, "listening");
            tracing::debug!(target: "agent", "detail");
            tracing::info!(target: "hyper::client", "chatter");
            tracing::warn!(target: "openraft::replication", "a peer is away, again");
        });
        let text = String::from_utf8(out.0.lock().clone()).unwrap();
        assert!(
            text.ends_with("[INFO]  agent: listening: port=4646\n"),
            "{text}"
        );
        assert_eq!(text.lines().count(), 1);
    }

    #[tokio::test]
    async fn a_subscription_receives_past_lines_and_may_be_more_verbose() {
        let ring = Env::sim(1).logs;
        ring.push(line(Level::Info, "before"));
        ring.push(line(Level::Debug, "never kept"));
        let mut reader = ring.subscribe(Level::Debug);
        ring.push(line(Level::Trace, "too fine"));
        ring.push(line(Level::Debug, "after"));
        for expected in ["before", "after"] {
            let LogNext::Line(line) = reader.next().await else {
                panic!("nothing was dropped")
            };
            assert_eq!(line.message, expected);
        }
        assert_eq!(
            ring.inner.enabled.load(Ordering::Relaxed),
            Level::Debug as u8
        );
        drop(reader);
        assert_eq!(
            ring.inner.enabled.load(Ordering::Relaxed),
            Level::Info as u8
        );
    }

    #[tokio::test]
    async fn a_slow_subscription_returns_the_number_of_lost_lines() {
        let ring = Env::sim(1).logs;
        let mut reader = ring.subscribe(Level::Info);
        for n in 0..LAG_MAX + 3 {
            ring.push(line(Level::Info, &n.to_string()));
        }
        assert_eq!(reader.next().await, LogNext::Dropped(3));
        assert_eq!(ring.subscribe(Level::Info).past.len(), LINES_KEPT);
    }
}
