//! Job plans: a dry run of the scheduler that changes nothing.

use std::sync::Arc;

use super::CallCtx;
use crate::admission::{Entry, key_of};
use crate::planning_view::PlanningView;
use tumen_model::job::diff;
use tumen_model::operation::PlanJob;
use tumen_model::{ClusterView, EvalTrigger, Evaluation, Job};
use tumen_rpc::api::{ApiError, CallResponse, PlannedJob};
use tumen_scheduler as scheduler;
use tumen_scheduler::Inputs;
use tumen_scheduler::explain::placement;
use tumen_state::Snapshot;

pub(super) async fn dry_run(call: &CallCtx<'_>, op: PlanJob) -> Result<CallResponse, ApiError> {
    let (ctx, default_pool) = (call.ctx, op.default_pool);
    let base = ctx.snapshot();
    let admitted = call.admit(&base, *op.job, Entry::Plan { default_pool })?;
    let warnings = admitted.warnings().to_vec();
    let known = base.job(&key_of(admitted.spec()));
    let job = admitted.into_job(ctx.now());
    let job = Arc::new(as_registered(known.as_deref(), job, &base));
    let eval = Evaluation::pending(ctx.eval_id(), &job, EvalTrigger::JobRegister, ctx.now());
    let view = PlanningView::with_job(&base, job.clone());
    let inputs = Inputs {
        now: ctx.now(),
        seed: ctx.env.entropy.uuid().as_u128(),
    };
    let outcome = scheduler::schedule(&view, &eval, &inputs);
    let diff = op.diff.then(|| {
        let mut diff = diff::between(known.as_deref(), Some(&job));
        diff::annotate(&mut diff, &outcome.annotations);
        diff
    });
    let view = view.after(&outcome.plan);
    let failed = outcome.eval.failed_groups.iter();
    let placements = failed
        .filter(|(_, metric)| metric.quota.is_none())
        .filter_map(|(name, _)| Some((name.clone(), placement(&view, &job, job.group(name)?))))
        .collect();
    let mut created_evals = outcome.follow_ups;
    created_evals.extend(outcome.blocked);
    Ok(CallResponse::Planned(Box::new(PlannedJob {
        index: base.index(),
        job_modify_index: known.map_or(0, |j| j.job_modify_index),
        diff,
        updates: outcome.annotations,
        failed_groups: outcome.eval.failed_groups,
        created_evals,
        warnings,
        evicted: outcome.evicted,
        placements,
        next_launch: job.active_schedule().and_then(|p| p.next_launch(ctx.now())),
    })))
}

/// The job with the version and indexes that registration would give it.
fn as_registered(known: Option<&Job>, mut job: Job, base: &Snapshot) -> Job {
    let Some(known) = known else {
        (job.create_index, job.modify_index) = (base.index() + 1, base.index() + 1);
        job.job_modify_index = base.index() + 1;
        return job;
    };
    if known.spec == job.spec && !known.stop {
        return known.clone();
    }
    job.version = known.version + 1;
    job.create_index = known.create_index;
    job.modify_index = base.index() + 1;
    job.job_modify_index = base.index() + 1;
    job
}
