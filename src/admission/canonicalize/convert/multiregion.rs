//! Converts the block `multiregion`.

use super::{each, text, whole};
use crate::canonicalize::{Diagnostics, ScopeRef};
use crate::draft::MultiregionDraft;
use tumen_model::job::multiregion::{JobRegion, Multiregion, OnFailure};

pub(super) fn multiregion(draft: &MultiregionDraft, diag: &mut Diagnostics) -> Multiregion {
    let at = ScopeRef::JOB;
    let strategy = draft.strategy.clone().unwrap_or_default();
    let name = text(&strategy.on_failure);
    let on_failure = OnFailure::ALL.into_iter().find(|one| one.as_str() == name);
    if on_failure.is_none() {
        let text = format!("multiregion on_failure must be fail_all or fail_local, not {name:?}");
        diag.error(at, text);
    }
    let regions = each(&draft.regions, |region| JobRegion {
        name: text(&region.name),
        count: whole(region.count.or(Some(1)), "the count of a region", at, diag),
        datacenters: region.datacenters.clone().unwrap_or_default(),
        node_pool: text(&region.node_pool),
        meta: region.meta.clone().unwrap_or_default(),
    });
    if regions.is_empty() {
        diag.error(at, "multiregion needs at least one region");
    }
    Multiregion {
        max_parallel: whole(strategy.max_parallel, "multiregion max_parallel", at, diag),
        on_failure: on_failure.unwrap_or(OnFailure::FailLater),
        regions,
    }
}
