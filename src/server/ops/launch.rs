//! Launches of jobs that create others.

use super::{CallCtx, stored_eval};
use crate::admission::Entry;
use tumen_model::operation::DispatchJob;
use tumen_model::{ClusterView, JobKey};
use tumen_rpc::api::{ApiError, CallResponse};
use tumen_state::{Change, ChangeResult, LaunchPeriodicJob, NewDispatch};

/// Launches a periodic job now, whatever its schedule says.
pub(super) async fn periodic(call: &CallCtx<'_>, key: JobKey) -> Result<CallResponse, ApiError> {
    let refuse = |text: String| Err(ApiError::Refused(text));
    let Some(job) = call.ctx.snapshot().job(&key) else {
        return refuse("job not found".to_string());
    };
    let Some(periodic) = &job.spec.periodic else {
        return refuse("can't force launch non-periodic job".to_string());
    };
    if job.stop || !periodic.enabled {
        let state = if job.stop { "stopped" } else { "disabled" };
        return refuse(format!(
            "can't force launch periodic job {:?}: it is {state}",
            key.id.as_str()
        ));
    }
    call.admit(&call.ctx.snapshot(), job.spec.clone(), Entry::Launch)?;
    let change = Change::LaunchPeriodicJob(LaunchPeriodicJob {
        key,
        scheduled: None,
        eval: call.ctx.eval_id(),
    });
    let applied = call.propose(change).await?;
    let eval = stored_eval(&applied);
    let (eval, index) =
        eval.ok_or_else(|| ApiError::Refused("nothing was launched".to_string()))?;
    Ok(CallResponse::Evaluated { index, eval })
}

/// Creates a job from a parameterized one.
pub(super) async fn dispatch(
    call: &CallCtx<'_>,
    request: DispatchJob,
) -> Result<CallResponse, ApiError> {
    let ctx = call.ctx;
    let id = request.key.id.as_str();
    let refuse = |text: String| Err(ApiError::Refused(text));
    let Some(job) = ctx.snapshot().job(&request.key) else {
        return refuse("parameterized job not found".to_string());
    };
    let Some(parameters) = job
        .spec
        .parameterized
        .as_ref()
        .filter(|_| job.spec.is_parameterized())
    else {
        return refuse(format!("Specified job {id:?} is not a parameterized job"));
    };
    if job.stop {
        return refuse(format!("Specified job {id:?} is stopped"));
    }
    if let Some(refusal) = parameters.refusal(&request.payload, &request.meta) {
        return refuse(refusal);
    }
    call.admit(&ctx.snapshot(), job.spec.clone(), Entry::Dispatch)?;
    let prefix = match request.id_prefix.as_str() {
        "" => String::new(),
        prefix if prefix.contains([' ', '\0']) => {
            return refuse("the id prefix contains a space or null character".to_string());
        }
        prefix => format!("{prefix}-"),
    };
    let second = ctx.now().0 / 1_000_000_000;
    let random = ctx.env.entropy.uuid().as_fields().0;
    let change = Change::DispatchJob(NewDispatch {
        id: format!("{id}/dispatch-{prefix}{second}-{random:08x}").into(),
        eval: ctx.eval_id(),
        request,
    });
    let applied = call.propose(change).await?;
    match applied.outcome {
        ChangeResult::Dispatched(dispatched) => {
            Ok(CallResponse::Dispatched((applied.index, dispatched)))
        }
        other => refuse(format!("unexpected result of a dispatch: {other:?}")),
    }
}
