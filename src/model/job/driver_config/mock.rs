//! The options of `mock_driver`, which simulates tasks for tests and benchmarks.

use std::time::Duration;

use super::fields::Fields;

/// The behaviour of a simulated task.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MockConfig {
    /// `None`: it runs until it is stopped.
    pub run_for: Option<Duration>,
    pub exit_code: i32,
    pub exit_signal: i32,
    /// The error message that its exit reports.
    pub exit_err_msg: String,
    /// Makes the start fail with this text.
    pub start_error: String,
    pub start_error_recoverable: bool,
    /// How long the start takes.
    pub start_block_for: Duration,
    /// How long a stop takes.
    pub kill_after: Duration,
    pub stdout_string: String,
    /// How many more times it writes `stdout_string`.
    pub stdout_repeat: u32,
    pub stdout_repeat_duration: Duration,
    pub stderr_string: String,
    pub stderr_repeat: u32,
    pub stderr_repeat_duration: Duration,
    /// Makes each signal fail with this text.
    pub signal_error: String,
}

impl MockConfig {
    pub(super) fn read(fields: &mut Fields<'_>) -> Self {
        let repeats = |fields: &mut Fields<'_>, key| {
            let given = fields.int(key).unwrap_or(0);
            u32::try_from(given).unwrap_or(0)
        };
        let exit = |fields: &mut Fields<'_>, key| {
            let given = fields.int(key).unwrap_or(0);
            i32::try_from(given).unwrap_or(0)
        };
        Self {
            run_for: fields.duration("run_for").filter(|d| !d.is_zero()),
            exit_code: exit(fields, "exit_code"),
            exit_signal: exit(fields, "exit_signal"),
            exit_err_msg: fields.text("exit_err_msg"),
            start_error: fields.text("start_error"),
            start_error_recoverable: fields.flag("start_error_recoverable"),
            start_block_for: fields.duration("start_block_for").unwrap_or_default(),
            kill_after: fields.duration("kill_after").unwrap_or_default(),
            stdout_string: fields.text("stdout_string"),
            stdout_repeat: repeats(fields, "stdout_repeat"),
            stdout_repeat_duration: fields
                .duration("stdout_repeat_duration")
                .unwrap_or_default(),
            stderr_string: fields.text("stderr_string"),
            stderr_repeat: repeats(fields, "stderr_repeat"),
            stderr_repeat_duration: fields
                .duration("stderr_repeat_duration")
                .unwrap_or_default(),
            signal_error: fields.text("signal_error"),
        }
    }
}
