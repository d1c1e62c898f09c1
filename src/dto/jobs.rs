//! Jobs in lists, job summaries, and the requests and responses of writes to jobs.

use std::collections::BTreeMap;

use super::alloc::{AllocListStub, AllocMetric};
use super::diff::JobDiff;
use super::eval::Evaluation;
use super::{JobJson, Rfc3339Time, is_zero, nullable};
use tumen_admission::draft::{JobDraft, MultiregionDraft};

wire! {
    /// A job in a list.
    pub struct JobListStub {
        pub create_index: u64,
        #[serde(with = "nullable")]
        pub datacenters: Vec<String>,
        #[serde(rename = "ID")]
        pub id: String,
        pub job_modify_index: u64,
        pub job_summary: JobSummary,
        /// Only on request.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub meta: Option<BTreeMap<String, String>>,
        pub modify_index: u64,
        pub multiregion: Option<MultiregionDraft>,
        pub name: String,
        #[serde(skip_serializing_if = "is_zero")]
        pub namespace: String,
        pub node_pool: String,
        pub parameterized_job: bool,
        #[serde(rename = "ParentID")]
        pub parent_id: String,
        pub periodic: bool,
        pub priority: i64,
        pub status: String,
        pub status_description: String,
        pub stop: bool,
        /// Nanoseconds since the epoch.
        pub submit_time: i64,
        #[serde(rename = "Type")]
        pub kind: String,
    }

    /// The number of allocations of each group in each state.
    pub struct JobSummary {
        pub children: Option<JobChildren>,
        pub create_index: u64,
        #[serde(rename = "JobID")]
        pub job_id: String,
        pub modify_index: u64,
        pub namespace: String,
        #[serde(deserialize_with = "nullable::deserialize")]
        pub summary: BTreeMap<String, GroupSummary>,
    }

    /// The number of children of a periodic or parameterized job.
    pub struct JobChildren {
        pub dead: i64,
        pub pending: i64,
        pub running: i64,
    }

    /// The summary of a group in a [`JobSummary`].
    pub struct GroupSummary {
        pub complete: u32,
        pub failed: u32,
        pub lost: u32,
        pub queued: u32,
        pub running: u32,
        pub starting: u32,
        pub unknown: u32,
    }

    /// `PUT /v1/jobs`
    pub struct JobRegisterRequest {
        pub enforce_index: bool,
        pub eval_priority: i64,
        pub job: Option<JobDraft>,
        pub job_modify_index: u64,
        pub namespace: String,
        pub policy_override: bool,
        pub preserve_counts: bool,
        pub preserve_resources: bool,
        pub region: String,
        pub submission: Option<JobSubmission>,
    }

    /// The source of the job file.
    pub struct JobSubmission {
        pub format: String,
        #[serde(rename = "JobID")]
        pub job_id: String,
        pub job_modify_index: u64,
        pub namespace: String,
        pub source: String,
        #[serde(with = "nullable")]
        pub variable_flags: BTreeMap<String, String>,
        pub variables: String,
        pub version: u64,
    }

    /// The response to registering, reverting, scaling and evaluating a job.
    pub struct JobRegisterResponse {
        pub eval_create_index: u64,
        #[serde(rename = "EvalID")]
        pub eval_id: String,
        pub index: u64,
        pub job_modify_index: u64,
        pub known_leader: bool,
        pub last_contact: i64,
        pub next_token: String,
        pub warnings: String,
    }

    /// The response to `DELETE /v1/job/…`.
    pub struct JobDeregisterResponse {
        pub eval_create_index: u64,
        #[serde(rename = "EvalID")]
        pub eval_id: String,
        pub index: u64,
        pub job_modify_index: u64,
        pub known_leader: bool,
        pub last_contact: i64,
        pub next_token: String,
        #[serde(rename = "VolumeEvalID")]
        pub volume_eval_id: String,
        pub volume_eval_index: u64,
    }

    /// `PUT /v1/job/…/dispatch`
    pub struct JobDispatchRequest {
        pub id_prefix_template: String,
        #[serde(rename = "JobID")]
        pub job_id: String,
        #[serde(with = "nullable")]
        pub meta: BTreeMap<String, String>,
        /// In base64.
        pub payload: Option<String>,
        pub priority: i64,
    }

    /// The response to `PUT /v1/job/…/dispatch`.
    pub struct JobDispatchResponse {
        #[serde(rename = "DispatchedJobID")]
        pub dispatched_job_id: String,
        pub eval_create_index: u64,
        #[serde(rename = "EvalID")]
        pub eval_id: String,
        pub index: u64,
        pub job_create_index: u64,
    }

    /// The response to `PUT /v1/job/…/periodic/force`.
    pub struct PeriodicForceResponse {
        pub eval_create_index: u64,
        #[serde(rename = "EvalID")]
        pub eval_id: String,
        pub index: u64,
    }

    /// `PUT /v1/job/…/plan`
    pub struct JobPlanRequest {
        pub diff: bool,
        pub job: Option<JobDraft>,
        #[serde(skip_serializing_if = "String::is_empty")]
        pub namespace: String,
        pub policy_override: bool,
    }

    /// The response to `PUT /v1/job/…/plan`.
    pub struct JobPlanResponse {
        pub annotations: Option<PlanAnnotations>,
        #[serde(with = "nullable")]
        pub created_evals: Vec<Evaluation>,
        pub diff: Option<JobDiff>,
        #[serde(rename = "FailedTGAllocs", with = "nullable")]
        pub failed_tg_allocs: BTreeMap<String, AllocMetric>,
        pub index: u64,
        pub job_modify_index: u64,
        pub next_periodic_launch: Option<Rfc3339Time>,
        /// With `why=true`: why the groups of `failed_tg_allocs` find no node.
        #[serde(skip_serializing_if = "BTreeMap::is_empty")]
        pub placements: BTreeMap<String, tumen_model::scheduling::why::Placement>,
        pub warnings: String,
    }

    /// The changes that the scheduler plans.
    pub struct PlanAnnotations {
        #[serde(rename = "DesiredTGUpdates", deserialize_with = "nullable::deserialize")]
        pub desired_tg_updates: BTreeMap<String, DesiredUpdates>,
        #[serde(with = "nullable")]
        pub preempted_allocs: Vec<AllocListStub>,
    }

    /// The number of allocations of a group by planned change.
    pub struct DesiredUpdates {
        pub canary: u64,
        pub destructive_update: u64,
        pub disconnect: u64,
        pub ignore: u64,
        pub in_place_update: u64,
        pub migrate: u64,
        pub place: u64,
        pub preemptions: u64,
        pub reconnect: u64,
        pub reschedule_later: u64,
        pub reschedule_now: u64,
        pub stop: u64,
    }

    /// `PUT /v1/jobs/parse`
    pub struct JobsParseRequest {
        pub canonicalize: bool,
        #[serde(rename = "JobHCL")]
        pub job_hcl: String,
        pub variables: String,
    }

    /// `PUT /v1/validate/job`
    pub struct JobValidateRequest {
        pub job: Option<JobDraft>,
    }

    /// The response to `PUT /v1/validate/job`.
    pub struct JobValidateResponse {
        pub driver_config_validated: bool,
        pub error: String,
        #[serde(with = "nullable")]
        pub validation_errors: Vec<String>,
        pub warnings: String,
    }

    /// `PUT /v1/job/…/evaluate`
    pub struct JobEvaluateRequest {
        pub eval_options: EvalOptions,
        #[serde(rename = "JobID")]
        pub job_id: String,
    }

    /// Options of a forced evaluation.
    pub struct EvalOptions {
        pub force_reschedule: bool,
    }

    /// The stored versions of a job, newest first.
    pub struct JobVersionsResponse<J = JobJson> {
        #[serde(with = "nullable")]
        pub diffs: Vec<JobDiff>,
        pub index: u64,
        pub known_leader: bool,
        pub last_contact: i64,
        pub next_token: String,
        #[serde(
            with = "nullable",
            bound(
                serialize = "J: serde::Serialize + PartialEq",
                deserialize = "J: serde::Deserialize<'de>"
            )
        )]
        pub versions: Vec<J>,
    }

    /// `PUT /v1/job/…/revert`
    pub struct JobRevertRequest {
        pub enforce_prior_version: Option<u64>,
        #[serde(rename = "JobID")]
        pub job_id: String,
        pub job_version: u64,
    }

    /// `PUT /v1/job/…/versions/…/tag`
    pub struct JobTagRequest {
        pub description: String,
        /// Tag the newest version.
        pub latest: bool,
        pub version: u64,
    }

    /// The response to setting or removing a tag.
    pub struct JobTagResponse {
        pub description: String,
        pub index: u64,
        pub known_leader: bool,
        pub last_contact: i64,
        pub name: String,
        pub next_token: String,
        pub tagged_time: i64,
    }

    /// A command that a task offers.
    pub struct JobAction {
        #[serde(with = "nullable")]
        pub args: Vec<String>,
        pub command: String,
        pub name: String,
        pub task_group_name: String,
        pub task_name: String,
    }

    /// A scaling policy in a list.
    pub struct ScalingPolicyStub {
        pub create_index: u64,
        pub enabled: bool,
        #[serde(rename = "ID")]
        pub id: String,
        pub modify_index: u64,
        #[serde(with = "nullable")]
        pub target: BTreeMap<String, String>,
        #[serde(rename = "Type")]
        pub kind: String,
    }

    /// `PUT /v1/job/…/stable`
    pub struct JobStabilityRequest {
        #[serde(rename = "JobID")]
        pub job_id: String,
        pub job_version: u64,
        pub stable: bool,
    }

    /// `PUT /v1/job/…/scale`
    pub struct JobScaleRequest {
        pub count: Option<i64>,
        pub error: bool,
        pub job_modify_index: u64,
        pub message: String,
        #[serde(with = "nullable")]
        pub meta: BTreeMap<String, serde_json::Value>,
        pub policy_override: bool,
        #[serde(with = "nullable")]
        pub target: BTreeMap<String, String>,
    }

    /// `GET /v1/job/…/scale`
    pub struct JobScaleStatus {
        pub job_create_index: u64,
        #[serde(rename = "JobID")]
        pub job_id: String,
        pub job_modify_index: u64,
        pub job_stopped: bool,
        pub namespace: String,
        #[serde(deserialize_with = "nullable::deserialize")]
        pub task_groups: BTreeMap<String, GroupScaleStatus>,
    }

    /// The status of a group in a [`JobScaleStatus`].
    pub struct GroupScaleStatus {
        pub desired: u32,
        #[serde(with = "nullable")]
        pub events: Vec<ScalingEvent>,
        pub healthy: u32,
        pub placed: u32,
        pub running: u32,
        pub unhealthy: u32,
    }

    /// A past change of a group's count.
    pub struct ScalingEvent {
        pub count: Option<i64>,
        pub create_index: u64,
        pub error: bool,
        #[serde(rename = "EvalID")]
        pub eval_id: Option<String>,
        pub message: String,
        #[serde(with = "nullable")]
        pub meta: BTreeMap<String, serde_json::Value>,
        pub previous_count: i64,
        pub time: i64,
    }
}
