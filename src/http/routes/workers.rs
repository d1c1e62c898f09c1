//! `/v1/agent/schedulers`: the scheduler workers of this server.

use axum::response::Response;
use sha2::{Digest, Sha256};
use uuid::Uuid;

use crate::context::Ctx;
use crate::error::HttpError;
use tumen_dto::Rfc3339Time;
use tumen_dto::agent::{SchedulerWorker, SchedulerWorkerConfig, SchedulerWorkers};
use tumen_model::cluster::workers::{WorkerConfig, WorkerStatus};

/// Nomad's scheduler for garbage collection. That cannot be turned off, there as here.
const CORE: &str = "_core";

/// `/v1/agent/schedulers`
pub(super) fn list(ctx: &Ctx) -> Result<Response, HttpError> {
    let (workers, server_id) = (status(ctx)?, server_id(ctx));
    ctx.require_get()?;
    let worker = |number: usize| {
        let (status, workload) = match workers.busy {
            None => ("Paused", "Paused"),
            Some(busy) if number < busy => ("Started", "Scheduling"),
            Some(_) => ("Started", "WaitingToDequeue"),
        };
        let hash = Sha256::digest(format!("{server_id} {} {number}", workers.since.0));
        SchedulerWorker {
            enabled_schedulers: enabled(&workers.config),
            id: Uuid::from_slice(&hash[..16])
                .unwrap_or_default()
                .to_string(),
            started: Rfc3339Time(workers.since),
            status: status.to_owned(),
            workload_status: workload.to_owned(),
        }
    };
    ctx.plain_json(&SchedulerWorkers {
        schedulers: (0..workers.config.count).map(worker).collect(),
        server_id,
    })
}

/// `/v1/agent/schedulers/config`
pub(super) fn config(ctx: &Ctx) -> Result<Response, HttpError> {
    let mut config = status(ctx)?.config;
    if ctx.is_put() {
        config = from_dto(&ctx.decode()?)
            .map_err(|reason| HttpError::bad_request(format!("Invalid request: {reason}")))?;
        ctx.app.agent.set_workers(config.clone())?;
    } else {
        ctx.require_get()?;
    }
    ctx.plain_json(&SchedulerWorkerConfig {
        enabled_schedulers: enabled(&config),
        num_schedulers: i64::try_from(config.count).unwrap_or(i64::MAX),
        server_id: server_id(ctx),
    })
}

fn status(ctx: &Ctx) -> Result<WorkerStatus, HttpError> {
    let workers = ctx.app.agent.workers();
    workers.ok_or_else(|| HttpError::bad_request("Server only endpoint"))
}

fn server_id(ctx: &Ctx) -> String {
    let info = ctx.app.agent.info();
    format!("{}.{}", info.name, info.region)
}

fn enabled(config: &WorkerConfig) -> Vec<String> {
    let names = config.job_types.iter().map(|kind| kind.as_str());
    names.chain([CORE]).map(str::to_owned).collect()
}

fn from_dto(wanted: &SchedulerWorkerConfig) -> Result<WorkerConfig, String> {
    const MAX: usize = WorkerConfig::COUNT_MAX;
    let count = usize::try_from(wanted.num_schedulers).ok();
    let count = count.filter(|count| *count <= MAX);
    let count = count.ok_or_else(|| format!("num_schedulers must be between 0 and {MAX}"))?;
    let (names, all) = (&wanted.enabled_schedulers, WorkerConfig::default());
    if let Some(unknown) = names.iter().find(|name| !enabled(&all).contains(name)) {
        return Err(format!("there is no scheduler {unknown:?}"));
    }
    let is_named = |name: &str| names.iter().any(|named| named == name);
    if !is_named(CORE) {
        return Err(format!("enabled_schedulers must contain {CORE:?}"));
    }
    let mut job_types = all.job_types;
    job_types.retain(|kind| is_named(kind.as_str()));
    Ok(WorkerConfig { count, job_types })
}
