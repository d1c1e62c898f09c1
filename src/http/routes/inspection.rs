//! `/v1/agent/{host,doctor}`, `/v1/agent/pprof/…` and `/v1/agent/monitor/export`, of any agent.

use std::time::Duration;

use axum::http::{HeaderValue, header};
use axum::response::Response;
use futures_util::{StreamExt, TryStreamExt, stream};

use super::monitor;
use crate::context::Ctx;
use crate::error::HttpError;
use crate::{identity, respond};
use tumen_dto::agent::HostDataResponse;
use tumen_dto::doctor::Report;
use tumen_model::NodeId;
use tumen_model::text::duration;
use tumen_rpc::{Inspection, InspectionOpen, LogFrames};

/// The longest CPU profile.
const PROFILE_SECONDS_MAX: i64 = 600;
/// The default age of the oldest entry of the journal.
const JOURNAL_SINCE: Duration = Duration::from_secs(72 * 3600);
/// The profiles of Go's runtime that have no counterpart here.
const GO_PROFILES: [&str; 6] = ["allocs", "block", "heap", "mutex", "threadcreate", "trace"];

/// `/v1/agent/host`
pub(super) async fn host(ctx: &Ctx) -> Result<Response, HttpError> {
    ctx.require_get()?;
    let json = read(ctx, Inspection::Host).await?;
    let mut data: HostDataResponse = serde_json::from_slice(&json)
        .map_err(|error| HttpError::failed(format!("could not read the host's data: {error}")))?;
    // An agent with both roles names itself as a server.
    if let Ok(node) = ctx.params.text("node_id").parse::<NodeId>() {
        data.agent_id = node.to_string();
    }
    ctx.plain_json(&data)
}

/// `/v1/agent/doctor`
pub(super) async fn doctor(ctx: &Ctx) -> Result<Response, HttpError> {
    ctx.require_get()?;
    let json = read(ctx, Inspection::Doctor).await?;
    let report: Report = serde_json::from_slice(&json)
        .map_err(|error| HttpError::failed(format!("could not read the findings: {error}")))?;
    ctx.plain_json(&report)
}

/// `/v1/agent/pprof/<name>`
pub(super) async fn profile(ctx: &Ctx, name: &str) -> Result<Response, HttpError> {
    ctx.require_get()?;
    let what = match name {
        "cmdline" => Inspection::CommandLine,
        "profile" => Inspection::Cpu(profile_duration(ctx)?),
        "goroutine" if ctx.params.number("debug")?.unwrap_or(0) > 0 => Inspection::Tasks,
        "goroutine" => Inspection::TaskCounts,
        _ if GO_PROFILES.contains(&name) => {
            return Err(HttpError::unavailable(&format!("the profile {name:?}")));
        }
        _ => {
            let text = format!("Pprof profile not found profile: {name}");
            return Err(HttpError::not_found(text));
        }
    };
    let is_text = matches!(what, Inspection::CommandLine | Inspection::Tasks);
    let content = read(ctx, what).await?.into();
    if is_text {
        return Ok(respond::content("text/plain; charset=utf-8", content));
    }
    let mut response = respond::content("application/octet-stream", content);
    if let Ok(value) = HeaderValue::from_str(&format!("attachment; filename=\"{name}\"")) {
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_DISPOSITION, value);
    }
    Ok(response)
}

fn profile_duration(ctx: &Ctx) -> Result<Duration, HttpError> {
    match ctx.params.number("seconds")?.unwrap_or(0) {
        0 => Ok(Duration::from_secs(1)),
        seconds @ 1..=PROFILE_SECONDS_MAX => Ok(Duration::from_secs(seconds.unsigned_abs())),
        _ => Err(HttpError::bad_request(format!(
            "seconds must be between 1 and {PROFILE_SECONDS_MAX}"
        ))),
    }
}

/// `/v1/agent/monitor/export`
pub(super) async fn export(ctx: &Ctx) -> Result<Response, HttpError> {
    ctx.require_get()?;
    let plain = ctx.params.flag("plain", false)?;
    let frames = open(ctx, stored_log(ctx)?).await?;
    Ok(monitor::stream_log(ctx, frames, plain))
}

/// The log that the parameters name.
fn stored_log(ctx: &Ctx) -> Result<Inspection, HttpError> {
    let follow = ctx.params.flag("follow", false)?;
    let since = match ctx.params.text("logs_since") {
        "" => JOURNAL_SINCE,
        text => {
            let nanos = duration::parse(text)
                .ok()
                .and_then(|n| u64::try_from(n).ok());
            let wrong = format!("logs_since must be a duration, not {text:?}");
            Duration::from_nanos(nanos.ok_or_else(|| HttpError::bad_request(wrong))?)
        }
    };
    let on_disk = ctx.params.flag("on_disk", false)?;
    let problem = match (on_disk, ctx.params.text("service_name")) {
        (true, "") if follow => "Cannot follow log file",
        (true, "") => return Ok(Inspection::LogFile),
        (true, _) => "Cannot target journald and nomad log file simultaneously",
        (false, "") => "Either -service-name or -on-disk must be set",
        (false, unit) => {
            return Ok(Inspection::Journal {
                unit: unit.to_owned(),
                since,
                follow,
            });
        }
    };
    Err(HttpError::bad_request(problem))
}

/// Inspects the agent that the request names.
async fn open(ctx: &Ctx, what: Inspection) -> Result<LogFrames, HttpError> {
    let caller = identity::caller(&ctx.headers);
    let open = InspectionOpen { what, caller };
    let addr = monitor::target(ctx).await?;
    if addr == ctx.app.agent.info().rpc_addr {
        return Ok(open.frames(&*ctx.app.agent, &*ctx.app.api).await?);
    }
    let mut frames = ctx.app.nodes.inspect(addr, open).await?;
    Ok(stream::poll_fn(move |cx| frames.poll_recv(cx)).boxed())
}

/// The whole response to an inspection.
async fn read(ctx: &Ctx, what: Inspection) -> Result<Vec<u8>, HttpError> {
    let parts = open(ctx, what).await?.map_ok(|frame| frame.data.to_vec());
    let content = ctx.token.run_until_cancelled(parts.try_concat()).await;
    Ok(content.ok_or_else(|| HttpError::failed("the agent is shutting down"))??)
}
