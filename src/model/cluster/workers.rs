//! The scheduler workers of a server.

use crate::Timestamp;
use crate::job::JobType;

/// How many evaluations a server processes at the same time while it leads, and of which jobs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkerConfig {
    pub count: usize,
    /// Evaluations of other jobs stay pending.
    pub job_types: Vec<JobType>,
}

impl WorkerConfig {
    /// The highest count.
    pub const COUNT_MAX: usize = 256;
}

impl Default for WorkerConfig {
    /// Most workers wait for the log, which commits many writes at once. So there are more of them
    /// than cores.
    fn default() -> Self {
        use JobType::{Batch, Service, Sysbatch, System};
        Self {
            count: 16,
            job_types: vec![Service, Batch, System, Sysbatch],
        }
    }
}

/// The workers of a server at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WorkerStatus {
    pub config: WorkerConfig,
    /// When the configuration was set.
    pub since: Timestamp,
    /// How many process an evaluation. `None`: all are paused, because the server does not lead or
    /// the broker is paused.
    pub busy: Option<usize>,
}
