//! Evaluations, indexed by job, and those that are pending or blocked.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

use super::by_age::ByAge;
use super::{count, link, unlink};
use tumen_model::{EvalId, EvalStatus, Evaluation, Index, JobKey};

/// Evaluations by id.
#[derive(Clone, Default)]
pub(crate) struct Evals {
    rows: OrdMap<EvalId, Arc<Evaluation>>,
    by_age: ByAge<EvalId>,
    by_job: OrdMap<JobKey, OrdSet<EvalId>>,
    pending: OrdSet<EvalId>,
    blocked: OrdSet<EvalId>,
    active_by_job: OrdMap<JobKey, u32>,
}

impl Evals {
    pub fn get(&self, id: EvalId) -> Option<&Arc<Evaluation>> {
        self.rows.get(&id)
    }

    pub fn rows(&self) -> impl ExactSizeIterator<Item = &Arc<Evaluation>> {
        self.rows.values()
    }

    /// The rows from a create index and id on, or with `reverse` down from it.
    pub fn by_age(
        &self,
        start: Option<(Index, EvalId)>,
        reverse: bool,
    ) -> impl Iterator<Item = &Arc<Evaluation>> {
        let ids = self.by_age.ids(start, reverse);
        ids.filter_map(|id| self.rows.get(&id))
    }

    pub fn put(&mut self, eval: Evaluation) {
        let eval = Arc::new(eval);
        let old = self.rows.insert(eval.id, eval.clone());
        let created = old.as_ref().map(|old| old.create_index);
        self.by_age.put(eval.id, eval.create_index, created);
        // Usually it is known and only its status changes.
        let known = old.as_ref().filter(|old| old.job_key() == eval.job_key());
        match (known, &old) {
            (Some(old), _) => self.deactivate(old),
            (None, Some(old)) => self.unindex(old),
            (None, None) => {}
        }
        if known.is_none() {
            link(&mut self.by_job, eval.job_key(), eval.id);
        }
        self.activate(&eval);
    }

    pub fn remove(&mut self, id: EvalId) -> Option<Arc<Evaluation>> {
        let old = self.rows.remove(&id)?;
        self.by_age.remove(id, Some(old.create_index));
        self.unindex(&old);
        Some(old)
    }

    fn unindex(&mut self, old: &Evaluation) {
        unlink(&mut self.by_job, &old.job_key(), &old.id);
        self.deactivate(old);
    }

    fn activate(&mut self, eval: &Evaluation) {
        if let Some(active) = self.active_index(eval.status) {
            active.insert(eval.id);
            count(&mut self.active_by_job, &eval.job_key(), 1);
        }
    }

    fn deactivate(&mut self, eval: &Evaluation) {
        if let Some(active) = self.active_index(eval.status) {
            active.remove(&eval.id);
            count(&mut self.active_by_job, &eval.job_key(), -1);
        }
    }

    /// The index for evaluations of a status; `None` if it is terminal.
    fn active_index(&mut self, status: EvalStatus) -> Option<&mut OrdSet<EvalId>> {
        match status {
            EvalStatus::Pending => Some(&mut self.pending),
            EvalStatus::Blocked => Some(&mut self.blocked),
            EvalStatus::Complete | EvalStatus::Failed | EvalStatus::Canceled => None,
        }
    }

    pub fn of_job(&self, key: &JobKey) -> Vec<Arc<Evaluation>> {
        let ids = self.by_job.get(key).into_iter().flatten();
        ids.filter_map(|id| self.rows.get(id).cloned()).collect()
    }

    pub fn job_has_any(&self, key: &JobKey) -> bool {
        self.by_job.contains_key(key)
    }

    /// Pending evaluations, by id.
    pub fn pending(&self) -> impl Iterator<Item = &Arc<Evaluation>> {
        self.pending.iter().filter_map(|id| self.rows.get(id))
    }

    /// Blocked evaluations, by id.
    pub fn blocked(&self) -> impl Iterator<Item = &Arc<Evaluation>> {
        self.blocked.iter().filter_map(|id| self.rows.get(id))
    }

    pub fn blocked_len(&self) -> usize {
        self.blocked.len()
    }

    /// How many of a job's evaluations are not terminal.
    pub fn active_of(&self, key: &JobKey) -> u32 {
        self.active_by_job.get(key).copied().unwrap_or(0)
    }
}
