//! Encodings of plans and allocations that write each job once.
//!
//! In memory, allocations share their job by reference. Without this, an encoded plan of 100
//! placements would contain the job 100 times.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use serde::{Deserialize, Serialize, Serializer};

use tumen_model::job::JobSpec;
use tumen_model::{AllocatedResources, Allocation, Job, JobKey, JobType, Plan, Timestamp};

/// A plan, encoded with each job once.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(into = "PackedPlan", try_from = "PackedPlan")]
pub struct StoredPlan(pub Plan);

/// Allocations, encoded with each job once.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(into = "PackedAllocs", try_from = "PackedAllocs")]
pub struct StoredAllocs(pub Vec<Allocation>);

/// An allocation as it is encoded in [`StoredAllocs`], where its job is elsewhere.
pub(super) struct WithoutJob<'a>(pub &'a Allocation);

impl Serialize for WithoutJob<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut alloc = self.0.clone();
        alloc.job = PLACEHOLDER.clone();
        alloc.serialize(serializer)
    }
}

/// An allocation refers to a job that is not in the list.
#[derive(Debug, thiserror::Error)]
#[error("an allocation refers to job number {0}, which is not in the list")]
pub struct MissingJob(u32);

#[derive(Clone, Serialize, Deserialize)]
struct PackedPlan {
    jobs: Vec<Arc<Job>>,
    plan_job: Option<u32>,
    /// The job number of each placement, in the plan's order.
    numbers: Vec<u32>,
    plan: Plan,
}

#[derive(Clone, Serialize, Deserialize)]
struct PackedAllocs {
    jobs: Vec<Arc<Job>>,
    numbers: Vec<u32>,
    allocs: Vec<Allocation>,
}

/// Replaces the jobs that are written in the list.
static PLACEHOLDER: LazyLock<Arc<Job>> = LazyLock::new(|| {
    Arc::new(Job::new(
        JobSpec {
            region: String::new(),
            namespace: "".into(),
            id: "".into(),
            name: String::new(),
            kind: JobType::Service,
            priority: 0,
            all_at_once: false,
            datacenters: Vec::new(),
            node_pool: String::new(),
            constraints: Vec::new(),
            affinities: Vec::new(),
            spreads: Vec::new(),
            groups: Vec::new(),
            meta: Default::default(),
            ui: None,
            update: None::<(Duration, u32)>,
            periodic: None,
            parent: None,
            parameterized: None,
            dispatch: None,
            multiregion: None,
        },
        Timestamp::UNSET,
    ))
});

/// Numbers distinct jobs in the order of their first use.
#[derive(Default)]
struct Numbering {
    jobs: Vec<Arc<Job>>,
    /// Positions of the jobs that share a key and version.
    seen: BTreeMap<(JobKey, u64), Vec<u32>>,
}

impl Numbering {
    fn number(&mut self, job: &Arc<Job>) -> u32 {
        let known = self.seen.entry((job.key(), job.version)).or_default();
        for &n in known.iter() {
            let other = &self.jobs[n as usize];
            if Arc::ptr_eq(other, job) || other == job {
                return n;
            }
        }
        let n = self.jobs.len() as u32;
        known.push(n);
        self.jobs.push(job.clone());
        n
    }
}

fn job_number(jobs: &[Arc<Job>], n: u32) -> Result<Arc<Job>, MissingJob> {
    jobs.get(n as usize).cloned().ok_or(MissingJob(n))
}

/// Gives decoded allocations their jobs again. Those of one job also share equal resources, as they
/// did before they were encoded.
fn unpack<'a>(
    allocs: impl Iterator<Item = &'a mut Allocation>,
    jobs: &[Arc<Job>],
    numbers: Vec<u32>,
) -> Result<(), MissingJob> {
    let mut resources: BTreeMap<u32, Arc<AllocatedResources>> = BTreeMap::new();
    let mut numbers = numbers.into_iter();
    for alloc in allocs {
        let n = numbers.next().unwrap_or(u32::MAX);
        alloc.job = job_number(jobs, n)?;
        let first = resources.entry(n);
        let first = first.or_insert_with(|| alloc.resources.clone());
        if *first == alloc.resources {
            alloc.resources = first.clone();
        }
    }
    Ok(())
}

impl From<StoredPlan> for PackedPlan {
    fn from(StoredPlan(mut plan): StoredPlan) -> Self {
        let mut numbering = Numbering::default();
        let plan_job = plan.job.take().map(|job| numbering.number(&job));
        let mut numbers = Vec::new();
        for alloc in plan.placements.values_mut().flatten() {
            numbers.push(numbering.number(&alloc.job));
            alloc.job = PLACEHOLDER.clone();
        }
        Self {
            jobs: numbering.jobs,
            plan_job,
            numbers,
            plan,
        }
    }
}

impl TryFrom<PackedPlan> for StoredPlan {
    type Error = MissingJob;

    fn try_from(packed: PackedPlan) -> Result<Self, MissingJob> {
        let mut plan = packed.plan;
        plan.job = packed
            .plan_job
            .map(|n| job_number(&packed.jobs, n))
            .transpose()?;
        let allocs = plan.placements.values_mut().flatten();
        unpack(allocs, &packed.jobs, packed.numbers)?;
        Ok(Self(plan))
    }
}

impl From<StoredAllocs> for PackedAllocs {
    fn from(StoredAllocs(mut allocs): StoredAllocs) -> Self {
        let mut numbering = Numbering::default();
        let mut numbers = Vec::new();
        for alloc in &mut allocs {
            numbers.push(numbering.number(&alloc.job));
            alloc.job = PLACEHOLDER.clone();
        }
        Self {
            jobs: numbering.jobs,
            numbers,
            allocs,
        }
    }
}

impl TryFrom<PackedAllocs> for StoredAllocs {
    type Error = MissingJob;

    fn try_from(packed: PackedAllocs) -> Result<Self, MissingJob> {
        let mut allocs = packed.allocs;
        unpack(allocs.iter_mut(), &packed.jobs, packed.numbers)?;
        Ok(Self(allocs))
    }
}
