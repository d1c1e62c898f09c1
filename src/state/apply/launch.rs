//! Jobs that are created by others.

use std::sync::Arc;

use super::{ApplyResult, Txn};
use crate::command::{ChangeError, ChangeResult, LaunchPeriodicJob, NewDispatch};
use tumen_model::failpoints::Failpoint;
use tumen_model::job::child_job::{self, Dispatched};
use tumen_model::{EvalId, EvalTrigger, Evaluation, Job, JobId, JobKey, Timestamp};

const SECOND: i64 = 1_000_000_000;

impl Txn<'_> {
    /// Launches a periodic job. Each scheduled time is launched once, however often it is
    /// proposed.
    pub(super) fn launch_periodic_job(&mut self, launch: &LaunchPeriodicJob) -> ApplyResult {
        let key = &launch.key;
        let row = self.t.jobs.row(key).cloned();
        let row = row.ok_or(ChangeError::NoSuchJob)?;
        let parent = row.versions.first().ok_or(ChangeError::NoSuchJob)?;
        let schedule = parent.active_schedule().ok_or(ChangeError::NotPeriodic)?;
        let nothing = Ok(ChangeResult::Done { evals: Vec::new() });
        let at = match launch.scheduled {
            Some(at) if at <= row.launched_until => return nothing,
            Some(at) => {
                let mut row = (*row).clone();
                row.launched_until = at;
                self.put_job(key, row);
                at
            }
            None => self.unused_launch_time(key),
        };
        let overlaps = schedule.prohibit_overlap && self.t.jobs.children(key).any_live();
        let id = child_job::periodic_id(&key.id, at);
        if launch.scheduled.is_some() && (overlaps || self.child(key, &id).is_some()) {
            return nothing;
        }
        let child = child_job::launched(parent, id, self.time);
        let evals = vec![self.start_child(&child, launch.eval, EvalTrigger::PeriodicJob)];
        Ok(ChangeResult::Done { evals })
    }

    /// Creates a child of a parameterized job, unless there is one with the same token.
    pub(super) fn dispatch_job(&mut self, dispatch: &NewDispatch) -> ApplyResult {
        let request = &dispatch.request;
        let parent = self.t.jobs.get(&request.key).cloned();
        let parent = parent.ok_or(ChangeError::NoSuchJob)?;
        if parent.stop || !parent.spec.is_parameterized() {
            return Err(ChangeError::NotParameterized);
        }
        let jobs = &self.t.jobs;
        let known = jobs.with_token(&request.key, &request.idempotency_token);
        if let Some(known) = known.filter(|_| !Failpoint::TokenForgotten.is_active()) {
            return Ok(ChangeResult::Dispatched(Dispatched {
                job: known.spec.id.clone(),
                create_index: known.create_index,
                eval: None,
            }));
        }
        let child = child_job::dispatched(&parent, dispatch.id.clone(), request, self.time);
        // A periodic child is launched by its schedule.
        let eval = if child.spec.is_parent() {
            self.store_spec(&child.key(), &child, None);
            self.jobs.insert(child.key());
            None
        } else {
            Some(self.start_child(&child, dispatch.eval, EvalTrigger::JobRegister))
        };
        Ok(ChangeResult::Dispatched(Dispatched {
            job: child.spec.id,
            create_index: self.index,
            eval,
        }))
    }

    /// The current second, or the last one in which the job was not launched. An earlier time
    /// cannot take the id of a scheduled launch.
    fn unused_launch_time(&self, parent: &JobKey) -> Timestamp {
        let mut at = self.time;
        while self
            .child(parent, &child_job::periodic_id(&parent.id, at))
            .is_some()
        {
            at = Timestamp(at.0 - SECOND);
        }
        at
    }

    fn child(&self, parent: &JobKey, id: &JobId) -> Option<&Arc<Job>> {
        self.t.jobs.get(&JobKey {
            namespace: parent.namespace.clone(),
            id: id.clone(),
        })
    }

    /// Stores a new job and its evaluation.
    fn start_child(&mut self, child: &Job, eval: EvalId, trigger: EvalTrigger) -> EvalId {
        let key = child.key();
        self.store_spec(&key, child, None);
        let mut eval = Evaluation::pending(eval, child, trigger, self.time);
        eval.job_modify_index = self.index;
        self.jobs.insert(key);
        self.put_eval(eval)
    }
}
