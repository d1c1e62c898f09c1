//! Evaluates system and sysbatch jobs when nodes join, return or change.
//!
//! One evaluation of a job covers all nodes. So it is not the registration of a node that creates
//! evaluations: this task does for all nodes that have changed since its last round, and pauses the
//! longer between rounds the more work they cause. Thousands of nodes that register together need a
//! few evaluations of each job, not thousands.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::spawn_essential;
use crate::Ctx;
use tumen_env::TaskSet;
use tumen_model::{ClusterView, EvalStatus, EvalTrigger, Evaluation, Index, Job, JobKey, Node};
use tumen_scheduler as scheduler;
use tumen_state::{Change, Key, Snapshot, Table};

/// The pause after a round, for each job and node: the scheduler may use a tenth of a core.
const PAUSE_PER_CHECK: Duration = Duration::from_micros(10);
/// When a round that was not committed is tried again.
const RETRY: Duration = Duration::from_secs(1);
/// How many evaluations one command carries.
const EVALS_MAX: usize = 1000;

pub(super) fn start(ctx: &Arc<Ctx>, term: &TaskSet) {
    let own = ctx.clone();
    spawn_essential(ctx, term, "system-jobs", async move {
        let nodes = own.raft.store().watch([Key::Table(Table::Nodes)]);
        // Changes of nodes up to this index have their evaluations.
        let mut evaluated = 0;
        loop {
            let view = own.snapshot();
            let evals = due_evals(&own, &view, evaluated);
            if !commit(&own, &evals).await {
                own.env.clock.sleep(RETRY).await;
                continue;
            }
            evaluated = view.index();
            let checks = evals.len().saturating_mul(view.nodes().len());
            // It would keep everything in memory that changes meanwhile.
            drop(view);
            let checks = u32::try_from(checks).unwrap_or(u32::MAX);
            own.env.clock.sleep(PAUSE_PER_CHECK * checks).await;
            nodes.changed().await;
        }
    });
}

async fn commit(ctx: &Ctx, evals: &[Evaluation]) -> bool {
    for evals in evals.chunks(EVALS_MAX) {
        let change = Change::UpsertEvals(evals.to_vec());
        if ctx.propose_or_log("system jobs", change).await.is_none() {
            return false;
        }
    }
    true
}

/// One evaluation for each job that may have to run on, or leave, a node that has changed after
/// `evaluated`.
fn due_evals(ctx: &Ctx, view: &Snapshot, evaluated: Index) -> Vec<Evaluation> {
    let mut changed = view.nodes();
    changed.retain(|n| n.modify_index > evaluated && n.is_ready());
    if changed.is_empty() {
        return Vec::new();
    }
    let runs_on: Vec<(Arc<Node>, BTreeSet<JobKey>)> = changed
        .into_iter()
        .map(|node| (node.clone(), system_jobs_on(view, &node)))
        .collect();
    let rows = view.job_rows();
    let jobs = rows.filter_map(|(key, row)| Some((key, row.versions.first()?)));
    let runs = |job: &Job| job.spec.kind.is_system() && !job.stop && !job.spec.is_parent();
    let jobs = jobs.filter(|(_, job)| runs(job));
    let due = jobs.filter_map(|(key, job)| {
        let covered = covered(view, key);
        let affects = |(node, on_node): &&(Arc<Node>, BTreeSet<JobKey>)| {
            node.modify_index > covered
                && (on_node.contains(key) || scheduler::is_candidate(job, node))
        };
        let (node, _) = runs_on.iter().find(affects)?;
        Some(node_eval(ctx, job, node))
    });
    due.collect()
}

/// The system jobs with allocations on a node.
fn system_jobs_on(view: &Snapshot, node: &Node) -> BTreeSet<JobKey> {
    let allocs = view.allocs_of_node(node.id).into_iter();
    let live = allocs.filter(|a| !a.is_terminal() && a.job.spec.kind.is_system());
    live.map(|a| a.job_key()).collect()
}

/// Up to which index the evaluations of a job have seen the nodes, or will.
fn covered(view: &Snapshot, key: &JobKey) -> Index {
    let evals = view.evals_of_job(key).into_iter();
    let seen = evals.map(|eval| match eval.status {
        EvalStatus::Pending if eval.wait_until.is_set() => 0,
        EvalStatus::Pending => eval.create_index,
        EvalStatus::Complete | EvalStatus::Blocked => eval.snapshot_index,
        EvalStatus::Failed | EvalStatus::Canceled => 0,
    });
    seen.max().unwrap_or(0)
}

fn node_eval(ctx: &Ctx, job: &Job, node: &Node) -> Evaluation {
    let mut eval = Evaluation::pending(ctx.eval_id(), job, EvalTrigger::NodeUpdate, ctx.now());
    eval.node_id = Some(node.id);
    eval.node_modify_index = node.modify_index;
    eval
}
