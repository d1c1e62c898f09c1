//! Tests the program with real containers.
//!
//! They need a Docker engine with the images of `tests/images.sh`. Without an engine they are
//! skipped, but fail in CI.

#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a test that panics fails"
)]

mod api_socket;
mod bridge;
mod connect;
mod copied_values;
mod drivers;
mod engine;
mod first_job;
mod jobs;
mod launches;
mod machine;
mod machines;
mod networks;
mod operations;
#[path = "../common/ports.rs"]
mod ports;
mod registry;
mod restarts;
mod support;
mod systemd;
mod vault;
#[path = "../files/vault_server.rs"]
#[allow(dead_code, reason = "only other tests end tokens")]
mod vault_server;
