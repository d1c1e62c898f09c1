//! The placements that are being committed.
//!
//! The scheduler counts their resources as used. Otherwise plans made shortly after one another
//! would choose the same room, and all but the first would be rejected.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use tumen_model::{EvalId, NodeId, NodeUsage, Plan};

type Used = BTreeMap<NodeId, NodeUsage>;

/// By evaluation: what its plan uses.
#[derive(Default)]
pub(crate) struct PlacementsInFlight(Mutex<BTreeMap<EvalId, Arc<Used>>>);

/// Counts the placements of a plan until it is dropped.
pub(super) struct Counted<'a> {
    all: &'a PlacementsInFlight,
    eval: EvalId,
}

impl PlacementsInFlight {
    /// Counts the new allocations of the plan of an evaluation.
    pub(super) fn count(&self, eval: EvalId, plan: &Plan) -> Counted<'_> {
        let mut used = Used::new();
        for alloc in plan.placements.values().flatten() {
            let is_new = alloc.create_index == 0;
            if is_new {
                used.entry(alloc.node_id).or_default().add(&alloc.resources);
            }
        }
        if !used.is_empty() {
            self.0.lock().insert(eval, Arc::new(used));
        }
        Counted { all: self, eval }
    }

    /// What all of them use.
    pub(super) fn used(&self) -> Used {
        let plans: Vec<Arc<Used>> = self.0.lock().values().cloned().collect();
        let mut all = Used::new();
        for (node, used) in plans.iter().flat_map(|plan| plan.iter()) {
            all.entry(*node).or_default().merge(used);
        }
        all
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.all.0.lock().remove(&self.eval);
    }
}
