//! Reads bodies before they are passed on, and limits their size.

use axum::body::Body;
use axum::response::IntoResponse;
use bytes::Bytes;
use http_body_util::Limited;
use hyper::body::Body as _;
use hyper::{Response, StatusCode};

use super::held::Held;
use super::{Own, with_reason};
use crate::forward::{BodyError, Inbound};
use crate::routes::middleware::Buffering;

/// The whole body of a request. `None`: it is larger, and can still be forwarded.
pub(super) async fn hold(request: &mut Inbound, max: usize) -> Result<Option<Bytes>, Own> {
    match request.buffer(max).await {
        Ok(body) => Ok(Some(body)),
        Err(BodyError::TooLarge) => Ok(None),
        Err(error) => Err(error.into_response().into()),
    }
}

/// Reads a body of up to `held` bytes. Returns false if it is known to have more than `max`; else it
/// breaks off there.
pub(super) async fn limit(
    request: &mut Inbound,
    held: usize,
    max: Option<usize>,
) -> Result<bool, Own> {
    let max = max.unwrap_or(usize::MAX);
    hold(request, held.min(max)).await?;
    Ok(request.limit_body(max))
}

pub(super) async fn request(sizes: &Buffering, request: &mut Inbound) -> Result<(), Own> {
    if limit(request, sizes.request_held, sizes.request_max).await? {
        return Ok(());
    }
    Err(with_reason(StatusCode::PAYLOAD_TOO_LARGE).into())
}

pub(super) async fn response(sizes: &Buffering, response: Response<Body>) -> Response<Body> {
    if response.body().is_end_stream() {
        return response;
    }
    let (parts, body) = response.into_parts();
    let max = sizes.response_max.unwrap_or(usize::MAX);
    let body = Held::read(body, sizes.response_held.min(max)).await;
    let size = body.size_hint().lower().max(body.start().len() as u64);
    if size > max as u64 || body.is_broken() {
        return with_reason(StatusCode::INTERNAL_SERVER_ERROR);
    }
    Response::from_parts(parts, Body::new(Limited::new(body, max)))
}
