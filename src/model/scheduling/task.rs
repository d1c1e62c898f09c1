//! Task states and task events.

use serde::{Deserialize, Serialize};

use crate::small_map::SmallMap;
use crate::time::Timestamp;

/// The maximum number of events that are stored for a task.
pub const EVENTS_MAX: usize = 10;

/// The state of a task in the API.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum TaskPhase {
    #[default]
    Pending,
    Running,
    Dead,
}

impl TaskPhase {
    /// The name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Running => "running",
            Self::Dead => "dead",
        }
    }
}

/// The state of one task, reported by its client.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskState {
    pub phase: TaskPhase,
    /// Whether it failed and will not be restarted.
    pub failed: bool,
    pub restarts: u64,
    pub last_restart: Timestamp,
    pub started_at: Timestamp,
    pub finished_at: Timestamp,
    /// Oldest first, at most [`EVENTS_MAX`].
    pub events: Vec<TaskEvent>,
}

impl TaskState {
    /// Appends an event and drops the oldest beyond [`EVENTS_MAX`].
    pub fn push(&mut self, event: TaskEvent) {
        self.events.push(event);
        let extra = self.events.len().saturating_sub(EVENTS_MAX);
        self.events.drain(..extra);
    }

    /// Whether `later` is a newer state of the same task: its older events include the newest
    /// event of this one.
    pub fn is_before(&self, later: &Self) -> bool {
        let Some((newest, older)) = later.events.split_last() else {
            return false;
        };
        let last = self.events.last();
        last.is_none_or(|last| last != newest && older.contains(last))
    }
}

/// An event of a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskEvent {
    /// Nomad's event type: `Received`, `Started`, `Terminated`, `Restarting`, …
    pub kind: String,
    pub time: Timestamp,
    /// The message for people.
    pub message: String,
    /// The same for programs: `exit_code`, `signal`, `oom_killed`, `restart_reason`, …
    pub details: SmallMap<String, String>,
    /// Whether this event made the task fail without a restart.
    pub fails_task: bool,
}

impl TaskEvent {
    /// An event without details.
    pub fn new(kind: &str, time: Timestamp, message: impl Into<String>) -> Self {
        Self {
            kind: kind.to_string(),
            time,
            message: message.into(),
            details: SmallMap::new(),
            fails_task: false,
        }
    }

    /// Adds one detail.
    pub fn with(mut self, key: &str, value: impl ToString) -> Self {
        self.details.insert(key.to_string(), value.to_string());
        self
    }
}
