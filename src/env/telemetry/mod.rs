//! Logs, metrics and profiles.

pub mod log;
pub mod metrics;
pub mod pprof;
pub mod prometheus;
pub mod task_list;
