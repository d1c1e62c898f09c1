//! The nodes of system jobs that have no room.

use super::PlanBuilder;
use crate::changes::JobChanges;
use tumen_model::{AllocMetric, Deployment, NodeId};

impl PlanBuilder<'_> {
    /// Counts a node of a system job that has no room.
    pub(super) fn add_node_failure(&mut self, group: &str, node: NodeId, metric: &AllocMetric) {
        let failed = self.failures.by_group.entry(group.to_string());
        let failed = failed.or_default();
        failed.count += 1;
        failed.metric.add(metric);
        if let Some(node) = self.view.node(node) {
            let class = node.computed_class.clone();
            self.failures.classes.insert(class, true);
        }
    }

    /// Corrects what the reconciler of a system job expected: it did not know which nodes have room.
    /// A rollout is over when the others have the new version.
    pub(crate) fn subtract_failures(&mut self, changes: &mut JobChanges) {
        for (name, group) in &mut changes.groups {
            let failed = self.failures.by_group.get(name).map_or(0, |f| f.count);
            let updates = self.failures.updates.get(name).copied().unwrap_or_default();
            let new = failed - updates.failed;
            let counts = &mut group.updates;
            counts.place = counts.place.saturating_sub(new.into());
            for count in [&mut counts.destructive_update, &mut counts.canary] {
                let done = (*count).min(updates.placed.into());
                counts.ignore += *count - done;
                *count = done;
            }
            // At the limit, the rollout goes on, and all nodes with an older version count: the next plan
            // tries none of them, and must come to the same result.
            let missing = if updates.at_limit { new } else { failed };
            let deployment = self.plan.deployment.as_mut();
            if let Some(group) = deployment.and_then(|d| d.groups.get_mut(name)) {
                group.desired_total = group.desired_total.saturating_sub(missing);
            }
        }
        let current = self.view.latest_deployment(&self.eval.job_key());
        if self.plan.deployment.as_ref() == current.as_deref() {
            self.plan.deployment = None;
        }
        // The version is deployed already, except on nodes that still have no room.
        let repeats = |new: &Deployment| {
            let same_version = |d: &Deployment| {
                d.id != new.id
                    && (d.job_create_index, d.job_version)
                        == (new.job_create_index, new.job_version)
            };
            current.as_deref().is_some_and(same_version)
        };
        if self.plan.placements.is_empty() && self.plan.deployment.as_ref().is_some_and(repeats) {
            self.plan.deployment = None;
            changes.deployment_id = None;
        }
    }
}
