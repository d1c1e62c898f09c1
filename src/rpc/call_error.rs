//! Why a call over the network failed, and whether it may be retried.

use std::{net::SocketAddr, time::Duration};

use super::{codec::CodecError, handshake::ConnRefusal};
use tumen_model::level::EncodeError;

/// Why a call failed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum CallError {
    /// No connection: the request was never sent.
    #[error("could not connect to {addr}: {reason}")]
    Connect {
        addr: SocketAddr,
        refused: bool,
        reason: String,
    },
    /// The other end refused the connection: the request was never sent.
    #[error("{addr} refused the connection: {refusal}")]
    Refused {
        addr: SocketAddr,
        refusal: ConnRefusal,
    },
    /// Too many calls are in flight: the request was never sent.
    #[error("too many requests to {addr} are in flight")]
    Busy { addr: SocketAddr },
    /// The request was sent, but no response arrived in time.
    #[error("{addr} did not respond within {limit:?}")]
    TimedOut { addr: SocketAddr, limit: Duration },
    /// The request was sent, then the connection broke.
    #[error("the connection to {addr} was lost: {reason}")]
    Lost { addr: SocketAddr, reason: String },
    /// The server's disk failed, or it was removed; the request may have been carried out.
    #[error("{reason}")]
    ServerFailed { reason: String },
    /// The other end did not understand the request, or would not, and did nothing.
    #[error("{addr} rejected the request: {reason}")]
    Rejected { addr: SocketAddr, reason: String },
    /// The request is too large for one frame.
    #[error("a request of {length} bytes is too large")]
    TooLarge { length: usize },
    /// The pool is shut down.
    #[error("the agent is shutting down")]
    Stopping,
    /// The response could not be decoded.
    #[error("could not exchange messages with {addr}")]
    Codec {
        addr: SocketAddr,
        #[source]
        source: CodecError,
    },
}

impl CallError {
    /// The error for a request that could not be encoded for the agent at `addr`.
    pub(super) fn unsent(addr: SocketAddr, source: CodecError) -> Self {
        let reason = match &source {
            CodecError::Encode {
                source: EncodeError::NeedsLevel(_),
                ..
            } => "it runs an older version, which does not have this: upgrade it".to_owned(),
            _ => source.to_string(),
        };
        Self::Rejected { addr, reason }
    }

    /// Whether the request was certainly not carried out, so that sending it elsewhere is safe.
    pub fn is_safe_to_retry(&self) -> bool {
        match self {
            Self::Connect { .. }
            | Self::Refused { .. }
            | Self::Busy { .. }
            | Self::Rejected { .. }
            | Self::TooLarge { .. }
            | Self::Stopping => true,
            Self::TimedOut { .. }
            | Self::Lost { .. }
            | Self::ServerFailed { .. }
            | Self::Codec { .. } => false,
        }
    }

    /// Whether the machine is up and nothing listens on the port: the process is down.
    pub fn connection_refused(&self) -> bool {
        matches!(self, Self::Connect { refused: true, .. })
    }
}
