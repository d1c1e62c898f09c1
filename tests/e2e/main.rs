//! Tests the files of tasks with agents of the built program: artifacts and what follows an
//! allocation to its replacement.

#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a test that panics fails"
)]

mod access;
mod agent;
mod artifacts;
mod audit;
mod certificates;
mod cores;
mod data;
mod debug;
mod events;
mod identities;
mod inspection;
mod lists;
mod namespaces;
mod operations;
#[path = "../common/ports.rs"]
mod ports;
#[path = "../common/provider.rs"]
mod provider;
mod quotas;
mod real_vault;
mod secrets;
mod sign_in;
mod stored_state;
mod vault;
mod vault_program;
mod vault_server;
mod volumes;
mod zone;
