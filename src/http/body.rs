//! Reads the bodies of requests, within the limits of size, time and memory.

use std::net::IpAddr;
use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody};
use axum::http::StatusCode;
use http_body_util::BodyExt;

use tumen_env::{Clock, timeout};
use tumen_model::{Access, Caller};
use tumen_rpc::frame::RESPONSE_MAX;
use tumen_rpc::{ApiError, Query, Read};

use super::body_budget::{BodyBudget, BodyMemory};
use super::error::HttpError;
use super::{App, Limits};

const SNAPSHOT_PATH: &str = "/v1/operator/snapshot";
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(600);

/// How long a body waits for the servers to confirm its token. After that it is a stranger's.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// Reads the bodies of all requests of a listener.
pub(super) struct BodyReader {
    /// For callers with a valid token, and for all where access is not controlled.
    known: BodyBudget,
    /// For the others, who may be signing in, or have a token of another region.
    strangers: BodyBudget,
}

impl BodyReader {
    pub(super) fn new(limits: &Limits) -> Self {
        Self {
            known: BodyBudget::new(limits.bodies_max),
            strangers: BodyBudget::new(limits.bodies_max / 4),
        }
    }

    /// Reads a body, and returns it with its memory. `app` acts in the name of `caller`.
    pub(super) async fn read(
        &self,
        app: &App,
        (caller, from): (&Caller, IpAddr),
        path: &str,
        body: Body,
    ) -> Result<(Bytes, Option<BodyMemory>), HttpError> {
        if body.is_end_stream() {
            return Ok((Bytes::new(), None));
        }
        let (limits, is_snapshot) = (&app.limits, path == SNAPSHOT_PATH);
        let checked = check(app, caller, is_snapshot).await;
        let mut reading = Reading {
            clock: &*app.env.clock,
            budget: match checked {
                Ok(()) => &self.known,
                Err(_) => &self.strangers,
            },
            size_max: limits.body_max as usize,
            too_large: too_large(limits.body_max as usize, " (limits.http_max_body_mb)"),
            time_left: limits.body_timeout,
            wait_left: limits.queue_timeout,
        };
        match checked {
            _ if !is_snapshot => {}
            // The limit for saving, so that every saved snapshot can be restored.
            Ok(()) => {
                (reading.size_max, reading.time_left) = (RESPONSE_MAX, SNAPSHOT_TIMEOUT);
                reading.too_large = too_large(RESPONSE_MAX, "");
            }
            Err(refusal) => reading.too_large = refusal,
        }
        let (bytes, memory) = reading.run(from, body).await?;
        Ok((bytes, Some(memory)))
    }
}

/// Returns an error unless the caller is known, and may restore a snapshot if it sends one.
async fn check(app: &App, caller: &Caller, is_snapshot: bool) -> Result<(), HttpError> {
    if !app.agent.info().acl_enabled {
        return Ok(());
    }
    let read = match caller {
        _ if is_snapshot => Read::Authorize(Access::Management),
        Caller::Anonymous | Caller::Unknown => return Err(ApiError::Denied.into()),
        _ => Read::Authenticate,
    };
    let checked = timeout(
        &*app.env.clock,
        CHECK_TIMEOUT,
        app.api.read(Query::stale(read)),
    )
    .await;
    let text = "no server has confirmed the token in time: try again";
    checked.map_err(|_| HttpError::new(StatusCode::SERVICE_UNAVAILABLE, text))??;
    Ok(())
}

fn too_large(bytes: usize, setting: &str) -> HttpError {
    let text = format!(
        "the request body is larger than {} MiB{setting}",
        bytes >> 20
    );
    HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, text)
}

/// One body that is being read.
struct Reading<'a> {
    clock: &'a dyn Clock,
    budget: &'a BodyBudget,
    size_max: usize,
    too_large: HttpError,
    /// How much longer the client may take.
    time_left: Duration,
    /// How much longer the body may wait for memory.
    wait_left: Duration,
}

impl Reading<'_> {
    async fn run(mut self, from: IpAddr, mut body: Body) -> Result<(Bytes, BodyMemory), HttpError> {
        if body.size_hint().lower() > self.size_max as u64 {
            return Err(self.too_large);
        }
        let (budget, mut bytes) = (self.budget, Vec::new());
        let mut memory = budget.begin(from);
        while let Some(part) = self.receive(&mut body).await? {
            if bytes.len() + part.len() > self.size_max {
                return Err(self.too_large);
            }
            self.wait(budget.grow(&mut memory, part.len())).await?;
            bytes.extend_from_slice(&part);
        }
        self.wait(budget.finish(&mut memory)).await?;
        Ok((bytes.into_boxed_slice().into(), memory))
    }

    /// The next part of the body; `None` at its end.
    async fn receive(&mut self, body: &mut Body) -> Result<Option<Bytes>, HttpError> {
        let Some(frame) = within(self.clock, &mut self.time_left, body.frame()).await else {
            let text = "the request's body took too long (limits.http_body_timeout)";
            return Err(HttpError::new(StatusCode::REQUEST_TIMEOUT, text));
        };
        let frame = frame.transpose().map_err(|error| {
            HttpError::bad_request(format!("could not read the request body: {error}"))
        })?;
        Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
    }

    async fn wait(&mut self, memory: impl Future<Output = ()>) -> Result<(), HttpError> {
        let text = "too many requests at once: try again (limits.http_max_bodies_mb)";
        let waited = within(self.clock, &mut self.wait_left, memory).await;
        waited.ok_or_else(|| HttpError::new(StatusCode::SERVICE_UNAVAILABLE, text))
    }
}

/// Runs `work`, and takes its time from `left`. `None`: that was not enough.
async fn within<T>(
    clock: &dyn Clock,
    left: &mut Duration,
    work: impl Future<Output = T>,
) -> Option<T> {
    let started = clock.now();
    let done = timeout(clock, *left, work).await.ok()?;
    *left = left.checked_sub(clock.now().saturating_duration_since(started))?;
    Some(done)
}
