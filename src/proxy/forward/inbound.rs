//! A request in the form in which it is forwarded. Routes are chosen for that form only.
//!
//! Pure.

use axum::body::Body;
use axum::response::IntoResponse;
use hyper::body::Incoming;
use hyper::http::uri::PathAndQuery;
use hyper::{HeaderMap, Method, Request, Response, StatusCode};

use super::headers::{prepare, say_origin, wants_upgrade};
use crate::http_server::{Client, without_port};
use crate::routes::path::{NormalPath, PathError};
use crate::routes::rule;

/// A request with a normal path, and without the headers that only a proxy may set.
pub(crate) struct Inbound {
    /// Its URI is only the encoded `path` and the query.
    pub(super) request: Request<Incoming>,
    path: NormalPath,
    /// As the client has named it, with its port.
    pub(crate) host: String,
    pub(crate) client: Client,
}

impl Inbound {
    pub(crate) fn new(
        mut request: Request<Incoming>,
        host: String,
        client: Client,
    ) -> Result<Self, PathError> {
        let path = NormalPath::parse(request.uri().path())?;
        // First, so that `Connection` cannot name a header that is added later.
        let is_upgrade = wants_upgrade(request.headers());
        prepare(request.headers_mut(), is_upgrade);
        say_origin(request.headers_mut(), &host, client);
        write_path(&mut request, &path)?;
        Ok(Self {
            request,
            path,
            host,
            client,
        })
    }

    pub(crate) fn path(&self) -> &NormalPath {
        &self.path
    }

    /// Changes the path, and keeps the query.
    pub(crate) fn set_path(&mut self, path: NormalPath) -> Result<(), PathError> {
        write_path(&mut self.request, &path)?;
        self.path = path;
        Ok(())
    }

    /// The encoded path and the query.
    pub(crate) fn target(&self) -> &str {
        let target = self.request.uri().path_and_query();
        target.map_or("/", PathAndQuery::as_str)
    }

    /// The host without its port and a final dot.
    pub(crate) fn host_name(&self) -> &str {
        without_port(&self.host).trim_end_matches('.')
    }

    pub(crate) fn method(&self) -> &Method {
        self.request.method()
    }

    pub(crate) fn headers(&self) -> &HeaderMap {
        self.request.headers()
    }

    pub(crate) fn headers_mut(&mut self) -> &mut HeaderMap {
        self.request.headers_mut()
    }

    pub(crate) fn for_rules(&self) -> rule::Request<'_> {
        rule::Request {
            host: self.host_name(),
            method: self.method().as_str(),
            path: &self.path,
            query: self.request.uri().query().unwrap_or_default(),
            headers: self.headers(),
            client: self.client.addr.ip().to_canonical(),
        }
    }
}

fn write_path(request: &mut Request<Incoming>, path: &NormalPath) -> Result<(), PathError> {
    let mut target = path.encoded();
    if let Some(query) = request.uri().query() {
        target.extend(["?", query]);
    }
    let target = PathAndQuery::try_from(target).map_err(|_| PathError::TooLong)?;
    *request.uri_mut() = target.into();
    Ok(())
}

impl IntoResponse for PathError {
    fn into_response(self) -> Response<Body> {
        (StatusCode::BAD_REQUEST, format!("{self}\n")).into_response()
    }
}
