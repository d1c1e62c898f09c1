//! TLS for the HTTP API, for the connections between agents, and for the command line.
//!
//! **Owns** reading [certificate files](files), the [configurations](config) of rustls, whom they [trust](verify),
//! the start of TLS on an open [connection](stream), and the [texts](explain) that say why it failed. **Does
//! not** decide who may do what: `rpc` and `http` do.

mod authority;
mod certificate;
mod config;
mod explain;
mod files;
mod pem;
mod stream;
#[doc(hidden)]
pub mod testing;
#[cfg(test)]
mod tests;
mod verify;

pub use authority::{
    Authority, CLOCK_SKEW, Issued, Lifetime, Names, Subject, SubjectPart, Successor,
    create_authority, host_request, signing_request,
};
pub use certificate::Certificate;
pub use config::{
    Clients, Identity, Protocol, WallTime, agent_client, joining, of_machine, provider, server,
    server_for_hosts, trusting, verifying,
};
pub use explain::{Cause, explain};
pub use files::{
    FileError, PemFile, authorities, authorities_of, certificate_of, certificates,
    machine_authorities,
};
pub use stream::{Hello, Secured, accept, connect, first_byte, is_hello, peek_hello, unread};
pub use verify::KnownClients;

pub use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig};
