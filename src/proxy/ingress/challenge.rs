//! Proves to an authority that the cluster has a host.
//!
//! The answers for HTTP-01 and TLS-ALPN-01 are in the cluster's variables, so any ingress can give them.

use std::fmt;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::Method;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE};
use instant_acme::{ChallengeType, KeyAuthorization};
use jiff::Timestamp;
use sha2::{Digest, Sha256};

use super::acme::{Acme, AcmeError};
use super::variables::{self, to_items};
use tumen_env::Env;
use tumen_env::net::fetch::{Fetch, Limits};
use tumen_env::tls::{self, Hello, Identity, Lifetime, ServerConfig};
use tumen_model::error_chain;
use tumen_rpc::api::{Api, ApiError};

/// Below it, each variable has the item `answer` for one challenge.
const CHALLENGES: &str = "ingress/acme/challenges/";
/// The path of requests for HTTP-01. The token follows.
pub(super) const HTTP_PATH: &str = "/.well-known/acme-challenge/";
/// The protocol of connections for TLS-ALPN-01.
const ALPN: &[u8] = b"acme-tls/1";
/// How long a webhook may take.
const WEBHOOK_MAX: Duration = Duration::from_secs(30);

/// How the authority checks a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Challenge {
    /// With a request to port 80.
    Http,
    /// With a TLS handshake at port 443.
    TlsAlpn,
    /// With a TXT record; the only way for wildcards.
    Dns(DnsWebhook),
}

/// A server that adds and removes TXT records.
#[derive(Clone, PartialEq, Eq)]
pub struct DnsWebhook {
    pub url: String,
    /// `USER:PASSWORD`, for basic authentication.
    pub credentials: Option<String>,
    /// How long a new record takes to reach all name servers of its zone.
    pub delay: Duration,
}

impl fmt::Debug for DnsWebhook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "DnsWebhook({}, {:?})", self.url, self.delay)
    }
}

/// An answer, and where the authority finds it.
pub(super) enum Answer<'a> {
    Variable {
        path: String,
        value: String,
    },
    Record {
        webhook: &'a DnsWebhook,
        name: String,
        value: String,
    },
}

impl Challenge {
    pub(super) fn kind(&self) -> ChallengeType {
        match self {
            Self::Http => ChallengeType::Http01,
            Self::TlsAlpn => ChallengeType::TlsAlpn01,
            Self::Dns(_) => ChallengeType::Dns01,
        }
    }

    /// How long it takes until the authority can see an answer.
    pub(super) fn delay(&self) -> Duration {
        match self {
            Self::Http | Self::TlsAlpn => Duration::ZERO,
            Self::Dns(webhook) => webhook.delay,
        }
    }

    /// Whether it can prove that the cluster has this host or wildcard.
    pub(super) fn can_prove(&self, host: &str) -> bool {
        !host.starts_with("*.") || matches!(self, Self::Dns(_))
    }

    pub(super) fn answer(&self, host: &str, token: &str, key: &KeyAuthorization) -> Answer<'_> {
        let variable = |path| Answer::Variable {
            path,
            value: key.as_str().to_string(),
        };
        match self {
            Self::Http => variable(format!("{CHALLENGES}{token}")),
            Self::TlsAlpn => variable(path_for_host(host)),
            Self::Dns(webhook) => Answer::Record {
                webhook,
                name: format!("_acme-challenge.{}.", host.trim_start_matches("*.")),
                value: key.dns_value(),
            },
        }
    }
}

impl Answer<'_> {
    pub(super) async fn publish(&self, acme: &Acme) -> Result<(), AcmeError> {
        match self {
            Self::Variable { path, value } => Ok(acme
                .put(path, None, to_items([("answer", value.clone())]))
                .await?),
            Self::Record {
                webhook,
                name,
                value,
            } => webhook.post(&acme.env, "present", name, value).await,
        }
    }

    pub(super) async fn remove(&self, acme: &Acme) -> Result<(), AcmeError> {
        match self {
            Self::Variable { path, .. } => Ok(acme.delete(path).await?),
            Self::Record {
                webhook,
                name,
                value,
            } => webhook.post(&acme.env, "cleanup", name, value).await,
        }
    }
}

impl DnsWebhook {
    async fn post(
        &self,
        env: &Env,
        action: &str,
        name: &str,
        value: &str,
    ) -> Result<(), AcmeError> {
        let url = format!("{}/{action}", self.url.trim_end_matches('/'));
        let mut headers = vec![(CONTENT_TYPE, "application/json".to_string())];
        if let Some(credentials) = &self.credentials {
            headers.push((
                AUTHORIZATION,
                format!("Basic {}", STANDARD.encode(credentials)),
            ));
        }
        let record = serde_json::json!({ "fqdn": name, "value": value });
        let fetch = Fetch {
            url: &url,
            method: Method::POST,
            headers,
            body: record.to_string().into(),
            limits: Limits {
                time: WEBHOOK_MAX,
                ..Limits::default()
            },
            ..Fetch::default()
        };
        match fetch.send(env).await.map_err(AcmeError::Webhook)? {
            (status, _) if status.is_success() => Ok(()),
            (status, _) => Err(AcmeError::Webhook(format!("{url} responded with {status}"))),
        }
    }
}

/// Hosts may be longer than the paths of variables.
fn path_for_host(host: &str) -> String {
    format!("{CHALLENGES}hosts/{:x}", Sha256::digest(host))
}

async fn stored_answer(api: &dyn Api, path: &str) -> Result<Option<String>, ApiError> {
    Ok(variables::items(api, path).await?.0.remove("answer"))
}

/// The answer for HTTP-01, if there is a challenge with this token.
pub(super) async fn http_answer(api: &dyn Api, token: &str) -> Option<String> {
    let is_token = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
    if token.is_empty() || !token.chars().all(is_token) {
        return None;
    }
    let path = format!("{CHALLENGES}{token}");
    stored_answer(api, &path).await.ok().flatten()
}

/// The configuration that answers TLS-ALPN-01, if the client asks for that and its host has a challenge.
pub(super) async fn tls_answer(
    api: &dyn Api,
    hello: &Hello,
    now: Timestamp,
) -> Result<Option<ServerConfig>, String> {
    if hello.protocols != [ALPN] {
        return Ok(None);
    }
    let answer = stored_answer(api, &path_for_host(&hello.host)).await;
    let Some(answer) = answer.map_err(|error| error_chain(&error))? else {
        return Ok(None);
    };
    let identity = Identity::for_challenge(&hello.host, &answer, Lifetime::days(now, 1));
    let identity = identity.map_err(|error| error.to_string())?;
    let mut config = tls::server_for_hosts(move |_| Some(identity.clone()));
    config.alpn_protocols = vec![ALPN.to_vec()];
    Ok(Some(config))
}
