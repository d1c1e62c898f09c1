//! Jobs: register, deregister, evaluate, revert.

use uuid::Uuid;

use super::{CallCtx, stored_eval, with_priority};
use crate::admission::{self, Entry};
use tumen_model::operation::{DeregisterJob, EvaluateJob, RegisterJob, RevertJob, SetJobStability};
use tumen_model::{
    AllocClientStatus, ClusterView, DesiredTransition, EvalTrigger, Evaluation, Job, JobKey,
};
use tumen_rpc::api::{ApiError, CallResponse};
use tumen_state::{Applied, Change, ChangeResult, JobRegistration};

/// `rollout`: see [`Job::rollout`].
pub(super) async fn register(
    call: &CallCtx<'_>,
    op: RegisterJob,
    rollout: Option<Uuid>,
) -> Result<CallResponse, ApiError> {
    let ctx = call.ctx;
    let entry = Entry::of(&op);
    let admitted = call.admit(&ctx.snapshot(), op.job, entry)?;
    let mut warnings = op.warnings;
    warnings.extend_from_slice(admitted.warnings());
    let job = Job {
        rollout,
        ..admitted.into_job(ctx.now())
    };
    let eval = Evaluation::pending(ctx.eval_id(), &job, EvalTrigger::JobRegister, ctx.now());
    let change = Change::RegisterJob(JobRegistration {
        eval: has_allocs(&job).then(|| Box::new(with_priority(eval, op.eval_priority))),
        job: Box::new(job),
        submission: op.submission,
        enforce_index: op.enforce_index,
    });
    let applied = call.propose(change).await?;
    Ok(registered(&applied, warnings))
}

/// Whether the scheduler places allocations of the job; otherwise it only launches other jobs.
pub(super) fn has_allocs(job: &Job) -> bool {
    !job.spec.is_parent()
}

pub(super) fn registered(applied: &Applied, warnings: Vec<String>) -> CallResponse {
    let job_modify_index = match applied.outcome {
        ChangeResult::Registered {
            job_modify_index, ..
        } => job_modify_index,
        ChangeResult::Done { .. }
        | ChangeResult::Planned(_)
        | ChangeResult::Refused(_)
        | ChangeResult::Variable(_)
        | ChangeResult::Dispatched(_)
        | ChangeResult::Acl(_) => applied.index,
    };
    CallResponse::Registered {
        index: applied.index,
        eval: stored_eval(applied),
        job_modify_index,
        warnings,
    }
}

pub(super) async fn deregister(
    call: &CallCtx<'_>,
    op: DeregisterJob,
    eval_priority: u8,
) -> Result<CallResponse, ApiError> {
    let ctx = call.ctx;
    let Some(job) = ctx.snapshot().job(&op.key) else {
        return deregister_unknown(call, op).await;
    };
    let eval = Evaluation::pending(ctx.eval_id(), &job, EvalTrigger::JobDeregister, ctx.now());
    let eval = has_allocs(&job).then(|| Box::new(with_priority(eval, eval_priority)));
    let change = Change::DeregisterJob { op, eval };
    Ok(registered(&call.propose(change).await?, Vec::new()))
}

/// Deregistering an unknown job is no error. If it is unknown because this call is a retry of one
/// that purged it, the state returns the first result.
async fn deregister_unknown(
    call: &CallCtx<'_>,
    op: DeregisterJob,
) -> Result<CallResponse, ApiError> {
    match call.propose(Change::DeregisterJob { op, eval: None }).await {
        Ok(applied) => Ok(registered(&applied, Vec::new())),
        Err(ApiError::Refused(_)) => Ok(CallResponse::Registered {
            index: 0,
            eval: None,
            job_modify_index: 0,
            warnings: Vec::new(),
        }),
        Err(error) => Err(error),
    }
}

pub(super) async fn evaluate(
    call: &CallCtx<'_>,
    op: EvaluateJob,
) -> Result<CallResponse, ApiError> {
    let ctx = call.ctx;
    let view = ctx.snapshot();
    let job = view.job(&op.key);
    let job = job.ok_or_else(|| ApiError::Refused("job not found".to_string()))?;
    if job.spec.is_parent() {
        let kind = if job.spec.periodic.is_some() {
            "periodic"
        } else {
            "parameterized"
        };
        return Err(ApiError::Refused(format!("can't evaluate {kind} job")));
    }
    let eval = Evaluation::pending(ctx.eval_id(), &job, EvalTrigger::JobRegister, ctx.now());
    let failed = view.allocs_of_job(&op.key).into_iter().filter(|a| {
        let replaced = a.next.is_some() || a.is_server_terminal();
        a.client_status == AllocClientStatus::Failed && !replaced
    });
    let change = if op.force_reschedule {
        Change::SetDesiredTransition {
            allocs: failed.map(|a| a.id).collect(),
            transition: DesiredTransition {
                force_reschedule: Some(true),
                ..DesiredTransition::default()
            },
            evals: vec![eval],
        }
    } else {
        Change::UpsertEvals(vec![eval])
    };
    let applied = call.propose(change).await?;
    Ok(CallResponse::Registered {
        index: applied.index,
        eval: stored_eval(&applied),
        job_modify_index: job.job_modify_index,
        warnings: Vec::new(),
    })
}

pub(super) async fn revert(call: &CallCtx<'_>, op: RevertJob) -> Result<CallResponse, ApiError> {
    let (ctx, key, version) = (call.ctx, op.key, op.version);
    let view = ctx.snapshot();
    let refuse = |text: String| Err(ApiError::Refused(text));
    let Some(current) = view.job(&key) else {
        return refuse(format!("job {:?} not found", key.id.as_str()));
    };
    if let Some(wanted) = op.enforce_version
        && wanted != current.version
    {
        let found = current.version;
        return refuse(format!(
            "Current job has version {found}; enforcing version {wanted}"
        ));
    }
    if version == current.version {
        return refuse("can't revert to current version".to_string());
    }
    let Some(old) = view.job_version(&key, version) else {
        return refuse(missing_version(&key, version));
    };
    let admitted = call.admit(&view, old.spec.clone(), Entry::Revert)?;
    let job = admitted.into_job(ctx.now());
    let eval = Evaluation::pending(ctx.eval_id(), &job, EvalTrigger::JobRegister, ctx.now());
    let change = Change::RegisterJob(JobRegistration {
        submission: view.submission(&key, version).map(|s| (*s).clone()),
        eval: has_allocs(&job).then(|| Box::new(eval)),
        job: Box::new(job),
        enforce_index: Some(current.job_modify_index),
    });
    Ok(registered(&call.propose(change).await?, Vec::new()))
}

pub(super) fn missing_version(key: &JobKey, version: u64) -> String {
    format!(
        "job {:?} in namespace {:?} at version {version} not found",
        key.id.as_str(),
        key.namespace.as_str()
    )
}

pub(super) async fn set_stability(
    call: &CallCtx<'_>,
    op: SetJobStability,
) -> Result<CallResponse, ApiError> {
    let view = call.ctx.snapshot();
    if view.job_version(&op.key, op.version).is_none() {
        return Err(ApiError::Refused(missing_version(&op.key, op.version)));
    }
    // This decides to which version a failed deployment reverts.
    let row = view.job_row(&op.key);
    for job in row.iter().flat_map(|row| &row.versions) {
        let is_stable = if job.version == op.version {
            op.stable
        } else {
            job.stable
        };
        if is_stable {
            admission::check_volumes(&call.rights, &job.spec)?;
        }
    }
    call.done(Change::SetJobStability(op)).await
}
