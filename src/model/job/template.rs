//! Templates: files that the client renders for a task, before it starts and while it runs.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A file that is rendered from a template: a task's `template` block.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Template {
    /// The path of the template; empty: it is in `data`.
    pub source: String,
    pub data: String,
    /// The path of the rendered file.
    pub destination: String,
    /// What happens to the running task when the file has changed.
    pub change_mode: ChangeMode,
    /// For [`ChangeMode::Signal`].
    pub change_signal: String,
    /// For [`ChangeMode::Script`].
    pub change_script: Option<ChangeScript>,
    /// Whether later changes of the values are ignored.
    pub once: bool,
    /// The longest random delay between a change of the file and what follows from it.
    pub splay: Duration,
    /// The permission bits of the file in octal, as written.
    pub perms: String,
    /// The owner of the file; `None`: the agent's user.
    pub uid: Option<u32>,
    pub gid: Option<u32>,
    pub left_delimiter: String,
    pub right_delimiter: String,
    /// Whether the lines of the file, `KEY=VALUE`, are environment variables of the task.
    pub env: bool,
    pub wait: Option<TemplateWait>,
    /// Whether a missing key of a map is an error, instead of `<no value>`.
    pub error_on_missing_key: bool,
}

/// What happens to a running task when one of its files has changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeMode {
    #[default]
    Restart,
    Signal,
    Script,
    Noop,
}

/// A command that runs in the task when one of its files has changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeScript {
    pub command: String,
    pub args: Vec<String>,
    pub timeout: Duration,
    /// Whether the task fails if the command does.
    pub fail_on_error: bool,
    /// Whether it also runs when the task has started.
    pub run_on_first_render: bool,
}

/// How long to wait for further changes before a file is rendered again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TemplateWait {
    /// The time without a change.
    pub min: Duration,
    /// The longest wait, if changes continue.
    pub max: Duration,
}

impl Template {
    /// The permission bits of the file; `None` if they are not octal.
    pub fn mode(&self) -> Option<u32> {
        let digits = self.perms.chars().all(|c| c.is_digit(8));
        let mode = u32::from_str_radix(&self.perms, 8).ok();
        mode.filter(|mode| digits && *mode <= 0o7777)
    }
}

impl ChangeMode {
    pub fn parse(text: &str) -> Option<Self> {
        [Self::Restart, Self::Signal, Self::Script, Self::Noop]
            .into_iter()
            .find(|mode| mode.as_str() == text)
    }

    /// The name in job files and in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Restart => "restart",
            Self::Signal => "signal",
            Self::Script => "script",
            Self::Noop => "noop",
        }
    }
}
