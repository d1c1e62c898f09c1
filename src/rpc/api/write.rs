//! Writes and their results.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use tumen_model::acl::{AclObjects, AclWrite};
use tumen_model::cluster::autopilot::AutopilotConfig;
use tumen_model::cluster::pool::NodePool;
use tumen_model::cluster::root_key::RootKeyMeta;
use tumen_model::job::child_job::Dispatched;
use tumen_model::job::diff::JobDiff;
use tumen_model::job::multiregion::MultiregionWrite;
use tumen_model::level::{HintSince, Since, VariantSince};
use tumen_model::namespace::NamespaceWrite;
use tumen_model::operation::*;
use tumen_model::scheduling::view::SchedulerConfig;
use tumen_model::{
    AllocMetric, AllocUpdate, Allocation, Caller, DeploymentId, EvalId, Evaluation, Index, JobKey,
    Node, NodeId, RequestId, SmallMap, Timestamp, Variable,
};

use super::{DesiredUpdates, RaftServer};

/// An operation with a request id, which makes it safe to retry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Call {
    pub request: RequestId,
    /// How long the caller waits.
    pub timeout: Duration,
    pub op: Op,
    #[serde(with = "HintSince::<3>")]
    pub caller: Caller,
}

/// A write operation. The payloads are in [`operation`](tumen_model::operation).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Op {
    /// → [`CallResponse::Registered`]
    RegisterJob(Box<RegisterJob>),
    /// A dry run. → [`CallResponse::Planned`]
    PlanJob(PlanJob),
    /// → [`CallResponse::Registered`]
    DeregisterJob {
        op: DeregisterJob,
        /// 0: the job's.
        eval_priority: u8,
    },
    /// → [`CallResponse::Registered`]
    EvaluateJob(EvaluateJob),
    /// → [`CallResponse::Registered`]
    RevertJob(RevertJob),
    /// → [`CallResponse::Done`]
    SetJobStability(SetJobStability),
    /// → [`CallResponse::Registered`]
    ScaleJob(ScaleJob),
    /// → [`CallResponse::Evaluated`]
    StopAlloc(StopAlloc),
    /// → [`CallResponse::Node`]
    SetNodeEligibility(SetNodeEligibility),
    /// → [`CallResponse::Node`]
    DrainNode(DrainNode),
    /// → [`CallResponse::Node`]
    EvaluateNode(NodeId),
    /// → [`CallResponse::Node`]
    PurgeNode(NodeId),
    /// → [`CallResponse::Deployment`]
    FailDeployment(DeploymentId),
    /// → [`CallResponse::Deployment`]
    PauseDeployment(PauseDeployment),
    /// → [`CallResponse::Deployment`]
    PromoteDeployment(PromoteDeployment),
    /// → [`CallResponse::Deployment`]
    SetDeploymentHealth(SetDeploymentHealth),
    /// → [`CallResponse::Updated`]
    SetSchedulerConfig(SetConfig<SchedulerConfig>),
    /// → [`CallResponse::Done`]
    SystemGc,
    /// A client registers or updates its node. → [`CallResponse::Done`]
    RegisterNode(Box<Node>),
    /// A client reports on its allocations. → [`CallResponse::Done`]
    UpdateAllocs(NodeCredentials, Arc<Vec<AllocUpdate>>),
    /// → [`CallResponse::Done`]
    SetServices(NodeCredentials, SetServices),
    /// A client announces that it stops and will return. → [`CallResponse::Done`]
    NodeRestarting(NodeCredentials),
    /// → [`CallResponse::Done`]
    DeleteService(DeleteService),
    /// → [`CallResponse::Done`]
    UpsertPool(NodePool),
    /// → [`CallResponse::Done`]
    DeletePool(String),
    /// → [`CallResponse::Updated`]
    SetAutopilotConfig(SetConfig<AutopilotConfig>),
    /// Removes a server from the Raft cluster. → [`CallResponse::Done`]
    RemoveServer(uuid::Uuid),
    /// Transfers leadership to a server; `None`: the one with the newest log. →
    /// [`CallResponse::Transferred`]
    TransferLeadership(Option<uuid::Uuid>),
    /// → [`CallResponse::Done`]
    SnapshotChunk(SnapshotChunk),
    /// Restores the snapshot with this SHA-256, which was uploaded in parts. →
    /// [`CallResponse::Done`]
    Restore([u8; 32]),
    /// → [`CallResponse::Variable`] or [`CallResponse::VariableConflict`]; [`CallResponse::Done`]
    /// if it was deleted
    WriteVariable(#[serde(with = "VariantSince::<3>")] Box<WriteVariable>),
    /// → [`CallResponse::RootKey`]
    RotateRootKey(#[serde(with = "VariantSince::<3>")] RotateRootKey),
    /// → [`CallResponse::Done`]
    RemoveRootKey(#[serde(with = "VariantSince::<3>")] RemoveRootKey),
    /// → [`CallResponse::Done`]
    RegisterServices(#[serde(with = "VariantSince::<3>")] RegisterServices),
    /// Launches a periodic job now. → [`CallResponse::Evaluated`]
    LaunchPeriodicJob(#[serde(with = "VariantSince::<3>")] JobKey),
    /// → [`CallResponse::Dispatched`]
    DispatchJob(#[serde(with = "VariantSince::<3>")] Box<DispatchJob>),
    /// → [`CallResponse::Registered`]
    NoteScaling(#[serde(with = "VariantSince::<3>")] Box<NoteScaling>),
    /// → [`CallResponse::Done`]
    SetVersionTag(#[serde(with = "VariantSince::<3>")] SetVersionTag),
    /// → [`CallResponse::Done`]
    DeleteVolumeClaim(#[serde(with = "VariantSince::<3>")] DeleteVolumeClaim),
    /// Changes tokens, policies or roles. → [`CallResponse::Acl`]
    ChangeAcl(#[serde(with = "VariantSince::<3>")] Box<AclWrite>),
    /// Changes a namespace or a quota. → [`CallResponse::Done`]
    ChangeNamespace(#[serde(with = "VariantSince::<3>")] Box<NamespaceWrite>),
    /// Deletes evaluations while the broker is paused. → [`CallResponse::Done`]
    DeleteEvals(#[serde(with = "VariantSince::<4>")] Vec<EvalId>),
    /// → what the same write returns for one region; [`CallResponse::Updated`] for a check
    Multiregion(#[serde(with = "VariantSince::<5>")] Box<MultiregionWrite>),
}

/// The result of an [`Op`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum CallResponse {
    /// `eval` is `None` if there was nothing to evaluate.
    Registered {
        index: Index,
        eval: Option<(EvalId, Index)>,
        job_modify_index: Index,
        warnings: Vec<String>,
    },
    Evaluated {
        index: Index,
        eval: EvalId,
    },
    Planned(Box<PlannedJob>),
    Deployment {
        index: Index,
        eval: Option<(EvalId, Index)>,
        reverted_to: Option<u64>,
    },
    Node {
        index: Index,
        evals: Vec<EvalId>,
    },
    Updated {
        index: Index,
        updated: bool,
    },
    Done {
        index: Index,
    },
    Transferred {
        from: RaftServer,
        to: RaftServer,
    },
    /// The variable as it was written.
    Variable {
        #[serde(with = "VariantSince::<3>")]
        index: Index,
        variable: Arc<Variable>,
    },
    /// The variable was not changed: it has another modify index, or is locked. Then only its path
    /// is set.
    VariableConflict {
        #[serde(with = "VariantSince::<3>")]
        index: Index,
        variable: Arc<Variable>,
    },
    /// The new root key.
    RootKey {
        #[serde(with = "VariantSince::<3>")]
        index: Index,
        key: RootKeyMeta,
    },
    /// With the index of the response.
    Dispatched(#[serde(with = "VariantSince::<3>")] (Index, Dispatched)),
    /// What was written.
    Acl {
        #[serde(with = "VariantSince::<3>")]
        index: Index,
        objects: Box<AclObjects>,
    },
}

/// The result of a dry run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PlannedJob {
    pub index: Index,
    /// 0: the job is new.
    pub job_modify_index: Index,
    pub diff: Option<JobDiff>,
    pub updates: SmallMap<String, DesiredUpdates>,
    pub failed_groups: SmallMap<String, AllocMetric>,
    /// The blocked and follow-up evaluations that registering the job would create.
    pub created_evals: Vec<Evaluation>,
    pub warnings: Vec<String>,
    /// The allocations of other jobs that it would evict.
    #[serde(with = "Since::<3>")]
    pub evicted: Vec<Arc<Allocation>>,
    /// When a periodic job would be launched next.
    #[serde(with = "Since::<3>")]
    pub next_launch: Option<Timestamp>,
    /// Why the failed groups find no node, unless a quota is the reason.
    #[serde(with = "HintSince::<5>")]
    pub placements: SmallMap<String, tumen_model::scheduling::why::Placement>,
}
