//! Plans: the changes that the scheduler proposes, and what was committed of them.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::alloc::Allocation;
use super::deployment::{Deployment, DeploymentStatus};
use crate::Index;
use crate::ids::{AllocId, DeploymentId, EvalId, NodeId};
use crate::job::Job;
use crate::level::Since;

/// The changes that one evaluation proposes, computed on the state at `snapshot_index`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Plan {
    pub eval_id: Option<EvalId>,
    pub priority: u8,
    /// The job version that new and updated allocations run.
    pub job: Option<Arc<Job>>,
    pub snapshot_index: Index,
    /// Commit the whole plan or nothing.
    pub all_at_once: bool,
    /// By node: allocations to stop (or mark lost or unknown).
    pub stops: BTreeMap<NodeId, Vec<PlannedStop>>,
    /// By node: new allocations and in-place updates (an existing id is an update). They run the
    /// plan's `job`, except replacements that stay on an older version while canaries run.
    pub placements: BTreeMap<NodeId, Vec<Allocation>>,
    pub deployment: Option<Deployment>,
    pub deployment_updates: Vec<DeploymentUpdate>,
}

impl Plan {
    /// Whether it changes nothing.
    pub fn is_empty(&self) -> bool {
        self.stops.is_empty()
            && self.placements.is_empty()
            && self.deployment.is_none()
            && self.deployment_updates.is_empty()
    }
}

/// One allocation to stop or to mark.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PlannedStop {
    pub id: AllocId,
    /// Why, as the API shows it: `alloc is lost since its node is down`, …
    pub description: String,
    /// `Lost` or `Unknown` where the client cannot report a status itself.
    pub client_status: Option<crate::AllocClientStatus>,
    /// The delayed evaluation that will replace it.
    pub follow_up: Option<EvalId>,
    /// Leaves the desired status at `run`: the allocation is only marked as unknown, or linked
    /// to its follow-up evaluation.
    pub keep_running: bool,
    /// The allocation of a more important job that needs its place.
    #[serde(with = "Since::<3>")]
    pub preempted_by: Option<AllocId>,
}

/// A new status for an existing deployment.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DeploymentUpdate {
    pub id: DeploymentId,
    pub status: DeploymentStatus,
    pub description: String,
}

/// What the leader committed of a plan.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PlanResult {
    /// Nodes whose placements no longer fit, with the reason.
    pub rejected_nodes: BTreeMap<NodeId, String>,
    /// After a rejection: the next attempt needs a snapshot at least this new.
    pub refresh_index: Index,
    /// The index of the commit.
    pub index: Index,
}
