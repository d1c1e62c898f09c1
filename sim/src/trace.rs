//! The log of a run: events in order. It must be the same for every run with the same seed.

use parking_lot::{Mutex, MutexGuard};
use std::fmt::{Debug, Write};
use std::sync::Arc;

use tokio::time::Instant;
use tracing::field::{Field, Visit};
use tracing_subscriber::layer::{Context, Layer};

/// The events of one run. Clones share them.
#[derive(Clone)]
pub struct Trace {
    start: Instant,
    events: Arc<Mutex<Events>>,
}

#[derive(Default)]
struct Events {
    lines: Vec<String>,
    failures: Vec<String>,
}

impl Trace {
    /// Starts a new trace at the current time.
    pub fn start() -> Self {
        Self {
            start: Instant::now(),
            events: Arc::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Events> {
        self.events.lock()
    }

    /// Adds an event of a machine.
    pub fn add(&self, machine: &str, what: impl AsRef<str>) {
        let at = self.start.elapsed().as_secs_f64();
        let line = format!("{at:11.6} {machine:4} {}", what.as_ref());
        self.lock().lines.push(line);
    }

    /// Adds a failure, which is also an event.
    pub fn fail(&self, machine: &str, what: impl AsRef<str>) {
        self.add(machine, format!("FAILED: {}", what.as_ref()));
        self.lock().failures.push(what.as_ref().to_owned());
    }

    /// All failures.
    pub fn failures(&self) -> Vec<String> {
        self.lock().failures.clone()
    }

    /// Simulated duration so far, in seconds.
    pub fn seconds(&self) -> u64 {
        self.start.elapsed().as_secs()
    }

    pub fn lines(&self) -> Vec<String> {
        self.lock().lines.clone()
    }
}

/// Adds log lines to the trace that the function returns, except for those of openraft, which
/// contain real timestamps.
pub(crate) struct LogLayer(pub(crate) fn() -> Option<Trace>);

impl<S: tracing::Subscriber> Layer<S> for LogLayer {
    fn on_event(&self, event: &tracing::Event<'_>, _: Context<'_, S>) {
        let meta = event.metadata();
        let Some(trace) = self.0().filter(|_| !meta.target().starts_with("openraft")) else {
            return;
        };
        let mut text = Fields::default();
        event.record(&mut text);
        let line = format!("{} {}:{}", meta.level(), meta.target(), text.0);
        trace.add("log", line);
    }
}

#[derive(Default)]
struct Fields(String);

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        write!(self.0, " {}={value:?}", field.name()).unwrap();
    }
}
