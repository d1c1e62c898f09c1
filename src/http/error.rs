//! Error responses: an HTTP status and a text.
//!
//! Nomad's clients match on the texts, so these have no trailing newline.

use axum::body::Body;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;

use tumen_rpc::{AgentError, ApiError, NodeError};

use super::respond::Meta;

/// A failed request.
#[derive(Debug)]
pub(crate) struct HttpError {
    pub status: StatusCode,
    pub text: String,
    /// Set if a read found no object.
    pub meta: Option<Meta>,
    /// When a busy agent may be asked again, in seconds.
    pub retry_after: u64,
}

impl HttpError {
    pub(crate) fn new(status: StatusCode, text: impl Into<String>) -> Self {
        Self {
            status,
            text: text.into(),
            meta: None,
            retry_after: 1,
        }
    }

    pub(crate) fn bad_request(text: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, text)
    }

    pub(crate) fn not_found(text: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, text)
    }

    /// 500, which Nomad's API returns for most errors, including rejected requests.
    pub(crate) fn failed(text: impl Into<String>) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, text)
    }

    /// The caller may not do this.
    pub(crate) fn denied() -> Self {
        ApiError::Denied.into()
    }

    pub(crate) fn method() -> Self {
        Self::new(StatusCode::METHOD_NOT_ALLOWED, "Invalid method")
    }

    /// An unknown path; the text is empty.
    pub(crate) fn no_such_path() -> Self {
        Self::not_found("")
    }

    /// A feature of Nomad's API that Tumen does not support.
    pub(crate) fn unavailable(what: &str) -> Self {
        Self::new(
            StatusCode::NOT_IMPLEMENTED,
            format!("{what} is not available in Tumen"),
        )
    }

    /// A read found no object; `meta` has the index of the read.
    pub(crate) fn missing(text: impl Into<String>, meta: Meta) -> Self {
        Self {
            meta: Some(meta),
            ..Self::not_found(text)
        }
    }

    /// Changes 404 to 500, with which Nomad's writes report a missing object.
    pub(crate) fn missing_is_500(mut self) -> Self {
        if self.status == StatusCode::NOT_FOUND {
            self.status = StatusCode::INTERNAL_SERVER_ERROR;
        }
        self
    }

    /// Names the agent's region in the refusal to delete something that is in use. The servers write
    /// `global` there, because the state does not know its region.
    pub(crate) fn in_region(mut self, region: &str) -> Self {
        let named = format!("in regions: [{region}]");
        self.text = self.text.replace("in regions: [global]", &named);
        self
    }

    pub(crate) fn into_response(self) -> Response {
        let empty = self.text.is_empty();
        let mut response = Response::new(Body::from(self.text));
        *response.status_mut() = self.status;
        if !empty {
            response.headers_mut().insert(
                header::CONTENT_TYPE,
                HeaderValue::from_static("text/plain; charset=utf-8"),
            );
        }
        if let Some(meta) = self.meta {
            meta.write(response.headers_mut());
        }
        if is_busy(self.status) {
            let seconds = HeaderValue::from(self.retry_after);
            response.headers_mut().insert(header::RETRY_AFTER, seconds);
        }
        response
    }

    /// The raw response, for a connection that hyper does not serve.
    pub(crate) fn into_bytes(self) -> Vec<u8> {
        let retry = if is_busy(self.status) {
            format!("Retry-After: {}\r\n", self.retry_after)
        } else {
            String::new()
        };
        let (status, text) = (self.status, self.text);
        format!(
            "HTTP/1.1 {status}\r\nContent-Type: text/plain; charset=utf-8\r\n\
             Content-Length: {}\r\n{retry}Connection: close\r\n\r\n{text}",
            text.len()
        )
        .into_bytes()
    }
}

/// Whether the client should retry soon.
fn is_busy(status: StatusCode) -> bool {
    status == StatusCode::TOO_MANY_REQUESTS || status == StatusCode::SERVICE_UNAVAILABLE
}

impl From<ApiError> for HttpError {
    fn from(error: ApiError) -> Self {
        let status = match &error {
            ApiError::NotFound(_) => StatusCode::NOT_FOUND,
            ApiError::BadRequest(_) => StatusCode::BAD_REQUEST,
            ApiError::Denied => StatusCode::FORBIDDEN,
            ApiError::Busy(_) => StatusCode::TOO_MANY_REQUESTS,
            ApiError::Unsupported(_) => StatusCode::NOT_IMPLEMENTED,
            ApiError::NoLeader
            | ApiError::NotLeader { .. }
            | ApiError::Refused(_)
            | ApiError::Unknown(_)
            | ApiError::Unavailable(_)
            | ApiError::Stopped(_) => StatusCode::INTERNAL_SERVER_ERROR,
        };
        let text = match error {
            ApiError::NotLeader { .. } => ApiError::NoLeader.to_string(),
            other => other.to_string(),
        };
        Self::new(status, text)
    }
}

impl From<NodeError> for HttpError {
    fn from(error: NodeError) -> Self {
        let status = match &error {
            NodeError::NotFound(_) | NodeError::NoPath => StatusCode::NOT_FOUND,
            NodeError::BadRequest(_) => StatusCode::BAD_REQUEST,
            NodeError::Denied(_) => StatusCode::FORBIDDEN,
            NodeError::Failed(_) => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Self::new(status, error.to_string())
    }
}

impl From<AgentError> for HttpError {
    fn from(error: AgentError) -> Self {
        let status = match &error {
            AgentError::Failed(_) => StatusCode::INTERNAL_SERVER_ERROR,
            AgentError::NotServer | AgentError::NotClient => StatusCode::NOT_IMPLEMENTED,
            AgentError::NoSuchMember(_) => StatusCode::NOT_FOUND,
        };
        Self::new(status, error.to_string())
    }
}
