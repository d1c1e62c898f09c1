//! Jobs that periodic and parameterized jobs launch.

use serde::{Deserialize, Serialize};

use super::parameterized::Dispatch;
use super::{Job, JobStatus};
use crate::Index;
use crate::ids::{EvalId, JobId};
use crate::operation::DispatchJob;
use crate::time::Timestamp;

/// The number of jobs that a job has launched, by status.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChildCounts {
    pub pending: u32,
    pub running: u32,
    pub dead: u32,
}

impl ChildCounts {
    /// The number of children with this status.
    pub fn of_mut(&mut self, status: JobStatus) -> &mut u32 {
        match status {
            JobStatus::Pending => &mut self.pending,
            JobStatus::Running => &mut self.running,
            JobStatus::Dead => &mut self.dead,
        }
    }

    /// Whether a child has not ended.
    pub fn any_live(self) -> bool {
        self.pending + self.running > 0
    }
}

/// The result of a dispatch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dispatched {
    pub job: JobId,
    pub create_index: Index,
    /// `None` if an earlier dispatch with the same token created the job.
    pub eval: Option<EvalId>,
}

/// The id of the job that a periodic job launches at a time.
pub fn periodic_id(parent: &JobId, at: Timestamp) -> JobId {
    format!("{parent}/periodic-{}", at.0.div_euclid(1_000_000_000)).into()
}

/// The job that a periodic job launches.
///
/// All servers compute it, so a change of its rules needs a new [`Level`](crate::Level).
pub fn launched(parent: &Job, id: JobId, now: Timestamp) -> Job {
    let mut spec = parent.spec.clone();
    spec.parent = Some(spec.id);
    spec.name = id.to_string();
    spec.id = id;
    spec.periodic = None;
    Job::new(spec, now)
}

/// The job that a dispatch creates. The note at [`launched`] applies here, too.
pub fn dispatched(parent: &Job, id: JobId, request: &DispatchJob, now: Timestamp) -> Job {
    let mut spec = parent.spec.clone();
    spec.parent = Some(spec.id);
    spec.name = id.to_string();
    spec.id = id;
    spec.meta.extend(request.meta.clone());
    spec.dispatch = Some(Dispatch {
        payload: request.payload.clone(),
        idempotency_token: request.idempotency_token.clone(),
    });
    if request.priority != 0 {
        spec.priority = request.priority;
    }
    Job::new(spec, now)
}
