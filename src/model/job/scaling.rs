//! Scaling policies of task groups, which autoscalers read, and past changes of their counts.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::value::ConfigValue;
use crate::Index;
use crate::ids::{EvalId, JobKey, derived_id};
use crate::time::Timestamp;

/// How many scaling events of a group are kept.
pub const EVENTS_MAX: usize = 20;

/// The limits of a group's count, and what its autoscaler does.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ScalingPolicy {
    pub enabled: bool,
    pub min: u32,
    pub max: u32,
    /// For the autoscaler only.
    pub policy: ConfigValue,
}

impl ScalingPolicy {
    /// Why a group cannot be scaled to `count`.
    pub fn refusal(&self, count: u32) -> Option<String> {
        let (min, max) = (self.min, self.max);
        if count < min {
            return Some(format!(
                "group count was less than scaling policy minimum: {count} < {min}"
            ));
        }
        (count > max).then(|| {
            format!("group count was greater than scaling policy maximum: {count} > {max}")
        })
    }
}

/// The id of the scaling policy of a group. It is the same for all versions of the job.
pub fn policy_id(job: &JobKey, group: &str) -> Uuid {
    derived_id(&[
        "scaling policy",
        job.namespace.as_str(),
        job.id.as_str(),
        group,
    ])
}

/// What the author of a scaling action says about it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ScalingNote {
    pub message: String,
    pub error: bool,
    pub meta: ConfigValue,
}

/// A change of a group's count, or a note of its autoscaler.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ScalingEvent {
    pub time: Timestamp,
    pub previous_count: u32,
    /// `None`: it was not changed.
    pub count: Option<u32>,
    pub note: ScalingNote,
    pub eval: Option<EvalId>,
    pub create_index: Index,
}
