//! Errors of drivers.

/// Why a task did not start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct StartError {
    /// Whether the restart policy may start the task again.
    pub recoverable: bool,
    /// The text for the task's `Driver Failure` event.
    pub message: String,
}

impl StartError {
    /// A temporary failure.
    pub fn recoverable(message: impl Into<String>) -> Self {
        Self {
            recoverable: true,
            message: message.into(),
        }
    }

    /// A failure that another start would not fix.
    pub fn fatal(message: impl Into<String>) -> Self {
        Self {
            recoverable: false,
            message: message.into(),
        }
    }
}

/// Why an operation on a started task failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DriverError {
    /// The task does not exist or has ended.
    #[error("{0}")]
    NotFound(String),
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    #[error("driver `{driver}` cannot {what}")]
    Unsupported {
        driver: &'static str,
        what: &'static str,
    },
    #[error("{0}")]
    Failed(String),
}
