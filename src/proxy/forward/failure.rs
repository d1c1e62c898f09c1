//! Why an instance has not responded.

use std::error::Error;
use std::io;

use axum::body::Body;
use hyper::client::conn::TrySendError;
use hyper::{Response, StatusCode};

use crate::connector::ConnectError;
use tumen_model::error_chain;

/// Why there is no response.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error(transparent)]
    Connect(#[from] ConnectError),
    /// The instance has not seen the request.
    #[error("{0}")]
    Unsent(String),
    /// It may have seen it, as with the following ones.
    #[error("{0}")]
    NoResponse(String),
    #[error("its machine does not answer")]
    Dead,
    #[error("it takes longer than responseHeaderTimeout")]
    Slow,
    #[error("{0}")]
    Malformed(String),
    #[error("it changes to a protocol that was not asked for")]
    OtherProtocol,
}

/// Marks a response that stands for that of an instance.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Unanswered {
    /// Whether an instance may have seen the request.
    pub(crate) was_sent: bool,
    /// Whether that does no harm.
    pub(crate) is_repeatable: bool,
}

impl Failure {
    /// Whether the instance may have seen the request.
    pub(super) fn was_sent(&self) -> bool {
        !matches!(self, Self::Connect(_) | Self::Unsent(_))
    }

    /// Whether it is about this request, and the instance works.
    pub(super) fn is_final(&self) -> bool {
        matches!(self, Self::Slow | Self::Malformed(_) | Self::OtherProtocol)
    }

    pub(super) fn response(&self, unanswered: Unanswered) -> Response<Body> {
        let status = match self {
            Self::Connect(ConnectError::TimedOut) | Self::Dead | Self::Slow => {
                StatusCode::GATEWAY_TIMEOUT
            }
            _ => StatusCode::BAD_GATEWAY,
        };
        let mut response = Response::new(status.canonical_reason().unwrap_or_default().into());
        *response.status_mut() = status;
        response.extensions_mut().insert(unanswered);
        response
    }
}

impl From<hyper::http::Error> for Failure {
    fn from(error: hyper::http::Error) -> Self {
        Self::Unsent(error.to_string())
    }
}

impl<T> From<TrySendError<T>> for Failure {
    fn from(mut error: TrySendError<T>) -> Self {
        let is_returned = error.take_message().is_some();
        let error = error.into_error();
        let causes = || std::iter::successors(error.source(), |cause| (*cause).source());
        let http2 = causes().find_map(|cause| cause.downcast_ref::<h2::Error>());
        let io = causes().find_map(|cause| cause.downcast_ref::<io::Error>());
        let io = io.or_else(|| http2?.get_io());
        if is_returned || http2.is_some_and(is_turned_away) {
            Self::Unsent(error_chain(&error))
        } else if error.is_parse() {
            Self::Malformed(error_chain(&error))
        } else if io.is_some_and(|io| io.kind() == io::ErrorKind::TimedOut) {
            Self::Dead
        } else {
            Self::NoResponse(error_chain(&error))
        }
    }
}

/// Whether a server says that it has not begun with a request (RFC 9113, 8.7).
fn is_turned_away(error: &h2::Error) -> bool {
    let is_leaving = error.is_go_away() && error.reason() == Some(h2::Reason::NO_ERROR);
    error.is_remote() && (is_leaving || error.reason() == Some(h2::Reason::REFUSED_STREAM))
}
