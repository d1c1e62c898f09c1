//! Converts the scaling block of a group.

use super::{ScopeRef, whole};
use crate::canonicalize::Diagnostics;
use crate::draft::GroupDraft;
use tumen_model::job::scaling::ScalingPolicy;
use tumen_model::job::value::ConfigValue;

/// The scaling policy; `count` is the group's.
pub(super) fn policy(
    group: &GroupDraft,
    count: u32,
    at: ScopeRef<'_>,
    diag: &mut Diagnostics,
) -> Option<ScalingPolicy> {
    let own = group.scaling.as_ref()?;
    let kind = own.kind.as_deref().unwrap_or("");
    if !matches!(kind, "" | "horizontal") {
        diag.error(
            at,
            format!("Scaling policy type {kind:?} is not valid in a group"),
        );
    }
    if own.max.is_none() {
        diag.error(
            at,
            "Scaling policy invalid: maximum count must be specified",
        );
    }
    Some(ScalingPolicy {
        enabled: own.enabled.unwrap_or(true),
        min: match own.min {
            Some(min) => whole(Some(min), "scaling.min", at, diag),
            None => count,
        },
        max: whole(own.max, "scaling.max", at, diag),
        policy: own.policy.clone().unwrap_or(ConfigValue::Null),
    })
}
