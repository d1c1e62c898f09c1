//! A request in the form in which it is forwarded. Routes are chosen for that form only.

use std::sync::Arc;

use axum::body::Body;
use axum::response::IntoResponse;
use bytes::Bytes;
use hyper::body::Incoming;
use hyper::header::{CONTENT_LENGTH, CONTENT_TYPE, EXPECT, HOST, HeaderValue, TRANSFER_ENCODING};
use hyper::http::request::Parts;
use hyper::http::uri::PathAndQuery;
use hyper::{HeaderMap, Method, Request, Response, StatusCode, Uri, Version};

use super::body::{BodyError, SharedBody};
use super::headers::{FORWARDED_SERVER, forwarded_for, join_cookies, prepare, say_origin};
use crate::http_server::{Client, HEADERS_MAX, without_port};
use crate::routes::path::{NormalPath, PathError};
use crate::routes::rule;
use tumen_env::Clock;

/// A request with a normal path, and without the headers that only a proxy may set. Its headers, with
/// `Host`, are those that an instance gets. Clones share a body that is still arriving.
#[derive(Clone)]
pub(crate) struct Inbound {
    /// The URI is only the encoded `path` and the query.
    pub(super) parts: Parts,
    pub(super) body: SharedBody,
    /// Whether a middleware may have changed the headers.
    pub(super) is_edited: bool,
    path: NormalPath,
    /// Whether a middleware has left nothing of the path, which is then sent as `/`.
    is_emptied: bool,
    /// As the client has written it, with its port; empty if it has named none.
    host: HeaderValue,
    /// The same in small letters, if that differs.
    small_host: Option<Box<str>>,
    /// The address of `client`.
    pub(super) peer: HeaderValue,
    pub(crate) client: Client,
}

/// Why a request is for no route.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Unroutable {
    #[error(transparent)]
    Path(#[from] PathError),
    #[error("the request must have one valid Host header")]
    Host,
    #[error("the request has too many headers")]
    Headers,
    #[error("only 100-continue can be expected")]
    Expectation,
    #[error("the only transfer encoding is chunked")]
    Encoding,
    #[error("CONNECT is not supported")]
    Connect,
    /// `OPTIONS *`, which is no error.
    #[error("the request is about the server itself")]
    AboutServer,
}

impl Inbound {
    pub(crate) fn new(
        request: Request<Incoming>,
        client: Client,
        clock: &Arc<dyn Clock>,
    ) -> Result<Self, Unroutable> {
        let (mut parts, body) = request.into_parts();
        check(&parts)?;
        let host = host_of(&parts).ok_or(Unroutable::Host)?;
        let path = NormalPath::parse(parts.uri.path())?;
        if parts.uri.authority().is_some() || !path.is_encoded_as(parts.uri.path()) {
            write_path(&mut parts.uri, &path)?;
        }
        let peer = client.addr.ip().to_canonical().to_string();
        let peer = HeaderValue::try_from(peer).expect("an address is a valid value");
        let headers = &mut parts.headers;
        // First, so that `Connection` cannot name a header that is added later.
        prepare(headers);
        say_origin(headers, &host, &client, &peer);
        headers.insert(HOST, host.clone());
        if parts.version == Version::HTTP_2 {
            join_cookies(headers);
        }
        let has_capitals = host.as_bytes().iter().any(u8::is_ascii_uppercase);
        let small = || {
            host.to_str()
                .unwrap_or_default()
                .to_ascii_lowercase()
                .into()
        };
        Ok(Self {
            body: SharedBody::new(body, (!is_grpc(&parts)).then_some(clock)),
            parts,
            is_edited: false,
            path,
            is_emptied: false,
            small_host: has_capitals.then(small),
            host,
            peer,
            client,
        })
    }

    /// Tells the instance the name of the machine that forwards the request.
    pub(crate) fn name_server(&mut self, name: &HeaderValue) {
        self.parts.headers.insert(&FORWARDED_SERVER, name.clone());
    }

    pub(crate) fn path(&self) -> &NormalPath {
        &self.path
    }

    /// Changes the path, and keeps the query.
    pub(crate) fn set_path(&mut self, path: NormalPath) -> Result<(), PathError> {
        write_path(&mut self.parts.uri, &path)?;
        (self.path, self.is_emptied) = (path, false);
        Ok(())
    }

    pub(crate) fn empty_path(&mut self) -> Result<(), PathError> {
        self.set_path(NormalPath::rewritten("/")?)?;
        self.is_emptied = true;
        Ok(())
    }

    /// What a middleware changes: unlike [`path`](Self::path), it may be empty.
    pub(crate) fn path_text(&self) -> &str {
        if self.is_emptied {
            ""
        } else {
            self.path.as_str()
        }
    }

    /// The encoded path and the query.
    pub(crate) fn target(&self) -> &str {
        let target = self.parts.uri.path_and_query();
        target.map_or("/", PathAndQuery::as_str)
    }

    /// The host as the client has written it, with its port.
    pub(crate) fn host(&self) -> &str {
        self.host.to_str().unwrap_or_default()
    }

    /// The host in small letters, without its port and a final dot.
    pub(crate) fn host_name(&self) -> &str {
        let host = self.small_host.as_deref().unwrap_or_else(|| self.host());
        without_port(host).trim_end_matches('.')
    }

    pub(crate) fn method(&self) -> &Method {
        &self.parts.method
    }

    pub(crate) fn headers(&self) -> &HeaderMap {
        &self.parts.headers
    }

    pub(crate) fn headers_mut(&mut self) -> &mut HeaderMap {
        self.is_edited = true;
        &mut self.parts.headers
    }

    /// `X-Forwarded-For` as an instance gets it. The client's address is appended after the middlewares.
    pub(crate) fn forwarded_for(&self) -> HeaderValue {
        forwarded_for(self.headers(), &self.peer)
    }

    /// Whether all of the body can still be sent.
    pub(crate) fn is_whole(&self) -> bool {
        self.body.is_whole()
    }

    /// Reads the body, which can then be sent any number of times.
    pub(crate) async fn buffer(&mut self, max: usize) -> Result<Bytes, BodyError> {
        let bytes = self.body.clone().read(max).await?;
        self.parts.headers.remove(EXPECT);
        if !bytes.is_empty() {
            self.parts
                .headers
                .insert(CONTENT_LENGTH, bytes.len().into());
        }
        self.body = SharedBody::Whole(bytes.clone());
        Ok(bytes)
    }

    /// Whether its sender has used TLS, to the ingress or to a trusted proxy.
    pub(crate) fn was_secure(&self) -> bool {
        let said = || self.headers().get("x-forwarded-proto");
        self.client.is_secure
            || self.client.is_trusted && said().is_some_and(|one| one == "https" || one == "wss")
    }

    /// How many bytes the body has, if that is known.
    pub(crate) fn body_size(&self) -> Option<u64> {
        hyper::body::Body::size_hint(&self.body).exact()
    }

    /// Makes the body fail beyond `max` bytes. Returns false if it is known to have more.
    pub(crate) fn limit_body(&self, max: usize) -> bool {
        self.body.limit(max as u64)
    }

    pub(crate) fn extensions(&self) -> &hyper::http::Extensions {
        &self.parts.extensions
    }

    pub(crate) fn for_rules(&self) -> rule::Request<'_> {
        let port = self
            .host()
            .rsplit_once(':')
            .and_then(|(_, port)| port.parse().ok());
        rule::Request {
            host: self.host_name(),
            port: port.unwrap_or_else(|| if self.was_secure() { 443 } else { 80 }),
            method: self.method().as_str(),
            path: &self.path,
            query: self.parts.uri.query().unwrap_or_default(),
            headers: self.headers(),
            client: self.client.addr.ip().to_canonical(),
        }
    }
}

fn check(parts: &Parts) -> Result<(), Unroutable> {
    let has_other = |name, only: &str| {
        let mut values = parts.headers.get_all(name).iter().enumerate();
        values.any(|(at, value)| at > 0 || !value.as_bytes().eq_ignore_ascii_case(only.as_bytes()))
    };
    match parts.method {
        Method::CONNECT => Err(Unroutable::Connect),
        Method::OPTIONS if parts.uri.path() == "*" => Err(Unroutable::AboutServer),
        _ if parts.headers.len() > HEADERS_MAX => Err(Unroutable::Headers),
        _ if has_other(TRANSFER_ENCODING, "chunked") => Err(Unroutable::Encoding),
        _ if has_other(EXPECT, "100-continue") => Err(Unroutable::Expectation),
        _ => Ok(()),
    }
}

/// The host of a request, if it is valid (RFC 9112, 3.2). It may be empty.
fn host_of(parts: &Parts) -> Option<HeaderValue> {
    let mut headers = parts.headers.get_all(HOST).iter();
    let header = headers.next();
    if headers.next().is_some() || header.is_none() && parts.version == Version::HTTP_11 {
        return None;
    }
    let host = match (parts.uri.authority(), header) {
        (Some(authority), _) => {
            HeaderValue::from_str(authority.as_str().rsplit('@').next()?).ok()?
        }
        (None, Some(header)) => header.clone(),
        (None, None) => HeaderValue::from_static(""),
    };
    let is_valid =
        |byte: &u8| byte.is_ascii_alphanumeric() || b".-:_[]~%!$&'()*+,;=".contains(byte);
    host.as_bytes().iter().all(is_valid).then_some(host)
}

/// Whether the body of a request may be a stream of messages, with any time between them.
fn is_grpc(parts: &Parts) -> bool {
    let is_its_type = |kind: &HeaderValue| kind.as_bytes().starts_with(b"application/grpc");
    parts.version == Version::HTTP_2 && parts.headers.get(CONTENT_TYPE).is_some_and(is_its_type)
}

fn write_path(uri: &mut Uri, path: &NormalPath) -> Result<(), PathError> {
    let mut target = path.encoded();
    if let Some(query) = uri.query() {
        target.extend(["?", query]);
    }
    let target = PathAndQuery::try_from(target).map_err(|_| PathError::TooLong)?;
    *uri = target.into();
    Ok(())
}

impl IntoResponse for PathError {
    fn into_response(self) -> Response<Body> {
        Unroutable::Path(self).into_response()
    }
}

impl IntoResponse for Unroutable {
    fn into_response(self) -> Response<Body> {
        let status = match self {
            Self::AboutServer => return Response::default(),
            Self::Path(_) | Self::Host => StatusCode::BAD_REQUEST,
            Self::Headers => StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE,
            Self::Expectation => StatusCode::EXPECTATION_FAILED,
            Self::Encoding => StatusCode::NOT_IMPLEMENTED,
            Self::Connect => StatusCode::METHOD_NOT_ALLOWED,
        };
        (status, format!("{self}\n")).into_response()
    }
}
