//! Draining allocations: each runs until its replacement on another node is healthy.
//!
//! An allocation and its replacement count as one towards their group's `count`: the old one
//! until the replacement is placed, then the replacement, healthy or not. So neither is ever in
//! excess.

use std::collections::BTreeMap;
use std::iter::successors;
use std::sync::Arc;

use super::alloc_sets::AllocSets;
use tumen_model::{AllocId, Allocation, ClusterView};

/// The draining allocations of a group, by the state of their replacement.
#[derive(Default)]
pub(super) struct Draining {
    /// Without a replacement.
    pub(super) unreplaced: Vec<Arc<Allocation>>,
    /// With a replacement that is not healthy yet, and its id.
    pub(super) replacing: Vec<(Arc<Allocation>, AllocId)>,
    /// With a healthy replacement: these can stop.
    pub(super) replaced: Vec<Arc<Allocation>>,
}

impl Draining {
    /// Those that keep running for now.
    pub(super) fn running(&self) -> impl Iterator<Item = &Arc<Allocation>> {
        let replacing = self.replacing.iter().map(|(alloc, _)| alloc);
        self.unreplaced.iter().chain(replacing)
    }
}

/// The allocations that count towards the group's `count`, and whether each keeps running.
type Counted = BTreeMap<AllocId, bool>;

impl AllocSets {
    /// Sorts the allocations that leave their node by the state of their replacement.
    pub(super) fn find_replacements(&mut self, view: &dyn ClusterView) {
        let counted = self.counted();
        for alloc in std::mem::take(&mut self.draining.unreplaced) {
            match replacement(view, &alloc, &counted) {
                None => self.draining.unreplaced.push(alloc),
                Some((next, true)) if next.is_healthy() => self.draining.replaced.push(alloc),
                Some((next, _)) => self.draining.replacing.push((alloc, next.id)),
            }
        }
        for alloc in std::mem::take(&mut self.migrate) {
            match replacement(view, &alloc, &counted) {
                Some((_, true)) => self.draining.replaced.push(alloc),
                Some((_, false)) | None => self.migrate.push(alloc),
            }
        }
    }

    fn counted(&self) -> Counted {
        let staying = self.keep.iter().chain(&self.draining.unreplaced);
        let staying = staying.map(|a| (a.id, !a.is_terminal()));
        let leaving = self.reschedule_now.iter().chain(&self.migrate);
        let leaving = leaving.chain(self.lost_to_replace());
        staying.chain(leaving.map(|a| (a.id, false))).collect()
    }
}

/// The newest allocation in the chain of replacements of `alloc` that counts, and whether it
/// keeps running.
fn replacement(
    view: &dyn ClusterView,
    alloc: &Allocation,
    counted: &Counted,
) -> Option<(Arc<Allocation>, bool)> {
    let chain = successors(alloc.next, |id| view.alloc(*id)?.next);
    let last = chain.filter_map(|id| Some((id, *counted.get(&id)?))).last();
    last.and_then(|(id, stays)| Some((view.alloc(id)?, stays)))
}
