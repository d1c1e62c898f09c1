//! Jobs in several regions: register, deregister, unblock.
//!
//! The leader that gets the request passes a copy to each region, in the caller's name. There is no
//! transaction across regions. So all of them check their copy first, and an error after that names the
//! regions that were changed.

use futures_util::future::join_all;

use super::{CallCtx, deployment, job};
use crate::admission::{Entry, key_of};
use tumen_model::job::multiregion::{JobRegion, MultiregionWrite};
use tumen_model::operation::{DeregisterJob, RegisterJob};
use tumen_model::{ClusterView, Level};
use tumen_rpc::api::{ApiError, CallResponse, Op};
use tumen_state::ChangeError;

pub(super) async fn write(
    call: &CallCtx<'_>,
    op: MultiregionWrite,
) -> Result<CallResponse, ApiError> {
    match op {
        MultiregionWrite::Register(op) => register(call, op).await,
        MultiregionWrite::CheckCopy(op) => check_copy(call, op),
        MultiregionWrite::RegisterCopy(op, rollout) => job::register(call, op, rollout).await,
        MultiregionWrite::Deregister { op, eval_priority } => {
            deregister(call, op, eval_priority).await
        }
        MultiregionWrite::DeregisterCopy { op, eval_priority } => {
            job::deregister(call, op, eval_priority).await
        }
        MultiregionWrite::Unblock(id) => deployment::unblock(call, id).await,
    }
}

/// Returns the response of this region, which must be one of the job's.
async fn register(call: &CallCtx<'_>, op: RegisterJob) -> Result<CallResponse, ApiError> {
    let own = call.ctx.identities.region.as_str();
    let block = op.job.multiregion.as_ref();
    let not_listed = || ApiError::BadRequest(format!("the job is not for the region {own:?}"));
    let block = block.filter(|block| block.region(own).is_some());
    let regions = &block.ok_or_else(not_listed)?.regions;
    let copy = |region: &JobRegion| RegisterJob {
        job: region.copy_of(&op.job),
        // Each region has its own indexes.
        enforce_index: op.enforce_index.filter(|_| region.name == own),
        default_pool: op.default_pool && region.node_pool.is_empty(),
        ..op.clone()
    };
    let check = |region| write_in(call, region, MultiregionWrite::CheckCopy(copy(region)));
    let mut differs = false;
    for (region, checked) in regions
        .iter()
        .zip(join_all(regions.iter().map(check)).await)
    {
        let checked = checked.map_err(|error| of_region(error, &region.name, own, &[]))?;
        differs |= matches!(checked, CallResponse::Updated { updated: true, .. });
    }
    let rollout = differs.then_some(call.request.0);
    let mut response = None;
    for (at, region) in regions.iter().enumerate() {
        let write = MultiregionWrite::RegisterCopy(copy(region), rollout);
        let written = write_in(call, region, write).await;
        let written = written.map_err(|e| of_region(e, &region.name, own, &regions[..at]))?;
        response = response.or((region.name == own).then_some(written));
    }
    response.ok_or_else(not_listed)
}

fn check_copy(call: &CallCtx<'_>, op: RegisterJob) -> Result<CallResponse, ApiError> {
    let view = call.ctx.snapshot();
    if view.level() < Level::REGIONS {
        return Err(call.ctx.needs_level(Level::REGIONS));
    }
    let entry = Entry::of(&op);
    let admitted = call.admit(&view, op.job, entry)?;
    let spec = admitted.spec();
    let known = view.job(&key_of(spec));
    let found = known.as_ref().map(|job| job.job_modify_index);
    let is_retry = view.applied_request(call.request).is_some();
    if let Some(expected) = op.enforce_index.filter(|_| !is_retry)
        && expected != found.unwrap_or(0)
    {
        let stale = ChangeError::EnforceIndex { expected, found };
        return Err(ApiError::Refused(stale.to_string()));
    }
    Ok(CallResponse::Updated {
        index: view.index(),
        updated: is_retry || known.is_none_or(|known| known.stop || known.spec != *spec),
    })
}

/// Stops the job wherever that is possible: one region that is down must not keep it running in others.
async fn deregister(
    call: &CallCtx<'_>,
    op: DeregisterJob,
    eval_priority: u8,
) -> Result<CallResponse, ApiError> {
    let own = call.ctx.identities.region.as_str();
    let job = call.ctx.snapshot().job(&op.key);
    let block = job.as_ref().and_then(|job| job.spec.multiregion.as_ref());
    let regions = block.iter().flat_map(|block| &block.regions);
    let others: Vec<_> = regions.filter(|region| region.name != own).collect();
    let stop = |region| {
        let op = op.clone();
        write_in(
            call,
            region,
            MultiregionWrite::DeregisterCopy { op, eval_priority },
        )
    };
    let results = join_all(others.iter().copied().map(stop)).await;
    let response = job::deregister(call, op, eval_priority).await?;
    let failure = |(region, result): (&&JobRegion, Result<_, ApiError>)| {
        Some(format!("region {:?}: {}", region.name, result.err()?))
    };
    let failures: Vec<_> = others.iter().zip(results).filter_map(failure).collect();
    if failures.is_empty() {
        return Ok(response);
    }
    let failures = failures.join("; ");
    Err(ApiError::Refused(format!(
        "the job was stopped, except in {failures}"
    )))
}

/// Performs a write in this region or in another one.
async fn write_in(
    call: &CallCtx<'_>,
    region: &JobRegion,
    op: MultiregionWrite,
) -> Result<CallResponse, ApiError> {
    if region.name == call.ctx.identities.region {
        Box::pin(write(call, op)).await
    } else {
        call.in_region(&region.name, Op::Multiregion(Box::new(op)))
            .await
    }
}

/// Names the region of an error, and the regions that have the new version nevertheless.
fn of_region(error: ApiError, region: &str, own: &str, changed: &[JobRegion]) -> ApiError {
    if region == own && changed.is_empty() {
        return error;
    }
    let text = format!("region {region:?}: {error}");
    if changed.is_empty() {
        return ApiError::Refused(text);
    }
    let changed: Vec<_> = changed.iter().map(|region| region.name.as_str()).collect();
    let changed = changed.join(", ");
    ApiError::Refused(format!(
        "{text} (the job was registered in {changed}: run it again)"
    ))
}
