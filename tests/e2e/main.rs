//! Tests the built program from outside: real agents, commands, containers and browsers.
//!
//! They are one program, so that they share one queue: most of them wait for processes. A test
//! begins with `require!` for what it needs of the machine.

#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a test that panics fails"
)]

mod harness;
mod mocks;

mod access;
mod acme;
mod browser;
mod clients;
mod docker;
mod operator;
mod tasks;
mod testnet;
mod tls;
mod traefik;
mod vault;
