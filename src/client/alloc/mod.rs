//! The allocations of this node: which should run, their runners, and their health.

pub(crate) mod checks;
pub(crate) mod diff;
pub(crate) mod disconnect;
pub(crate) mod disk_data;
pub(crate) mod health;
pub(crate) mod health_changes;
pub(crate) mod lifecycle;
pub(crate) mod manager;
pub(crate) mod poller;
pub(crate) mod private_files;
pub mod runner;
pub(crate) mod service_registration;
pub(crate) mod sync;
