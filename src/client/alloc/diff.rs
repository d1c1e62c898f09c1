//! Compares the allocations that the servers want on this node with the existing ones.
//!
//! Pure: the same response applied twice gives no second change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tumen_model::{AllocId, Allocation, Index};
use tumen_rpc::api::ClientAllocs;

/// A change that the client must make.
#[derive(Clone, Debug, PartialEq)]
pub enum AllocChange {
    /// Run a new allocation.
    Start(Arc<Allocation>),
    /// Pass a new version to the runner: an in-place update, or a stop.
    Update(Arc<Allocation>),
    /// The allocation should stop and is not known here: report it as complete.
    ReportComplete(Arc<Allocation>),
    /// The servers have removed the allocation: stop it and delete its directory.
    Remove(AllocId),
}

/// The changes that lead from `existing`, the `alloc_modify_index` of every allocation here, to
/// `wanted`. Allocations that are not listed are removed only if the servers know this node and a
/// quorum confirmed the response.
pub fn changes(wanted: &ClientAllocs, existing: &BTreeMap<AllocId, Index>) -> Vec<AllocChange> {
    if !wanted.known {
        return Vec::new();
    }
    let mut changes: Vec<_> = wanted
        .allocs
        .iter()
        .filter_map(|alloc| change(alloc, existing.get(&alloc.id)))
        .collect();
    if wanted.linearizable {
        let changed = wanted.allocs.iter().map(|a| a.id);
        let listed: BTreeSet<AllocId> = changed.chain(wanted.unchanged.iter().copied()).collect();
        let removed = existing.keys().filter(|id| !listed.contains(id));
        changes.extend(removed.map(|id| AllocChange::Remove(*id)));
    }
    changes
}

fn change(alloc: &Arc<Allocation>, existing: Option<&Index>) -> Option<AllocChange> {
    match existing {
        Some(index) if *index == alloc.alloc_modify_index => None,
        Some(_) => Some(AllocChange::Update(alloc.clone())),
        None if alloc.is_client_terminal() => None,
        None if alloc.is_server_terminal() => Some(AllocChange::ReportComplete(alloc.clone())),
        None => Some(AllocChange::Start(alloc.clone())),
    }
}
