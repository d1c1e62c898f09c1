//! Explanations: why a job, allocation, evaluation or node is in its current state.

use crate::Ctx;
use tumen_model::scheduling::why::{Subject, Why};
use tumen_scheduler::explain::{ExplainContext, explain};
use tumen_state::{Key, Snapshot, Table};

/// Explains `subject`; `None` if it does not exist.
pub(super) fn why(ctx: &Ctx, view: &Snapshot, subject: &Subject) -> Option<Box<Why>> {
    let context = ExplainContext {
        view,
        evals: view,
        now: ctx.now(),
    };
    explain(context, subject).map(Box::new)
}

/// An explanation may depend on anything in the cluster.
pub(super) fn keys() -> Vec<Key> {
    let tables = [
        Table::Jobs,
        Table::Allocs,
        Table::Evals,
        Table::Nodes,
        Table::Deployments,
    ];
    tables.map(Key::Table).to_vec()
}
