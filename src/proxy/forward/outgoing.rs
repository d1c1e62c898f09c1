//! A request on its way to an instance, and what the client gets of the response.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use futures_util::FutureExt;
use hyper::body::Body as _;
use hyper::ext::{ReasonPhrase, on_informational};
use hyper::header::{
    CONTENT_LENGTH, EXPECT, HOST, HeaderValue, PROXY_AUTHORIZATION, TRAILER, TRANSFER_ENCODING,
    UPGRADE,
};
use hyper::http::request::Parts;
use hyper::http::uri::{PathAndQuery, Scheme};
use hyper::{Method, Request, Response, StatusCode, Uri, Version};
use tokio_util::sync::CancellationToken;

use super::body::{SentBody, SharedBody};
use super::headers::remove_hop_by_hop;
use tumen_env::{Clock, timeout};

/// How long a body waits for `100 Continue`, which not all servers send.
const CONSENT_MAX: Duration = Duration::from_secs(1);
/// The size of a request that a machine takes even if its program reads nothing.
const SMALL: u64 = 16 << 10;

/// What is sent, to one instance after the other.
pub(super) struct Outgoing {
    /// Without `Host`, each instance gets its own address as that.
    pub(super) parts: Parts,
    body: SharedBody,
}

impl Outgoing {
    pub(super) fn new(mut parts: Parts, body: SharedBody) -> Self {
        let headers = &mut parts.headers;
        headers.remove(PROXY_AUTHORIZATION);
        if headers.get(HOST).is_some_and(HeaderValue::is_empty) {
            headers.remove(HOST);
        }
        // Only the body says how long it is, whatever a middleware has set.
        let expects_body = matches!(parts.method, Method::POST | Method::PUT | Method::PATCH);
        match body.size_hint().exact() {
            Some(length) if length > 0 || expects_body => {
                headers.insert(CONTENT_LENGTH, length.into())
            }
            _ => headers.remove(CONTENT_LENGTH),
        };
        Self { parts, body }
    }

    pub(super) fn body(&self) -> &SharedBody {
        &self.body
    }

    /// The protocol that it asks to change to.
    pub(super) fn upgrade(&self) -> Option<&HeaderValue> {
        self.parts.headers.get(UPGRADE)
    }

    /// Whether it does no harm if instances get it twice.
    pub(super) fn is_repeatable(&self) -> bool {
        let mut keys = ["idempotency-key", "x-idempotency-key"].into_iter();
        self.parts.method.is_safe() || keys.any(|key| self.parts.headers.contains_key(key))
    }

    /// Whether it fits into the buffer of any socket.
    pub(super) fn is_small(&self) -> bool {
        let headers = self.parts.headers.iter();
        let head: usize = headers
            .map(|(name, value)| name.as_str().len() + value.len())
            .sum();
        let head = head
            + self
                .parts
                .uri
                .path_and_query()
                .map_or(0, |target| target.as_str().len());
        let body = self.body.size_hint().exact();
        body.is_some_and(|body| body.saturating_add(head as u64) <= SMALL)
    }

    fn request(&self) -> Request<SentBody> {
        let mut request = Request::new(SentBody {
            body: self.body.clone(),
            consent: None,
        });
        *request.method_mut() = self.parts.method.clone();
        *request.headers_mut() = self.parts.headers.clone();
        request
    }

    pub(super) fn for_http1(
        &self,
        address: &str,
        clock: &Arc<dyn Clock>,
    ) -> hyper::http::Result<Request<SentBody>> {
        let mut request = self.request();
        *request.uri_mut() = self.target().into();
        let headers = request.headers_mut();
        if !headers.contains_key(HOST) {
            headers.insert(HOST, address.try_into()?);
        }
        // Or hyper sends a GET without its body.
        if self.body.size_hint().exact().is_none() {
            headers.insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
        }
        if headers.contains_key(EXPECT) {
            let (agreed, clock) = (CancellationToken::new(), clock.clone());
            let consent = agreed.clone().cancelled_owned();
            let consent = async move { timeout(&*clock, CONSENT_MAX, consent).await };
            request.body_mut().consent = Some(consent.map(drop).boxed());
            on_informational(&mut request, move |response| {
                if response.status() == StatusCode::CONTINUE {
                    agreed.cancel();
                }
            });
        }
        Ok(request)
    }

    pub(super) fn for_http2(
        &self,
        address: &str,
        scheme: Scheme,
    ) -> hyper::http::Result<Request<SentBody>> {
        let mut request = self.request();
        let host = request.headers_mut().remove(HOST);
        let host = host
            .as_ref()
            .map_or(address.as_bytes(), HeaderValue::as_bytes);
        let uri = Uri::builder().scheme(scheme).authority(host);
        *request.uri_mut() = uri.path_and_query(self.target()).build()?;
        *request.version_mut() = Version::HTTP_2;
        Ok(request)
    }

    fn target(&self) -> PathAndQuery {
        let target = self.parts.uri.path_and_query().cloned();
        target.unwrap_or_else(|| PathAndQuery::from_static("/"))
    }
}

/// Removes from a response what is about the connection to the instance.
pub(super) fn detach(response: &mut Response<Body>) {
    *response.version_mut() = Version::HTTP_11;
    if response.status().canonical_reason().is_some() {
        response.extensions_mut().remove::<ReasonPhrase>();
    }
    let headers = response.headers_mut();
    if headers.contains_key(TRANSFER_ENCODING) {
        headers.remove(CONTENT_LENGTH);
    } else if headers.contains_key(CONTENT_LENGTH) {
        headers.remove(TRAILER);
    }
    remove_hop_by_hop(headers);
}
