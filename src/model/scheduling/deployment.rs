//! Deployments: the rollout of a job version, watched until it is healthy.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::Index;
use crate::ids::{AllocId, DeploymentId, JobId, JobKey, Namespace};
use crate::level::{Since, UnitSince};
use crate::small_map::SmallMap;
use crate::time::Timestamp;

/// The rollout of one job version.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Deployment {
    pub id: DeploymentId,
    pub namespace: Namespace,
    pub job_id: JobId,
    pub job_version: u64,
    pub job_modify_index: Index,
    pub job_spec_modify_index: Index,
    pub job_create_index: Index,
    pub groups: SmallMap<String, DeploymentGroup>,
    pub status: DeploymentStatus,
    pub status_description: String,
    pub eval_priority: u8,
    pub create_index: Index,
    pub modify_index: Index,
    pub create_time: Timestamp,
    pub modify_time: Timestamp,
    /// Whether it is coordinated with those of other regions.
    #[serde(with = "Since::<5>")]
    pub is_multiregion: bool,
}

impl Deployment {
    /// The job that is deployed.
    pub fn job_key(&self) -> JobKey {
        JobKey {
            namespace: self.namespace.clone(),
            id: self.job_id.clone(),
        }
    }

    /// Whether it has canaries that are not promoted yet.
    pub fn needs_promotion(&self) -> bool {
        self.groups
            .values()
            .any(|g| g.desired_canaries > 0 && !g.promoted)
    }
}

/// One group's part of a deployment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeploymentGroup {
    pub auto_revert: bool,
    pub auto_promote: bool,
    pub progress_deadline: Duration,
    /// The deployment fails if no further allocation is healthy by then; unset: no deadline.
    pub require_progress_by: Timestamp,
    pub promoted: bool,
    pub placed_canaries: Vec<AllocId>,
    pub desired_canaries: u32,
    pub desired_total: u32,
    pub placed: u32,
    pub healthy: u32,
    pub unhealthy: u32,
}

/// The status of a deployment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeploymentStatus {
    Running,
    Paused,
    Failed,
    Successful,
    Cancelled,
    /// It waits for the regions before it.
    #[serde(with = "UnitSince::<5>")]
    Pending,
    /// It is complete, and waits for the other regions.
    #[serde(with = "UnitSince::<5>")]
    Blocked,
}

impl DeploymentStatus {
    /// The name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Paused => "paused",
            Self::Failed => "failed",
            Self::Successful => "successful",
            Self::Cancelled => "cancelled",
            Self::Pending => "pending",
            Self::Blocked => "blocked",
        }
    }

    /// Whether the deployment is not finished.
    pub fn is_active(self) -> bool {
        matches!(
            self,
            Self::Running | Self::Paused | Self::Pending | Self::Blocked
        )
    }
}

/// Nomad's status descriptions. Clients match on them.
pub mod description {
    use super::{DeploymentGroup, SmallMap};

    pub const RUNNING: &str = "Deployment is running";
    pub const RUNNING_NEEDS_PROMOTION: &str = "Deployment is running but requires manual promotion";
    pub const RUNNING_AUTO_PROMOTION: &str = "Deployment is running pending automatic promotion";
    pub const PAUSED: &str = "Deployment is paused";
    pub const SUCCESSFUL: &str = "Deployment completed successfully";
    pub const STOPPED_JOB: &str = "Cancelled because job is stopped";
    pub const NEWER_JOB: &str = "Cancelled due to newer version of job";
    pub const FAILED_ALLOCATIONS: &str = "Failed due to unhealthy allocations";
    pub const FAILED_PROGRESS: &str = "Failed due to progress deadline";
    pub const FAILED_BY_USER: &str = "Deployment marked as failed";
    pub const PENDING_PEER: &str = "Deployment is pending, waiting for peer region";
    pub const BLOCKED: &str = "Deployment is complete but waiting for peer region";
    pub const FAILED_PEER: &str = "Failed because of an error in peer region";

    /// The description of a running deployment.
    pub fn of_running(groups: &SmallMap<String, DeploymentGroup>) -> &'static str {
        let canaries = groups.values();
        let mut unpromoted = canaries
            .filter(|g| g.desired_canaries > 0 && !g.promoted)
            .peekable();
        if unpromoted.peek().is_none() {
            RUNNING
        } else if unpromoted.all(|g| g.auto_promote) {
            RUNNING_AUTO_PROMOTION
        } else {
            RUNNING_NEEDS_PROMOTION
        }
    }
}
