//! Reads bodies before they are passed on, and limits their size.

use axum::body::Body;
use axum::response::IntoResponse;
use bytes::Bytes;
use http_body_util::Limited;
use hyper::body::Body as _;
use hyper::{Response, StatusCode};

use super::budget::{Budget, Share};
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

/// Reads a body of up to `held` bytes, if there is room for it.
pub(super) async fn try_hold(
    budget: &Budget,
    request: &mut Inbound,
    held: usize,
) -> Result<Option<Share>, Own> {
    let share = budget.take(request.body_size(), held);
    if share.is_some() {
        hold(request, held).await?;
    }
    Ok(share)
}

pub(super) async fn request(
    budget: &Budget,
    sizes: &Buffering,
    request: &mut Inbound,
) -> Result<Option<Share>, Own> {
    let max = sizes.request_max.unwrap_or(usize::MAX);
    let share = try_hold(budget, request, sizes.request_held.min(max)).await?;
    if !request.limit_body(max) {
        return Err(with_reason(StatusCode::PAYLOAD_TOO_LARGE).into());
    }
    Ok(share)
}

pub(super) async fn response(
    budget: &Budget,
    sizes: &Buffering,
    response: Response<Body>,
) -> Response<Body> {
    if response.body().is_end_stream() {
        return response;
    }
    let (parts, body) = response.into_parts();
    let max = sizes.response_max.unwrap_or(usize::MAX);
    let held = sizes.response_held.min(max);
    let body = match budget.take(body.size_hint().exact(), held) {
        Some(share) => Held::read(body, held).await.with(share),
        None => Held::read(body, 0).await,
    };
    let size = body.size_hint().lower().max(body.start().len() as u64);
    if size > max as u64 || body.is_broken() {
        return with_reason(StatusCode::INTERNAL_SERVER_ERROR);
    }
    Response::from_parts(parts, Body::new(Limited::new(body, max)))
}
