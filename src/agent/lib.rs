//! Builds a running agent from a configuration, and stops it.
//!
//! This is the only place that connects the layers. [`Agent::build`] binds all sockets first, so
//! that addresses are known and a port in use is an error before anything starts; then it starts
//! the subsystems. [`Agent::shutdown`] stops them in this order: new requests, the client (which
//! leaves tasks running, except in dev mode), the gossip, the server, the Raft log.
//!
//! Every role is optional: a client without a server sends its requests to the servers that
//! [`peer_discovery`] finds.
//!
//! Each subsystem has a child of the process token. If the task of an essential one panics, the
//! process token is cancelled and the agent stops.

#![cfg_attr(
    test,
    allow(
        clippy::disallowed_methods,
        reason = "tests use tokio's clock and tasks"
    )
)]

mod access_file;
mod acl;
mod audit;
mod build;
mod client_role;
pub mod command;
pub mod config;
mod consul;
mod dirs;
mod doctor;
mod error;
mod ingress;
mod ingress_file;
mod inspect;
mod join;
mod keys;
mod local_agent;
mod log_file;
mod log_outputs;
mod member_cache;
mod name_server;
pub mod notify;
pub mod offline;
mod output;
mod peer_discovery;
#[doc(hidden)]
pub mod postcard_types;
mod reload;
pub mod revision;
mod rpc_services;
mod runtimes;
mod secure;
mod server_role;
mod shutdown;
mod sockets;
mod subsystem;
mod syslog;
mod tls;

pub use build::Agent;
pub use error::BuildError;

/// The version of this program.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
