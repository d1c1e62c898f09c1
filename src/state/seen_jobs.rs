//! Finds the jobs that differ between two states, at the cost of those that do.

use std::collections::BTreeSet;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;

use super::snapshot::Snapshot;
use super::tables::changed_at::{JOB_ALLOCS, JobIndexes};
use super::tables::job::Jobs;
use tumen_model::JobKey;

/// The jobs of one state, to be compared with those of another. It keeps the old rows of jobs in
/// memory, but no allocations.
#[derive(Clone, Default)]
pub struct SeenJobs {
    jobs: Jobs,
    changed_at: OrdMap<JobKey, JobIndexes>,
}

impl Snapshot {
    /// The jobs of this state.
    pub fn seen_jobs(&self) -> SeenJobs {
        SeenJobs {
            jobs: self.tables.jobs.clone(),
            changed_at: self.tables.changed_at.jobs().clone(),
        }
    }

    /// The jobs whose row or summary is another one than in `seen`, also those that exist in only one
    /// of the states.
    pub fn jobs_changed_since(&self, seen: &SeenJobs) -> BTreeSet<JobKey> {
        let rows = self.tables.jobs.changed_since(&seen.jobs).cloned();
        let indexes = seen.changed_at.diff(self.tables.changed_at.jobs());
        let summaries = indexes.filter_map(|difference| match difference {
            DiffItem::Add(key, _) | DiffItem::Remove(key, _) => Some(key.clone()),
            DiffItem::Update { old, new } => {
                (old.1[JOB_ALLOCS] != new.1[JOB_ALLOCS]).then(|| new.0.clone())
            }
        });
        rows.chain(summaries).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::tables::Tables;
    use crate::tables::job::JobRow;
    use crate::{Key, State};
    use tumen_model::testing::job;

    /// More than a node of the persistent maps holds, so that most are shared.
    const JOBS: usize = 2_000;

    fn key(n: usize) -> JobKey {
        JobKey::new("default", format!("job-{n}"))
    }

    fn put(tables: &mut Tables, n: usize) {
        let mut row = JobRow::default();
        row.push(job(&format!("job-{n}"), 1), None);
        tables.jobs.put(key(n), row);
    }

    /// The jobs that differ after `change`.
    fn changed(state: &mut State, change: impl FnOnce(&mut Tables)) -> Vec<JobKey> {
        let seen = state.snapshot().seen_jobs();
        change(Arc::make_mut(&mut state.tables));
        let changed = state.snapshot().jobs_changed_since(&seen);
        changed.into_iter().collect()
    }

    #[test]
    fn exactly_the_jobs_that_differ_are_found() {
        let mut state = State::new();
        let all = changed(&mut state, |t| (0..JOBS).for_each(|n| put(t, n)));
        assert_eq!(all.len(), JOBS);
        assert_eq!(changed(&mut state, |_| {}), []);
        // A row is another one even if it is equal: it may be from a restored snapshot.
        assert_eq!(changed(&mut state, |t| put(t, 1_234)), [key(1_234)]);
        let touch = |key: Key| move |t: &mut Tables| t.changed_at.set(&key, 9);
        let allocs = changed(&mut state, touch(Key::JobAllocs(key(77))));
        assert_eq!(allocs, [key(77)]);
        assert_eq!(changed(&mut state, touch(Key::JobEvals(key(77)))), []);
        let removed = changed(&mut state, |t| drop(t.jobs.remove(&key(500))));
        assert_eq!(removed, [key(500)]);
    }
}
