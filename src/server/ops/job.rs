//! Jobs: register, deregister, evaluate, revert.

use uuid::Uuid;

use super::{CallCtx, namespace, stored_eval, with_priority};
use tumen_admission::validate::validate;
use tumen_model::job::JobSpec;
use tumen_model::operation::{DeregisterJob, EvaluateJob, RegisterJob, RevertJob, SetJobStability};
use tumen_model::{
    AllocClientStatus, ClusterView, DesiredTransition, EvalTrigger, Evaluation, Job, JobKey,
};
use tumen_rpc::api::{ApiError, CallResponse};
use tumen_state::{Applied, Change, ChangeResult, JobRegistration, Snapshot};

/// `rollout`: see [`Job::rollout`].
pub(super) async fn register(
    call: &CallCtx<'_>,
    op: RegisterJob,
    rollout: Option<Uuid>,
) -> Result<CallResponse, ApiError> {
    let ctx = call.ctx;
    let (spec, found) = admit(&ctx.snapshot(), op.job, op.default_pool, op.preserve_counts)?;
    let mut warnings = op.warnings;
    warnings.extend(found);
    let job = Job {
        rollout,
        ..Job::new(spec, ctx.now())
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

/// The spec as it would be stored, and the warnings about it. The flags are those of [`RegisterJob`].
pub(super) fn admit(
    view: &Snapshot,
    mut spec: JobSpec,
    default_pool: bool,
    preserve_counts: bool,
) -> Result<(JobSpec, Vec<String>), ApiError> {
    if view.scheduler_config().reject_job_registration {
        return Err(ApiError::Refused(
            "job registration disabled by scheduler configuration".into(),
        ));
    }
    if default_pool {
        namespace::default_pool(view, &mut spec);
    }
    let warnings = check(view, &spec)?;
    if preserve_counts {
        keep_counts(view, &mut spec);
    }
    Ok((spec, warnings))
}

/// Whether the scheduler places allocations of the job; otherwise it only launches other jobs.
pub(super) fn has_allocs(job: &Job) -> bool {
    !job.spec.is_parent()
}

/// Checks a job before it is stored; returns the warnings.
pub(super) fn check(view: &Snapshot, spec: &JobSpec) -> Result<Vec<String>, ApiError> {
    let problems = validate(spec);
    if let Some(error) = problems.error() {
        return Err(ApiError::Refused(error));
    }
    if view.pool(&spec.node_pool).is_none() {
        return Err(ApiError::Refused(single_error(&format!(
            "job {:?} is in nonexistent node pool {:?}",
            spec.id.as_str(),
            spec.node_pool
        ))));
    }
    namespace::check_job(view, spec)?;
    let known = view.job(&key_of(spec)).filter(|j| !j.stop);
    if let Some(refusal) = known.and_then(|known| changes_kind(&known.spec, spec)) {
        return Err(ApiError::Refused(refusal));
    }
    Ok(problems.warnings)
}

/// Why a running job cannot become another kind of job.
fn changes_kind(from: &JobSpec, to: &JobSpec) -> Option<String> {
    if from.kind != to.kind {
        let (from, to) = (from.kind.as_str(), to.kind.as_str());
        return Some(format!("cannot update job from type {from:?} to {to:?}"));
    }
    let kinds = [
        ("periodic", from.periodic.is_some(), to.periodic.is_some()),
        (
            "parameterized",
            from.is_parameterized(),
            to.is_parameterized(),
        ),
    ];
    let (kind, was, _) = kinds.into_iter().find(|(_, was, is)| was != is)?;
    Some(if was {
        format!("cannot update {kind} job to being non-{kind}")
    } else {
        format!("cannot update non-{kind} job to being {kind}")
    })
}

/// One error in Nomad's format for a list of errors.
pub(super) fn single_error(text: &str) -> String {
    format!("1 error occurred:\n\t* {text}\n\n")
}

pub(super) fn key_of(spec: &JobSpec) -> JobKey {
    JobKey {
        namespace: spec.namespace.clone(),
        id: spec.id.clone(),
    }
}

/// Replaces the count of each group by that of the registered version.
fn keep_counts(view: &Snapshot, spec: &mut JobSpec) {
    let Some(known) = view.job(&key_of(spec)) else {
        return;
    };
    for group in &mut spec.groups {
        if let Some(known) = known.group(&group.name) {
            group.count = known.count;
        }
    }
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
    // Its rules may have changed since.
    namespace::check_job(&view, &old.spec)?;
    let job = Job::new(old.spec.clone(), ctx.now());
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
    call.done(Change::SetJobStability(op)).await
}
