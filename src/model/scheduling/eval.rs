//! Evaluations: requests to the scheduler to reconcile a job.

use serde::{Deserialize, Serialize};

use super::metric::AllocMetric;
use crate::Index;
use crate::ids::{DeploymentId, EvalId, JobId, JobKey, Namespace, NodeId};
use crate::job::JobType;
use crate::job::diff::DesiredUpdates;
use crate::level::UnitSince;
use crate::small_map::SmallMap;
use crate::time::Timestamp;

/// One request to reconcile a job.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Evaluation {
    pub id: EvalId,
    pub namespace: Namespace,
    pub priority: u8,
    pub kind: JobType,
    pub trigger: EvalTrigger,
    pub job_id: JobId,
    pub job_modify_index: Index,
    pub node_id: Option<NodeId>,
    pub node_modify_index: Index,
    pub deployment_id: Option<DeploymentId>,
    pub status: EvalStatus,
    pub status_description: String,
    /// The earliest time to process it; unset: now.
    pub wait_until: Timestamp,
    pub next: Option<EvalId>,
    pub previous: Option<EvalId>,
    /// The blocked evaluation that waits to place what this one could not.
    pub blocked: Option<EvalId>,
    /// Why placements failed, by group.
    pub failed_groups: SmallMap<String, AllocMetric>,
    /// How many allocations could not be placed, by group.
    pub queued: SmallMap<String, u32>,
    /// By computed node class: whether its nodes are feasible. For blocked evaluations.
    pub class_eligibility: SmallMap<String, bool>,
    /// Whether a constraint depends on a unique attribute, so that nodes of one class may differ.
    pub escaped_class: bool,
    /// The index of the snapshot that the scheduler used.
    pub snapshot_index: Index,
    pub create_index: Index,
    pub modify_index: Index,
    pub create_time: Timestamp,
    pub modify_time: Timestamp,
    /// The changes that its plan made, by group.
    pub annotations: SmallMap<String, DesiredUpdates>,
}

impl Evaluation {
    /// A pending evaluation of `job`, created now.
    pub fn pending(id: EvalId, job: &crate::Job, trigger: EvalTrigger, now: Timestamp) -> Self {
        Self {
            id,
            namespace: job.spec.namespace.clone(),
            priority: job.spec.priority,
            kind: job.spec.kind,
            trigger,
            job_id: job.spec.id.clone(),
            job_modify_index: job.job_modify_index,
            node_id: None,
            node_modify_index: 0,
            deployment_id: None,
            status: EvalStatus::Pending,
            status_description: String::new(),
            wait_until: Timestamp::UNSET,
            next: None,
            previous: None,
            blocked: None,
            failed_groups: SmallMap::new(),
            queued: SmallMap::new(),
            class_eligibility: SmallMap::new(),
            escaped_class: false,
            snapshot_index: 0,
            create_index: 0,
            modify_index: 0,
            create_time: now,
            modify_time: now,
            annotations: SmallMap::new(),
        }
    }

    /// The job to reconcile.
    pub fn job_key(&self) -> JobKey {
        JobKey {
            namespace: self.namespace.clone(),
            id: self.job_id.clone(),
        }
    }
}

/// The status of an evaluation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EvalStatus {
    Blocked,
    Pending,
    Complete,
    Failed,
    Canceled,
}

impl EvalStatus {
    /// The name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Blocked => "blocked",
            Self::Pending => "pending",
            Self::Complete => "complete",
            Self::Failed => "failed",
            Self::Canceled => "canceled",
        }
    }

    /// Whether it will not be processed again.
    pub fn is_terminal(self) -> bool {
        matches!(self, Self::Complete | Self::Failed | Self::Canceled)
    }
}

/// What caused an evaluation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EvalTrigger {
    JobRegister,
    JobDeregister,
    NodeDrain,
    NodeUpdate,
    AllocStop,
    DeploymentWatcher,
    FailedFollowUp,
    MaxPlanAttempts,
    AllocFailure,
    QueuedAllocs,
    MaxDisconnectTimeout,
    Reconnect,
    AllocReschedule,
    JobScaling,
    /// Allocations were evicted for a more important job.
    #[serde(with = "UnitSince::<3>")]
    Preemption,
    #[serde(with = "UnitSince::<3>")]
    PeriodicJob,
}

impl EvalTrigger {
    /// The name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::JobRegister => "job-register",
            Self::JobDeregister => "job-deregister",
            Self::NodeDrain => "node-drain",
            Self::NodeUpdate => "node-update",
            Self::AllocStop => "alloc-stop",
            Self::DeploymentWatcher => "deployment-watcher",
            Self::FailedFollowUp => "failed-follow-up",
            Self::MaxPlanAttempts => "max-plan-attempts",
            Self::AllocFailure => "alloc-failure",
            Self::QueuedAllocs => "queued-allocs",
            Self::MaxDisconnectTimeout => "max-disconnect-timeout",
            Self::Reconnect => "reconnect",
            Self::AllocReschedule => "alloc-reschedule",
            Self::JobScaling => "job-scaling",
            Self::Preemption => "preemption",
            Self::PeriodicJob => "periodic-job",
        }
    }
}
