//! How requests find the instances of a service: by names in DNS, through the ingress from outside,
//! and through the proxies of the service mesh.
//!
//! **Owns** the routing table: which instances a request may go to, and in which order
//! ([`instances`]), with the services that it needs kept up to date by the servers ([`catalog`]).
//! **Does not** know where requests come from: listeners such as [`dns`] ask it.

#![cfg_attr(
    test,
    allow(
        clippy::disallowed_methods,
        reason = "tests use tokio's clock and tasks"
    )
)]

mod balance;
pub mod catalog;
mod connector;
pub mod consul;
pub mod dns;
mod forward;
mod gate;
mod http_server;
pub mod ingress;
pub mod instances;
pub mod proxy_protocol;
pub mod routes;
pub mod sidecar;
