//! Requests to Vault's HTTP API.

use std::time::Duration;

use bytes::Bytes;
use hyper::header::HeaderName;
use hyper::{Method, StatusCode};
use serde_json::Value;

use super::Vault;
use tumen_env::net::fetch::{Fetch, Limits, Redirects, Trust};
use tumen_env::net::outgoing::DirectFirst;

/// How long a request may take, and the longest response in bytes.
const LIMITS: Limits = Limits {
    time: Duration::from_secs(30),
    body: 8 << 20,
};

/// Why a request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum VaultError {
    #[error("Vault responded with {status}: {reason}")]
    Refused { status: u16, reason: String },
    #[error("{0}")]
    Unreachable(String),
}

impl VaultError {
    /// Whether the token does not permit the request, which is also so if it has ended.
    pub(super) fn is_forbidden(&self) -> bool {
        matches!(self, Self::Refused { status: 403, .. })
    }

    pub(super) fn is_not_found(&self) -> bool {
        matches!(self, Self::Refused { status: 404, .. })
    }

    /// Whether the request itself was refused, so that it is useless to repeat it.
    pub(super) fn is_final(&self) -> bool {
        matches!(self, Self::Refused { status, .. } if (400..500).contains(status) && *status != 429)
    }
}

/// A request. The path begins after `/v1/`.
pub(super) struct VaultRequest<'a> {
    pub(super) method: Method,
    pub(super) path: &'a str,
    /// Empty: none.
    pub(super) namespace: &'a str,
    /// Empty: none.
    pub(super) token: &'a str,
    pub(super) body: Option<Value>,
}

impl Vault {
    /// Sends a request. An empty response is `null`.
    pub(super) async fn send(&self, request: &VaultRequest<'_>) -> Result<Value, VaultError> {
        let (status, body) = self.fetch(request, LIMITS).await?;
        result(status, &body)
    }

    /// Sends a request and returns the response as it is.
    pub(super) async fn fetch(
        &self,
        request: &VaultRequest<'_>,
        limits: Limits,
    ) -> Result<(StatusCode, Bytes), VaultError> {
        let address = self.config.address.trim_end_matches('/');
        let url = format!("{address}/v1/{}", request.path);
        let headers = [
            ("x-vault-request", "true"),
            ("x-vault-namespace", request.namespace),
            ("x-vault-token", request.token),
        ];
        let headers = headers.into_iter().filter(|(_, value)| !value.is_empty());
        let headers =
            headers.map(|(name, value)| (HeaderName::from_static(name), value.to_string()));
        let fetch = Fetch {
            url: &url,
            method: request.method.clone(),
            headers: headers.collect(),
            body: request
                .body
                .as_ref()
                .map(Value::to_string)
                .unwrap_or_default()
                .into(),
            trust: Trust::Config {
                config: self.tls.clone(),
                server_name: &self.config.server_name,
            },
            // A server that is not the active one redirects to it.
            redirects: Redirects::WithinCluster,
            limits,
            direct_first: DirectFirst::Always,
        };
        fetch.send(&self.env).await.map_err(VaultError::Unreachable)
    }
}

fn result(status: StatusCode, body: &[u8]) -> Result<Value, VaultError> {
    let json = serde_json::from_slice::<Value>(body).unwrap_or_default();
    if status.is_success() {
        return Ok(json);
    }
    let errors = json["errors"].as_array().into_iter().flatten();
    let errors: Vec<&str> = errors.filter_map(Value::as_str).map(str::trim).collect();
    let reason = match errors[..] {
        [] => status.canonical_reason().unwrap_or("error").to_string(),
        _ => errors.join("; "),
    };
    Err(VaultError::Refused {
        status: status.as_u16(),
        reason,
    })
}
