//! The list of all jobs with their summaries. It is kept, and only the entries of jobs that have
//! changed since are made anew.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use tumen_model::{ClusterView, Index, Job, JobKey, Namespace};
use tumen_rpc::api::{GroupSummary, JobList, JobSummary, ListedJob};
use tumen_state::tables::job::JobRow;
use tumen_state::{SeenJobs, Snapshot};

/// The newest list of jobs, which responses share. One change may wake thousands of blocking queries
/// for the same list.
///
/// It keeps at most one outdated version of each job from being freed, until the next request.
#[derive(Default)]
pub(crate) struct JobListCache(Mutex<KeptList>);

#[derive(Default)]
struct KeptList {
    /// The index of the state that it is from, and the jobs there.
    index: Index,
    seen: SeenJobs,
    all: Arc<JobList>,
    /// The parts of it that were requested since it changed.
    of_namespace: BTreeMap<Namespace, Arc<JobList>>,
}

impl JobListCache {
    /// The jobs of one namespace, or of all.
    pub(super) fn jobs(&self, view: &Snapshot, namespace: &Option<Namespace>) -> Arc<JobList> {
        // Locked while the list is made, so that others wait for it instead of making their own.
        let mut kept = self.0.lock();
        if kept.index != view.index() || kept.index == 0 {
            kept.follow(view);
        }
        match namespace {
            None => kept.all.clone(),
            Some(namespace) => kept.of(namespace),
        }
    }
}

impl KeptList {
    /// Changes it to the list at another state.
    fn follow(&mut self, view: &Snapshot) {
        self.of_namespace.clear();
        // This copies the list only if a response still uses it.
        let all = Arc::make_mut(&mut self.all);
        for key in view.jobs_changed_since(&self.seen) {
            let place = all.binary_search_by(|(job, _)| {
                let spec = &job.spec;
                (&spec.namespace, &spec.id).cmp(&(&key.namespace, &key.id))
            });
            match (place, entry(view, &key)) {
                (Ok(at), Some(entry)) => all[at] = entry,
                (Err(at), Some(entry)) => all.insert(at, entry),
                (Ok(at), None) => drop(all.remove(at)),
                (Err(_), None) => {}
            }
        }
        self.index = view.index();
        self.seen = view.seen_jobs();
    }

    fn of(&mut self, namespace: &Namespace) -> Arc<JobList> {
        if let Some(list) = self.of_namespace.get(namespace) {
            return list.clone();
        }
        let start = (self.all).partition_point(|(job, _)| job.spec.namespace < *namespace);
        let end = (self.all).partition_point(|(job, _)| job.spec.namespace <= *namespace);
        let list = match end - start {
            all if all == self.all.len() => self.all.clone(),
            _ => Arc::new(self.all[start..end].to_vec()),
        };
        self.of_namespace.insert(namespace.clone(), list.clone());
        list
    }
}

/// The summary of one job.
pub(super) fn summary(view: &Snapshot, key: &JobKey) -> Option<JobSummary> {
    Some((*entry(view, key)?.1).clone())
}

/// One job with its allocations counted by group and status.
fn entry(view: &Snapshot, key: &JobKey) -> Option<ListedJob> {
    let row = view.job_row(key)?;
    let job = row.versions.first()?;
    let mut summary = JobSummary {
        groups: groups(&row, job),
        create_index: job.create_index,
        children: view.children(key),
        modify_index: view.job_allocs_changed(key).max(job.modify_index),
    };
    for alloc in view.allocs_of_job(key) {
        let group = match summary.groups.get_mut(&alloc.group) {
            Some(group) => group,
            None => summary.groups.entry(alloc.group.clone()).or_default(),
        };
        group.add(alloc.client_status);
    }
    Some((job.clone(), Arc::new(summary)))
}

fn groups(row: &JobRow, job: &Job) -> BTreeMap<String, GroupSummary> {
    let groups = job.spec.groups.iter().map(|g| {
        let summary = GroupSummary {
            queued: row.queued.get(&g.name).copied().unwrap_or(0),
            ..GroupSummary::default()
        };
        (g.name.clone(), summary)
    });
    groups.collect()
}
