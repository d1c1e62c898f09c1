//! Processes one evaluation: runs the scheduler on a snapshot, submits the plan, and plans again
//! what was rejected.

use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::sync::mpsc;

use super::LeaderTasks;
use super::eval_broker::superseded_evals;
use super::plan_applier::PendingPlan;
use crate::Ctx;
use crate::planning_view::PlanningView;
use tumen_consensus::ProposeError;
use tumen_model::{ClusterView, EvalId, EvalStatus, EvalTrigger, Evaluation, Index, JobKey, Plan};
use tumen_scheduler as scheduler;
use tumen_scheduler::{Inputs, ScheduleResult};
use tumen_state::{Change, Key, Snapshot, Table};

/// The end of a lease.
pub(super) struct LeaseEnd {
    pub job: JobKey,
    pub eval: EvalId,
    /// Whether the evaluation was processed; otherwise the broker leases it again later.
    pub acked: bool,
}

/// Returns the lease when dropped, even if the scheduler panics.
struct Lease {
    end: Option<LeaseEnd>,
    ended: mpsc::Sender<LeaseEnd>,
}

impl Drop for Lease {
    fn drop(&mut self) {
        if let Some(end) = self.end.take() {
            // The queue has room for every worker, and the broker may have ended.
            drop(self.ended.try_send(end));
        }
    }
}

pub(super) async fn process(
    ctx: Arc<Ctx>,
    tasks: Arc<LeaderTasks>,
    eval: Arc<Evaluation>,
    ended: mpsc::Sender<LeaseEnd>,
) {
    let mut lease = Lease {
        end: Some(LeaseEnd {
            job: eval.job_key(),
            eval: eval.id,
            acked: false,
        }),
        ended,
    };
    match schedule(&ctx, &tasks, &eval).await {
        Ok(()) => {
            if let Some(end) = &mut lease.end {
                end.acked = true;
            }
        }
        Err(error) => {
            tracing::warn!(target: "server", eval = %eval.id, %error, "evaluation not processed");
        }
    }
}

/// Plans until everything is committed or the attempts are used up.
async fn schedule(ctx: &Ctx, tasks: &LeaderTasks, eval: &Evaluation) -> Result<(), ProposeError> {
    let mut min_index = eval.modify_index;
    let mut attempt = 0;
    loop {
        let permit = tasks.scheduling.acquire().await;
        let view = snapshot_at(ctx, min_index).await;
        let outcome = run_scheduler(ctx, tasks, &view, eval);
        let _placements = tasks.placements.count(eval.id, &outcome.plan);
        drop(permit);
        let has_plan = !outcome.plan.is_empty();
        let Some(rejection) = submit(ctx, tasks, &view, eval, outcome).await? else {
            return Ok(());
        };
        min_index = rejection.refresh_index;
        // Partial progress resets the attempts.
        attempt = if has_plan && rejection.partial {
            1
        } else {
            attempt + 1
        };
        if attempt >= scheduler::attempts_max(eval.kind) {
            return fail(ctx, eval, min_index).await;
        }
    }
}

/// Some or all of a plan was not committed.
struct Rejection {
    /// The next plan needs a snapshot at least this new.
    refresh_index: Index,
    partial: bool,
}

fn run_scheduler(
    ctx: &Ctx,
    tasks: &LeaderTasks,
    view: &Snapshot,
    eval: &Evaluation,
) -> ScheduleResult {
    let inputs = Inputs {
        now: ctx.now(),
        seed: ctx.env.entropy.uuid().as_u128(),
    };
    let in_flight = tasks.placements.used();
    if !in_flight.is_empty() {
        let view = PlanningView::with_more_used(view, in_flight);
        let outcome = scheduler::schedule(&view, eval, &inputs);
        // If there is no room, it is planned again without the placements in flight: they may still
        // be rejected, or be in the snapshot already.
        if outcome.failed_placements.is_empty() && outcome.evicted.is_empty() {
            return outcome;
        }
    }
    scheduler::schedule(view, eval, &inputs)
}

/// Commits the result of the scheduler.
async fn submit(
    ctx: &Ctx,
    tasks: &LeaderTasks,
    view: &Snapshot,
    eval: &Evaluation,
    outcome: ScheduleResult,
) -> Result<Option<Rejection>, ProposeError> {
    let mut eval_updates = vec![with_snapshot_index(outcome.eval, view)];
    let blocked = outcome.blocked.map(|eval| with_snapshot_index(eval, view));
    eval_updates.extend(blocked);
    eval_updates.extend(superseded_evals(view, eval));
    if outcome.plan.is_empty() {
        eval_updates.extend(outcome.follow_ups);
        ctx.propose(Change::UpsertEvals(eval_updates)).await?;
        return Ok(None);
    }
    let nodes = count_nodes(&outcome.plan);
    let pending = PendingPlan {
        plan: outcome.plan,
        follow_ups: outcome.follow_ups,
        eval_updates,
    };
    let result = tasks.plans.submit(pending).await?;
    if result.rejected_nodes.is_empty() {
        return Ok(None);
    }
    Ok(Some(Rejection {
        refresh_index: result.refresh_index,
        partial: result.rejected_nodes.len() < nodes,
    }))
}

fn count_nodes(plan: &Plan) -> usize {
    let nodes: BTreeSet<_> = plan.placements.keys().chain(plan.stops.keys()).collect();
    nodes.len()
}

fn with_snapshot_index(mut eval: Evaluation, view: &Snapshot) -> Evaluation {
    eval.snapshot_index = view.index();
    eval
}

/// Fails an evaluation whose plans were rejected too often, and creates a blocked one that tries
/// again later.
async fn fail(ctx: &Ctx, eval: &Evaluation, index: Index) -> Result<(), ProposeError> {
    let mut retry = eval.clone();
    retry.id = ctx.eval_id();
    retry.trigger = EvalTrigger::MaxPlanAttempts;
    retry.status = EvalStatus::Blocked;
    retry.status_description = "created due to placement conflicts".to_string();
    retry.previous = Some(eval.id);
    retry.snapshot_index = index;
    retry.escaped_class = true;
    retry.create_time = ctx.now();
    let mut failed = eval.clone();
    failed.status = EvalStatus::Failed;
    failed.status_description = format!(
        "maximum attempts reached ({})",
        scheduler::attempts_max(eval.kind)
    );
    failed.blocked = Some(retry.id);
    ctx.propose(Change::UpsertEvals(vec![failed, retry]))
        .await?;
    Ok(())
}

/// Waits for a snapshot that is at least as new as `index`.
async fn snapshot_at(ctx: &Ctx, index: Index) -> Snapshot {
    let store = ctx.raft.store();
    let watcher = store.watch([Key::Table(Table::Evals), Key::Table(Table::Allocs)]);
    while store.snapshot().index() < index {
        watcher.changed().await;
    }
    store.snapshot()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tumen_model::testing::uuid;

    /// Other jobs are placed meanwhile, and this one is tried again later. CVE-2022-24684 was a job that
    /// ended the server.
    #[tokio::test]
    async fn a_panic_in_the_scheduler_ends_only_the_lease_of_its_evaluation() {
        let (ended, mut ends) = mpsc::channel(1);
        let lease = Lease {
            end: Some(LeaseEnd {
                job: JobKey::new("default", "web"),
                eval: EvalId(uuid(1)),
                acked: false,
            }),
            ended,
        };
        let term = tumen_env::TaskSet::new(tokio_util::sync::CancellationToken::new());
        super::super::spawn(&term, "eval-worker", async move {
            let _lease = lease;
            panic!("no score");
        });
        let end = ends.recv().await.unwrap();
        assert_eq!((end.eval, end.acked), (EvalId(uuid(1)), false));
        assert!(!term.token().is_cancelled());
    }
}
