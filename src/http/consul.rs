//! The port for programs that ask Consul.
//!
//! Its connections and requests pass all checks of the agent's own API. Then they go to a
//! [`ConsulApi`] instead of the routes, so that none of those can be reached there.

use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::http::Request;
use axum::response::Response;
use futures_util::future::BoxFuture;

use super::context::Ctx;
use super::error::HttpError;
use super::pretty_json::indent;
use tumen_model::Caller;

/// Waits until the request of a caller can be answered.
pub type ConsulApi =
    Arc<dyn Fn(Request<()>, Caller) -> BoxFuture<'static, ConsulResponse> + Send + Sync>;

/// Builds the response.
pub type ConsulResponse = Box<dyn FnOnce() -> Response<Bytes> + Send>;

/// Handles a request.
pub(super) async fn dispatch(api: &ConsulApi, ctx: &Ctx) -> Result<Response, HttpError> {
    let request = Request::builder()
        .method(&ctx.method)
        .uri(format!("{}?{}", ctx.path, ctx.raw_query));
    let mut request = (request.body(())).map_err(|e| HttpError::bad_request(e.to_string()))?;
    request.headers_mut().clone_from(&ctx.headers);
    let answer = api(request, ctx.caller.clone());
    let Some(respond) = ctx.token.run_until_cancelled(answer).await else {
        return Err(HttpError::failed("the agent is shutting down"));
    };
    let (clock, limit) = (&*ctx.app.env.clock, ctx.app.limits.queue_timeout);
    ctx.response_budget.wait_for_capacity(clock, limit).await?;
    let mut response = respond();
    if ctx.params.pretty() && response.status().is_success() {
        *response.body_mut() = indent(response.body()).into();
    }
    Ok(response.map(Body::from))
}
