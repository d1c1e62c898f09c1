//! Sends the requests of the protocol, and says why one has failed.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use http_body_util::{BodyExt, Full};
use hyper::header::{RETRY_AFTER, USER_AGENT};
use hyper::{HeaderMap, Response, StatusCode};
use instant_acme::{Account, AccountBuilder, BodyWrapper, BytesResponse, Error, HttpClient};
use jiff::Timestamp;
use jiff::fmt::rfc2822::DateTimeParser;
use parking_lot::Mutex;

use super::AcmeConfig;
use crate::ingress::variables::VariableError;
use tumen_env::Env;
use tumen_env::net::fetch::{Fetch, Trust};
use tumen_model::error_chain;

/// Why there is no certificate.
#[derive(Debug, thiserror::Error)]
pub(in crate::ingress) enum AcmeError {
    #[error("the CA cannot be reached: {0}")]
    Unreachable(String),
    #[error("the CA responded with {status}: {detail}")]
    Refused {
        status: StatusCode,
        /// The type of the problem (RFC 8555, 6.7) without its prefix; empty: the CA names none.
        kind: String,
        detail: String,
        retry_after: Option<Duration>,
    },
    #[error("the CA could not validate the host: {0}")]
    Invalid(String),
    #[error("the CA does not offer this challenge")]
    NoChallenge,
    #[error("the CA has issued a certificate that is not for the host, or due for renewal already")]
    Useless,
    #[error("the DNS webhook has failed: {0}")]
    Webhook(String),
    #[error("it took too long")]
    TimedOut,
    #[error(transparent)]
    Variable(#[from] VariableError),
    #[error("{0}")]
    Protocol(String),
}

impl AcmeError {
    /// Whether the CA has refused a request with one of these problems.
    pub(super) fn is(&self, kinds: &[&str]) -> bool {
        matches!(self, Self::Refused { kind, .. } if kinds.contains(&kind.as_str()))
    }

    /// Whether the request was not at fault, since a server does not work.
    pub(super) fn is_outage(&self) -> bool {
        match self {
            Self::Refused { status, .. } => status.is_server_error(),
            Self::Unreachable(_) | Self::TimedOut | Self::Variable(_) => true,
            _ => false,
        }
    }

    /// Whether no other request should follow at once.
    pub(super) fn asks_to_wait(&self) -> bool {
        let is_limit = matches!(self, Self::Refused { status, .. } if status.as_u16() == 429);
        is_limit || self.is(&["rateLimited"]) || self.is_outage()
    }

    pub(super) fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::Refused { retry_after, .. } => *retry_after,
            _ => None,
        }
    }
}

/// For one request at a time.
#[derive(Clone)]
pub(super) struct Client {
    env: Env,
    config: Arc<AcmeConfig>,
    /// What the library does not pass on about the last request.
    last: Arc<Mutex<Last>>,
}

#[derive(Clone)]
enum Last {
    Succeeded,
    Unanswered,
    Refused(StatusCode, Option<Duration>),
}

impl Client {
    pub(super) fn new(env: &Env, config: &Arc<AcmeConfig>) -> Self {
        Self {
            env: env.clone(),
            config: config.clone(),
            last: Arc::new(Mutex::new(Last::Succeeded)),
        }
    }

    pub(super) fn builder(&self) -> AccountBuilder {
        Account::builder_with_http(Box::new(self.clone()))
    }

    /// A read that needs no account.
    pub(super) async fn get(&self, url: &str) -> Result<Response<Bytes>, AcmeError> {
        let fetch = Fetch {
            url,
            trust: Trust::Authorities(&self.config.trusted),
            ..Fetch::default()
        };
        let response = fetch.response(&self.env).await;
        response.map_err(AcmeError::Unreachable)
    }

    /// An error of the library, with what is known about the request that caused it.
    pub(super) fn explain(&self, error: &Error) -> AcmeError {
        let last = self.last.lock().clone();
        match (last, error) {
            (_, Error::Unsupported(_)) => AcmeError::Protocol(error_chain(error)),
            (Last::Unanswered, _) => AcmeError::Unreachable(error_chain(error)),
            (Last::Refused(status, retry_after), error) => {
                let (kind, detail) = match error {
                    Error::Api(problem) => (problem.r#type.as_deref(), describe(problem)),
                    _ => (None, "it gives no reason".to_string()),
                };
                let kind = kind.and_then(|kind| kind.strip_prefix("urn:ietf:params:acme:error:"));
                AcmeError::Refused {
                    status,
                    kind: kind.unwrap_or_default().to_string(),
                    detail,
                    retry_after,
                }
            }
            (Last::Succeeded, Error::Api(problem)) => AcmeError::Invalid(describe(problem)),
            (Last::Succeeded, error) => AcmeError::Protocol(error_chain(error)),
        }
    }
}

pub(super) fn describe(problem: &instant_acme::Problem) -> String {
    let text = problem.to_string();
    let text = text.strip_prefix("API error").unwrap_or(&text);
    text.trim_start_matches([':', ' ']).to_string()
}

/// The header `Retry-After`, which is a number of seconds or a date (RFC 9110, 10.2.3).
pub(super) fn retry_after(headers: &HeaderMap, now: Timestamp) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    if let Ok(seconds) = text.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = DateTimeParser::new().parse_timestamp(text).ok()?;
    Some(date.duration_since(now).try_into().unwrap_or_default())
}

impl HttpClient for Client {
    fn request(
        &self,
        request: hyper::Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, Error>> + Send>> {
        let Self { env, config, last } = self.clone();
        async move {
            let (mut parts, body) = request.into_parts();
            parts.headers.remove(USER_AGENT); // the program names itself
            let body = body.collect().await.map(|body| body.to_bytes());
            let headers = parts
                .headers
                .iter()
                .filter_map(|(name, value)| Some((name.clone(), value.to_str().ok()?.to_string())));
            let fetch = Fetch {
                url: &parts.uri.to_string(),
                method: parts.method,
                headers: headers.collect(),
                body: body.unwrap_or_default(),
                trust: Trust::Authorities(&config.trusted),
                ..Fetch::default()
            };
            let response = fetch.response(&env).await;
            *last.lock() = match &response {
                Ok(response) if response.status().as_u16() < 400 => Last::Succeeded,
                Ok(response) => {
                    let wait = retry_after(response.headers(), super::now(&env));
                    Last::Refused(response.status(), wait)
                }
                Err(_) => Last::Unanswered,
            };
            let response = response.map_err(|reason| Error::Other(reason.into()))?;
            Ok(response.map(Full::new).into())
        }
        .boxed()
    }
}
