//! The errors of requests to the API.

use std::path::PathBuf;
use std::time::Duration;

use crate::api_config::ApiConfig;
use tumen_env::tls::{self, Cause};

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum ApiError {
    #[error("{call}: unsupported protocol scheme \"{scheme}\"")]
    Scheme { call: String, scheme: String },
    #[error("{call}: dial {target}: {cause}")]
    Unreachable {
        call: String,
        target: String,
        address: String,
        cause: String,
    },
    #[error("{call}: TLS failed: {reason}")]
    Tls {
        call: String,
        reason: String,
        hint: Option<String>,
    },
    /// The agent on this machine speaks TLS.
    #[error(
        "{call}: the agent speaks TLS, and its authority's certificate cannot be used: {reason}"
    )]
    Authority {
        call: String,
        authority: PathBuf,
        /// The agent's address, with `https`.
        address: String,
        reason: String,
    },
    #[error("{call}: no response within {}s", .after.as_secs())]
    Timeout { call: String, after: Duration },
    #[error("{call}: {cause}")]
    Transport { call: String, cause: String },
    #[error("Unexpected response code: {code} ({text})")]
    Status { code: u16, text: String },
    #[error("{call}: could not decode the response: {source}")]
    Decode {
        call: String,
        source: serde_json::Error,
    },
}

impl ApiError {
    /// The error of a connection with TLS.
    pub fn tls(config: &ApiConfig, call: &str, error: &std::io::Error) -> Self {
        let hint = match Cause::of(error) {
            Cause::NotTls => {
                let plain = config.address.replacen("https://", "http://", 1);
                format!("If the agent does not speak TLS, use {plain} with -address or NOMAD_ADDR.")
            }
            Cause::UnknownAuthority => {
                "Set its authority's certificate with -ca-cert or NOMAD_CACERT.".to_owned()
            }
            Cause::OtherName => {
                "Set one of its names with -tls-server-name or NOMAD_TLS_SERVER_NAME.".to_owned()
            }
            Cause::OwnCertificate => {
                "Set a certificate that the agent accepts with -client-cert and -client-key, or \
                 NOMAD_CLIENT_CERT and NOMAD_CLIENT_KEY."
                    .to_owned()
            }
            Cause::Other => String::new(),
        };
        Self::Tls {
            call: call.to_owned(),
            reason: tls::explain(error),
            hint: Some(hint).filter(|hint| !hint.is_empty()),
        }
    }

    /// Whether the object does not exist.
    pub fn not_found(&self) -> bool {
        matches!(self, Self::Status { code: 404, .. })
    }

    /// Whether the token does not permit the request.
    pub fn denied(&self) -> bool {
        matches!(self, Self::Status { code: 403, .. })
    }

    /// Whether no agent could be reached.
    pub fn unreachable(&self) -> bool {
        matches!(self, Self::Unreachable { .. })
    }

    /// The error message from the server, without the status code.
    pub fn text(&self) -> Option<&str> {
        match self {
            Self::Status { text, .. } => Some(text),
            _ => None,
        }
    }

    /// What the user can do about it.
    pub fn hints(&self) -> Vec<String> {
        match self {
            Self::Unreachable { address, .. } => vec![
                format!("No agent is reachable at {address}. Is it running?"),
                "Start one with `tumen agent -dev`, or set the address with -address or NOMAD_ADDR."
                    .to_owned(),
            ],
            Self::Tls { hint, .. } => hint.iter().cloned().collect(),
            Self::Authority {
                authority, address, ..
            } => vec![
                "Run the command as root or as the agent's user, or get a copy of the certificate:"
                    .to_owned(),
                format!("  sudo cat {} > ca.pem", authority.display()),
                format!("  export NOMAD_CACERT=ca.pem NOMAD_ADDR={address}"),
            ],
            Self::Status { code: 400, text } if text.contains("to an HTTPS server") => vec![
                "The agent speaks TLS: set its address to https://… with -address or NOMAD_ADDR."
                    .to_owned(),
            ],
            Self::Status { text, .. } if text.contains("No cluster leader") => vec![
                "The agent is reachable, but its cluster has no leader; `tumen server members` lists the servers."
                    .to_owned(),
            ],
            _ => Vec::new(),
        }
    }
}
