//! Lists of jobs, with the number of their allocations by status.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use tumen_model::level::Since;
use tumen_model::{AllocClientStatus, ChildCounts, Index, Job};

/// Jobs by namespace and id. Thousands of responses may share the same list.
pub type JobList = Vec<ListedJob>;

/// The current version of a job, and its summary. When the job has changed, both are new.
pub type ListedJob = (Arc<Job>, Arc<JobSummary>);

/// The number of a job's allocations by group and status.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct JobSummary {
    pub groups: BTreeMap<String, GroupSummary>,
    pub create_index: Index,
    pub modify_index: Index,
    /// The jobs that it has launched.
    #[serde(with = "Since::<3>")]
    pub children: ChildCounts,
}

/// The number of a task group's allocations by status.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupSummary {
    pub queued: u32,
    pub complete: u32,
    pub failed: u32,
    pub running: u32,
    pub starting: u32,
    pub lost: u32,
    pub unknown: u32,
}

impl GroupSummary {
    /// Counts an allocation.
    pub fn add(&mut self, status: AllocClientStatus) {
        let count = match status {
            AllocClientStatus::Pending => &mut self.starting,
            AllocClientStatus::Running => &mut self.running,
            AllocClientStatus::Complete => &mut self.complete,
            AllocClientStatus::Failed => &mut self.failed,
            AllocClientStatus::Lost => &mut self.lost,
            AllocClientStatus::Unknown => &mut self.unknown,
        };
        *count += 1;
    }
}
