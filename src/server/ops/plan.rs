//! Job plans: a dry run of the scheduler that changes nothing.

use std::sync::Arc;

use super::job::{check, key_of};
use super::{CallCtx, namespace};
use crate::planning_view::PlanningView;
use tumen_model::job::JobSpec;
use tumen_model::job::diff;
use tumen_model::operation::PlanJob;
use tumen_model::{ClusterView, EvalTrigger, Evaluation, Job};
use tumen_rpc::api::{ApiError, CallResponse, PlannedJob};
use tumen_scheduler as scheduler;
use tumen_scheduler::Inputs;
use tumen_scheduler::explain::placement;
use tumen_state::Snapshot;

pub(super) async fn dry_run(call: &CallCtx<'_>, op: PlanJob) -> Result<CallResponse, ApiError> {
    let (ctx, mut spec) = (call.ctx, *op.job);
    let base = ctx.snapshot();
    if op.default_pool {
        namespace::default_pool(&base, &mut spec);
    }
    let warnings = check(&base, &spec)?;
    let known = base.job(&key_of(&spec));
    let job = Arc::new(as_registered(known.as_deref(), spec, &base, ctx.now()));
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
fn as_registered(
    known: Option<&Job>,
    spec: JobSpec,
    base: &Snapshot,
    now: tumen_model::Timestamp,
) -> Job {
    let Some(known) = known else {
        let mut job = Job::new(spec, now);
        (job.create_index, job.modify_index) = (base.index() + 1, base.index() + 1);
        job.job_modify_index = base.index() + 1;
        return job;
    };
    if known.spec == spec && !known.stop {
        return known.clone();
    }
    let mut job = Job::new(spec, now);
    job.version = known.version + 1;
    job.create_index = known.create_index;
    job.modify_index = base.index() + 1;
    job.job_modify_index = base.index() + 1;
    job
}
