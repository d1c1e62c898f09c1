//! Why an agent could not be built.

use std::net::SocketAddr;
use std::path::PathBuf;

use tumen_env::files::alloc_fs::FsError;
use tumen_env::files::atomic_file::AtomicFileError;
use tumen_env::files::store::StoreError;

use crate::secure::SecureError;
use crate::tls::TlsError;

/// Why an agent could not be built.
#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    #[error("{what}: listen {protocol} {addr}")]
    Listen {
        what: &'static str,
        protocol: &'static str,
        addr: SocketAddr,
        #[source]
        source: std::io::Error,
    },
    #[error("could not create the data directory `{}`", .dir.display())]
    DataDir {
        dir: PathBuf,
        #[source]
        source: std::io::Error,
    },
    #[error("the data directory `{}` is in use by another agent", .dir.display())]
    InUse { dir: PathBuf },
    #[error("server setup failed")]
    Consensus(#[from] tumen_consensus::StartError),
    #[error("client setup failed")]
    Client(#[from] tumen_client::StartError),
    #[error("could not read or write a file in the agent's state directory")]
    Identity(#[from] AtomicFileError),
    #[error("could not open the local store")]
    Store(#[from] StoreError),
    #[error("the path of the host volume \"{name}\" cannot be used")]
    HostVolume {
        name: String,
        #[source]
        source: FsError,
    },
    #[error("the file of the ingress cannot be used")]
    IngressFile(#[from] crate::ingress_file::IngressFileError),
    #[error("TLS setup failed")]
    Tls(#[from] TlsError),
    #[error("could not open the access log `{}`", .path.display())]
    AccessLog {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    #[error("could not open the audit log `{}`", .path.display())]
    Audit {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    #[error("could not become a member of a secure cluster")]
    Secure(#[from] SecureError),
    #[error("gossip setup failed")]
    Gossip(#[source] Box<dyn std::error::Error + Send + Sync>),
    #[error("Failed to join: {}", .0.join("; "))]
    Join(Vec<String>),
}
