//! Tests TLS with agents of the built program and certificates that it makes.

#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a test that panics fails"
)]

mod agents;
mod certificates;
mod cluster;
mod files;
mod interruptions;
#[path = "../common/ports.rs"]
mod ports;
mod regions;
mod relay;
mod rotation;
mod secrets;
mod secure;
mod upgrade;
