//! Jobs with their versions and submissions.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::ordmap::DiffItem;
use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use tumen_model::job::JobSubmission;
use tumen_model::job::scaling::ScalingEvent;
use tumen_model::level::Since;
use tumen_model::volume::VolumeClaim;
use tumen_model::{ChildCounts, Job, JobKey, SmallMap, Timestamp};

/// How many versions of a job are kept.
pub const VERSIONS_MAX: usize = 6;

/// Jobs by key.
#[derive(Clone, Default)]
pub(crate) struct Jobs {
    rows: OrdMap<JobKey, Row>,
    /// The jobs with an active schedule.
    scheduled: OrdSet<JobKey>,
    /// The number of children of each job that has launched others.
    children: OrdMap<JobKey, ChildCounts>,
    /// Dispatched jobs, by their parent and idempotency token.
    tokens: OrdMap<(JobKey, String), JobKey>,
}

/// A row that equals only itself, so that it costs little to compare two versions of the table.
#[derive(Clone)]
struct Row(Arc<JobRow>);

impl PartialEq for Row {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

/// One job. Never without a version in the table.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct JobRow {
    /// Newest first; the first is the current one.
    pub versions: Vec<Arc<Job>>,
    /// By version.
    pub submissions: BTreeMap<u64, Arc<JobSubmission>>,
    /// The number of allocations that the last evaluation could not place, by group.
    pub queued: SmallMap<String, u32>,
    /// Periodic jobs: every launch up to this time has happened or was skipped.
    #[serde(with = "Since::<3>")]
    pub launched_until: Timestamp,
    /// By group, newest first.
    #[serde(with = "Since::<3>")]
    pub scaling_events: BTreeMap<String, Vec<ScalingEvent>>,
    #[serde(with = "Since::<3>")]
    pub volume_claims: Vec<VolumeClaim>,
}

impl JobRow {
    /// The job that launched this one.
    pub fn parent(&self) -> Option<JobKey> {
        let spec = &self.versions.first()?.spec;
        let id = spec.parent.clone()?;
        Some(JobKey {
            namespace: spec.namespace.clone(),
            id,
        })
    }

    /// The parent and the idempotency token of a dispatched job that has one.
    fn token(&self) -> Option<(JobKey, String)> {
        let dispatch = self.versions.first()?.spec.dispatch.as_ref()?;
        let token = Some(&dispatch.idempotency_token).filter(|token| !token.is_empty())?;
        Some((self.parent()?, token.clone()))
    }

    /// Adds a new version and removes the oldest beyond [`VERSIONS_MAX`], but never the newest
    /// stable one. Versions with a tag are kept, and do not count.
    pub fn push(&mut self, job: Job, submission: Option<JobSubmission>) {
        if let Some(submission) = submission {
            self.submissions.insert(job.version, Arc::new(submission));
        }
        self.versions.insert(0, Arc::new(job));
        loop {
            let untagged = |(at, job): (usize, &Arc<Job>)| job.version_tag.is_none().then_some(at);
            let untagged: Vec<usize> = self
                .versions
                .iter()
                .enumerate()
                .filter_map(untagged)
                .collect();
            let [.., before, last] = untagged[..] else {
                return;
            };
            if untagged.len() <= VERSIONS_MAX {
                return;
            }
            let newest_stable = self.versions.iter().position(|j| j.stable);
            let removed = if newest_stable == Some(last) {
                before
            } else {
                last
            };
            let gone = self.versions.remove(removed);
            self.submissions.remove(&gone.version);
        }
    }
}

impl Jobs {
    pub fn row(&self, key: &JobKey) -> Option<&Arc<JobRow>> {
        Some(&self.rows.get(key)?.0)
    }

    pub fn get(&self, key: &JobKey) -> Option<&Arc<Job>> {
        self.row(key)?.versions.first()
    }

    pub fn version(&self, key: &JobKey, version: u64) -> Option<&Arc<Job>> {
        let mut versions = self.row(key)?.versions.iter();
        versions.find(|j| j.version == version)
    }

    pub fn put(&mut self, key: JobKey, row: JobRow) {
        self.count_child(&row, 1);
        if let Some(token) = row.token() {
            self.tokens.insert(token, key.clone());
        }
        let is_scheduled = |row: &JobRow| {
            let current = row.versions.first();
            current.is_some_and(|job| job.active_schedule().is_some())
        };
        if is_scheduled(&row) {
            self.scheduled.insert(key.clone());
        } else {
            self.scheduled.remove(&key);
        }
        if let Some(Row(old)) = self.rows.insert(key, Row(Arc::new(row))) {
            self.count_child(&old, -1);
        }
    }

    pub fn remove(&mut self, key: &JobKey) -> Option<Arc<JobRow>> {
        let Row(old) = self.rows.remove(key)?;
        self.count_child(&old, -1);
        self.scheduled.remove(key);
        if let Some(token) = old.token() {
            self.tokens.remove(&token);
        }
        Some(old)
    }

    fn count_child(&mut self, row: &JobRow, by: i32) {
        let (Some(parent), Some(job)) = (row.parent(), row.versions.first()) else {
            return;
        };
        let counts = self.children.entry(parent.clone()).or_default();
        let count = counts.of_mut(job.status);
        *count = count.saturating_add_signed(by);
        if *counts == ChildCounts::default() {
            self.children.remove(&parent);
        }
    }

    /// The job that was dispatched with an idempotency token.
    pub fn with_token(&self, parent: &JobKey, token: &str) -> Option<&Arc<Job>> {
        let key = self.tokens.get(&(parent.clone(), token.to_owned()))?;
        self.get(key)
    }

    /// The number of jobs that a job has launched.
    pub fn children(&self, key: &JobKey) -> ChildCounts {
        self.children.get(key).copied().unwrap_or_default()
    }

    /// The jobs with an active schedule.
    pub fn scheduled(&self) -> impl Iterator<Item = (&JobKey, &Arc<JobRow>)> {
        let keys = self.scheduled.iter();
        keys.filter_map(|key| Some((key, self.row(key)?)))
    }

    pub fn rows(&self) -> impl ExactSizeIterator<Item = (&JobKey, &Arc<JobRow>)> {
        self.rows.iter().map(|(key, Row(row))| (key, row))
    }

    /// The newest version of each job of a namespace.
    pub fn of_namespace<'a>(
        &'a self,
        namespace: &'a tumen_model::Namespace,
    ) -> impl Iterator<Item = &'a Arc<Job>> {
        let rows = self.rows.range(JobKey::new(namespace.clone(), "")..);
        rows.take_while(move |(key, _)| key.namespace == *namespace)
            .filter_map(|(_, Row(row))| row.versions.first())
    }

    /// The jobs whose row is another one than in `old`, and those that are missing in one of the
    /// tables.
    pub fn changed_since<'a>(&'a self, old: &'a Self) -> impl Iterator<Item = &'a JobKey> {
        let differences = old.rows.diff(&self.rows);
        differences.map(|difference| match difference {
            DiffItem::Add(key, _) | DiffItem::Remove(key, _) => key,
            DiffItem::Update { new: (key, _), .. } => key,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tumen_model::VersionTag;
    use tumen_model::testing::job;

    #[test]
    fn tagged_versions_are_kept_beside_six_others() {
        let mut row = JobRow::default();
        for version in 0..12 {
            let mut job = job("web", 1);
            job.version = version;
            job.version_tag = (version == 2).then(|| VersionTag {
                name: "gold".into(),
                description: String::new(),
                time: Timestamp(1),
            });
            row.push(job, None);
        }
        let kept: Vec<u64> = row.versions.iter().map(|j| j.version).collect();
        assert_eq!(kept, [11, 10, 9, 8, 7, 6, 2]);
    }

    #[test]
    fn the_newest_stable_version_outlives_six_others() {
        let mut row = JobRow::default();
        for version in 0..10 {
            let mut job = job("web", 1);
            job.version = version;
            job.stable = version == 1 || version == 0;
            row.push(
                job,
                Some(JobSubmission {
                    source: String::new(),
                    format: "hcl2".into(),
                    variable_flags: BTreeMap::new(),
                    variables: String::new(),
                }),
            );
        }
        let kept: Vec<u64> = row.versions.iter().map(|j| j.version).collect();
        assert_eq!(kept, [9, 8, 7, 6, 5, 1]);
        assert_eq!(
            row.submissions.keys().copied().collect::<Vec<_>>(),
            [1, 5, 6, 7, 8, 9]
        );
    }
}
