//! Tumen: a cluster scheduler in one binary, compatible with HashiCorp Nomad.
//!
//! The layers. Each imports only layers above it in this list (`tests/layering.rs` defines which):
//!
//! - [`model`]: domain types and their validation. No clock, no I/O.
//! - [`env`]: abstractions of clock, randomness, network, disk, tasks and metrics.
//! - [`gotemplate`]: Go's template language.
//! - [`auth`]: the language of access policies, and decisions by them.
//! - [`jobspec`]: parses HCL2 job files to drafts with source positions.
//! - [`state`]: the replicated state: commands, `apply`, snapshots, watches.
//! - [`scheduler`]: computes a plan from a cluster view and an evaluation. No I/O.
//! - [`rpc`]: frames, connections and the traits through which layers call each other.
//! - [`gossip`]: cluster membership and failure detection (SWIM).
//! - [`federation`]: finds and reaches the servers of other regions.
//! - [`consensus`]: the replicated log (Raft).
//! - [`server`]: the leader tasks and the operations of the API.
//! - [`client`]: runs allocations on this node.
//! - [`http`]: Nomad's `/v1` API.
//! - [`ui`]: the server-rendered web UI.
//! - [`agent`]: configuration, startup and shutdown.
//! - [`testnet`]: local clusters of real processes, and the demo.
//! - [`cli`]: the commands.

#![cfg_attr(
    test,
    allow(
        clippy::unwrap_used,
        clippy::disallowed_methods,
        reason = "a test that panics fails, and some tests use the real clock and network"
    )
)]

pub mod agent;
pub mod auth;
pub mod cli;
pub mod client;
pub mod consensus;
pub mod env;
pub mod federation;
pub mod gossip;
pub mod gotemplate;
pub mod http;
pub mod jobspec;
pub mod model;
pub mod proxy;
#[cfg(test)]
mod reference_page;
#[cfg(test)]
mod released_types;
pub mod rpc;
pub mod scheduler;
pub mod server;
pub mod state;
pub mod testnet;
#[cfg(test)]
mod type_tracer;
pub mod ui;
