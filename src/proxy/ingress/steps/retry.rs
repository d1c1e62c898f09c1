//! Sends a request again.

use std::time::Duration;

use axum::body::Body;
use hyper::{Response, StatusCode};

use super::{Own, Steps, buffering, error};
use crate::forward::{Forwarder, Inbound, Unanswered};
use crate::routes::Backend;
use crate::routes::middleware::Retry;

/// The longest pause between two attempts.
const PAUSE_MAX: Duration = Duration::from_secs(60);

pub(super) async fn forward(
    Steps { env, budget, .. }: &Steps,
    retry: &Retry,
    forwarder: &Forwarder,
    backend: &Backend,
    mut request: Inbound,
) -> Result<Response<Body>, Own> {
    let is_idempotent = !["POST", "PATCH", "LOCK"].contains(&request.method().as_str());
    let by_status = !retry.statuses.is_empty() && (is_idempotent || retry.any_method);
    let _share = if by_status {
        buffering::try_hold(budget, &mut request, retry.body_held).await?
    } else {
        None
    };
    if by_status && !request.limit_body(retry.body_max.unwrap_or(usize::MAX)) {
        return Err(error(
            StatusCode::PAYLOAD_TOO_LARGE,
            "Request body too large\n",
        ));
    }
    let started = env.clock.now();
    for attempt in 1..retry.attempts {
        let response = forwarder.forward(backend, request.clone()).await;
        let unanswered = response.extensions().get::<Unanswered>();
        let status = response.status().as_u16();
        let has_failed = retry.if_unreachable && unanswered.is_some_and(|one| !one.was_sent)
            || by_status && retry.statuses.iter().any(|range| range.contains(&status));
        let is_late = retry
            .timeout
            .is_some_and(|timeout| env.clock.now() - started >= timeout);
        if !has_failed || is_late || !request.is_whole() {
            return Ok(response);
        }
        drop(response);
        // The pauses grow to nearly twice the first.
        let growth = 2_f64.powf((attempt - 1) as f64 / (retry.attempts - 1) as f64);
        env.clock
            .sleep(retry.interval.min(PAUSE_MAX).mul_f64(growth))
            .await;
    }
    Ok(forwarder.forward(backend, request).await)
}
