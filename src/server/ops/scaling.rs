//! Scaling of task groups, and tags of job versions.

use super::job::{has_allocs, missing_version, registered};
use super::{CallCtx, with_priority};
use crate::admission::Entry;
use tumen_model::operation::{NoteScaling, ScaleJob, SetVersionTag};
use tumen_model::{ClusterView, EvalTrigger, Evaluation, JobKey, JobType, Level};
use tumen_rpc::api::{ApiError, CallResponse};
use tumen_state::{Change, JobRegistration, JobScaling};

/// Changes the count of a group.
pub(super) async fn scale(call: &CallCtx<'_>, op: ScaleJob) -> Result<CallResponse, ApiError> {
    let (ctx, key, group) = (call.ctx, op.key, op.group);
    let view = ctx.snapshot();
    let refuse = |text: String| Err(ApiError::BadRequest(text));
    let Some(current) = view.job(&key) else {
        return Err(no_such_job(&key));
    };
    let mut spec = current.spec.clone();
    if spec.kind.is_system() {
        let kind = spec.kind.as_str();
        return refuse(format!("cannot scale jobs of type {kind:?}"));
    }
    let Some(scaled) = spec.groups.iter_mut().find(|g| g.name == group) else {
        return refuse(no_such_group(&group));
    };
    scaled.count = op.count;
    let refusal = scaled
        .scaling
        .as_ref()
        .and_then(|policy| policy.refusal(op.count));
    if let Some(refusal) = refusal {
        return refuse(refusal);
    }
    if spec.kind == JobType::Service && current.stop {
        return refuse("can't scale a stopped job".to_string());
    }
    let rolling = view.latest_deployment(&key);
    if rolling.is_some_and(|d| d.status.is_active() && d.job_create_index == current.create_index) {
        return refuse("job scaling blocked due to active deployment".to_string());
    }
    let job = call.admit(&view, spec, Entry::Scale)?.into_job(ctx.now());
    let eval = Evaluation::pending(ctx.eval_id(), &job, EvalTrigger::JobScaling, ctx.now());
    let registration = JobRegistration {
        submission: None,
        eval: has_allocs(&job).then(|| Box::new(with_priority(eval, 0))),
        job: Box::new(job),
        enforce_index: op.enforce_index.or(Some(current.job_modify_index)),
    };
    // While there are servers of an older version, events are not recorded.
    let change = if view.level() < Level::SCALING_EVENTS {
        Change::RegisterJob(registration)
    } else {
        Change::ScaleJob(JobScaling {
            key,
            group,
            registration: Some(Box::new(registration)),
            note: op.note,
        })
    };
    Ok(registered(&call.propose(change).await?, Vec::new()))
}

fn no_such_job(key: &JobKey) -> ApiError {
    ApiError::NotFound(format!("job {:?} not found", key.id.as_str()))
}

fn no_such_group(group: &str) -> String {
    format!("task group {group:?} specified for scaling does not exist in job")
}

/// Records a scaling event without a new count.
pub(super) async fn note(call: &CallCtx<'_>, op: NoteScaling) -> Result<CallResponse, ApiError> {
    let Some(job) = call.ctx.snapshot().job(&op.key) else {
        return Err(no_such_job(&op.key));
    };
    if job.group(&op.group).is_none() {
        return Err(ApiError::BadRequest(no_such_group(&op.group)));
    }
    let change = Change::ScaleJob(JobScaling {
        key: op.key,
        group: op.group,
        registration: None,
        note: op.note,
    });
    Ok(registered(&call.propose(change).await?, Vec::new()))
}

/// Names a version of a job, or removes the name.
pub(super) async fn set_version_tag(
    call: &CallCtx<'_>,
    op: SetVersionTag,
) -> Result<CallResponse, ApiError> {
    let view = call.ctx.snapshot();
    if view.job(&op.key).is_none() {
        let text = format!("job {:?} not found", op.key.id.as_str());
        return Err(ApiError::Refused(text));
    }
    if let Some((version, _)) = &op.set
        && view.job_version(&op.key, *version).is_none()
    {
        return Err(ApiError::Refused(missing_version(&op.key, *version)));
    }
    call.done(Change::SetVersionTag(op)).await
}
