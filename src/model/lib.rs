//! Domain types and the rules on them: no clock, no randomness, no I/O.
//!
//! Stored and sent types are plain data. Their postcard form has no field names, so fields and
//! variants are never reordered.

pub mod access;
pub mod acl;
pub mod action;
pub mod address;
pub mod alloc;
pub mod artifact;
pub mod autopilot;
pub mod child_job;
pub mod claims;
pub mod client_assertion;
mod closest_match;
pub mod connect;
pub mod constraint;
pub mod cores;
mod cron;
pub mod deployment;
pub mod device;
pub mod diff;
pub mod driver_config;
pub mod duration;
mod error_chain;
pub mod eval;
pub mod event;
pub mod failpoints;
pub mod filter;
mod glob;
pub mod go_regex;
pub mod host_network;
pub mod identity;
pub mod ids;
pub mod job;
pub mod join_token;
pub mod level;
pub mod member;
pub mod member_name;
pub mod metric;
pub mod multiregion;
pub mod namespace;
pub mod node;
pub mod operation;
pub mod parameterized;
pub mod periodic;
pub mod plan;
pub mod pool;
pub mod proposed_usage;
pub mod quota;
pub mod reference;
pub mod replication;
pub mod resources;
pub mod root_key;
pub mod scaling;
pub mod secret;
pub mod service;
pub mod sign_in;
mod small_map;
pub mod task;
pub mod template;
#[doc(hidden)]
pub mod testing;
pub mod text;
pub mod time;
pub mod traffic;
pub mod trust;
pub mod usage;
pub mod validation_error;
pub mod value;
pub mod variable;
pub mod vault;
mod verify_plan;
pub mod version;
pub mod version_tag;
pub mod view;
pub mod volume;
pub mod why;
pub mod workers;

pub use access::{Access, Caller, Capability, Jwt, Purpose, Secret};
pub use action::Action;
pub use alloc::{
    AllocClientStatus, AllocDesiredStatus, AllocUpdate, Allocation, DeploymentHealth,
    DesiredTransition, RescheduleEvent,
};
pub use child_job::ChildCounts;
pub use closest_match::closest_match;
pub use constraint::{Affinity, Constraint, Operand, Spread, SpreadTarget};
pub use deployment::{Deployment, DeploymentGroup, DeploymentStatus};
pub use error_chain::error_chain;
pub use eval::{EvalStatus, EvalTrigger, Evaluation};
pub use glob::glob;
pub use ids::{AllocId, DeploymentId, EvalId, JobId, JobKey, Namespace, NodeId, RequestId};
pub use job::{Job, JobStatus, JobType, Task, TaskGroup};
pub use join_token::JoinToken;
pub use level::Level;
pub use member::{Member, MemberRecord, MemberStatus, Members, ServerRole};
pub use metric::AllocMetric;
pub use node::{Eligibility, Node, NodeStatus};
pub use parameterized::{Dispatch, Parameterized};
pub use periodic::Periodic;
pub use plan::{Plan, PlanResult};
pub use resources::{AllocatedPort, AllocatedResources, AllocatedTask, NodeUsage, Resources};
pub use scaling::ScalingPolicy;
pub use service::{Check, CheckKind, Service, ServiceHealth, ServiceRegistration};
pub use small_map::SmallMap;
pub use task::{TaskEvent, TaskPhase, TaskState};
pub use time::Timestamp;
pub use value::ConfigValue;
pub use variable::{Variable, VariableMeta};
pub use verify_plan::{PlanVerdict, verify_plan};
pub use version_tag::VersionTag;
pub use view::ClusterView;

/// An index of the Raft log. Stored objects carry those of their creation and last change.
pub type Index = u64;
