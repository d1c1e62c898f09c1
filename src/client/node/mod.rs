//! This node: its identity, its fingerprint, its registration, and requests to it.

pub(crate) mod api;
pub(crate) mod core_partition;
pub(crate) mod created_volumes;
pub(crate) mod drain;
pub mod fingerprint;
mod gpu_log;
pub(crate) mod host_stats;
pub(crate) mod identity;
pub(crate) mod meta;
pub(crate) mod registration;
pub(crate) mod signed_identity;
pub(crate) mod traffic;
pub(crate) mod usage_history;
