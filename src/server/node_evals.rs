//! Evaluations for the jobs on a node, when something about the node has changed.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Ctx;
use tumen_model::{Allocation, ClusterView, EvalTrigger, Evaluation, JobKey, NodeId};
use tumen_state::Snapshot;

/// One evaluation per job that has allocations on the node which have not ended.
pub(super) fn node_evals(
    ctx: &Ctx,
    view: &Snapshot,
    node: NodeId,
    trigger: EvalTrigger,
) -> Vec<Evaluation> {
    let mut allocs = view.allocs_of_node(node);
    allocs.retain(|a| !a.is_client_terminal());
    job_evals(ctx, view, node, allocs, trigger)
}

/// One evaluation per job of `allocs`, which are on `node`.
pub(super) fn job_evals(
    ctx: &Ctx,
    view: &Snapshot,
    node: NodeId,
    allocs: impl IntoIterator<Item = Arc<Allocation>>,
    trigger: EvalTrigger,
) -> Vec<Evaluation> {
    let mut evals: BTreeMap<JobKey, Evaluation> = BTreeMap::new();
    for alloc in allocs {
        evals.entry(alloc.job_key()).or_insert_with(|| {
            // The allocations still have a copy of a purged job.
            let job = view.job(&alloc.job_key());
            let job = job.unwrap_or_else(|| alloc.job.clone());
            let mut eval = Evaluation::pending(ctx.eval_id(), &job, trigger, ctx.now());
            eval.node_id = Some(node);
            eval.node_modify_index = view.node(node).map_or(0, |n| n.modify_index);
            eval
        });
    }
    evals.into_values().collect()
}
