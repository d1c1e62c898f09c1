//! Why a request is not answered.

use axum::http::{HeaderValue, Method, Response, StatusCode, header};
use bytes::Bytes;

use tumen_model::text::filter::FilterError;
use tumen_rpc::ApiError;

/// Where Consul has the same error, the text is its own: clients match on some.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConsulError {
    #[error("method {0} not allowed")]
    Method(Method),
    #[error("{path} is not served: Tumen has only the catalog and health of Consul's API{instead}")]
    NotServed { path: String, instead: &'static str },
    #[error("Missing {0}")]
    Missing(&'static str),
    #[error("Invalid {0}")]
    Invalid(&'static str),
    #[error("Cannot specify ?{0} with ?consistent, conflicting semantics.")]
    NotConsistent(&'static str),
    #[error("the parameter {name} is not supported: {reason}")]
    Parameter {
        name: &'static str,
        reason: &'static str,
    },
    #[error("invalid filter: {0}")]
    Filter(#[from] FilterError),
    #[error("No path to datacenter")]
    Datacenter,
    #[error("ACL not found")]
    UnknownToken,
    #[error("the catalog could not be read from the servers in time")]
    NoCatalog,
    #[error(transparent)]
    Servers(#[from] ApiError),
    #[error("could not write the response as JSON: {0}")]
    Json(#[from] serde_json::Error),
}

impl ConsulError {
    fn status(&self) -> StatusCode {
        match self {
            Self::Method(_) => StatusCode::METHOD_NOT_ALLOWED,
            // With 404, clients would take a key or a service for absent.
            Self::NotServed { .. } => StatusCode::NOT_IMPLEMENTED,
            Self::Missing(_)
            | Self::Invalid(_)
            | Self::NotConsistent(_)
            | Self::Parameter { .. }
            | Self::Filter(_) => StatusCode::BAD_REQUEST,
            Self::UnknownToken => StatusCode::FORBIDDEN,
            Self::Datacenter | Self::NoCatalog | Self::Servers(_) | Self::Json(_) => {
                StatusCode::INTERNAL_SERVER_ERROR
            }
        }
    }

    pub(super) fn into_response(self) -> Response<Bytes> {
        let mut response = Response::new(Bytes::from(self.to_string()));
        *response.status_mut() = self.status();
        let headers = response.headers_mut();
        let text = HeaderValue::from_static("text/plain; charset=utf-8");
        headers.insert(header::CONTENT_TYPE, text);
        if matches!(self, Self::Method(_)) {
            headers.insert(header::ALLOW, HeaderValue::from_static("GET"));
        }
        response
    }
}
