//! Jobs that run in several regions, and the order in which their deployments proceed.
//!
//! Every region stores its own copy of the job. Each leader asks the others how far they are, and
//! decides only about its own deployment:
//!
//! ```text
//! pending ──► running ──► blocked ──► successful
//!    its turn    healthy     all regions are
//! ```

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::JobSpec;
use crate::DeploymentId;
use crate::operation::{DeregisterJob, RegisterJob};

/// The block `multiregion` of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Multiregion {
    /// How many regions deploy at the same time; 0: all.
    pub max_parallel: u32,
    pub on_failure: OnFailure,
    /// In the order in which they deploy.
    pub regions: Vec<JobRegion>,
}

/// Which other regions fail when the deployment of one does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OnFailure {
    /// Those after it.
    FailLater,
    FailAll,
    /// None.
    FailLocal,
}

impl OnFailure {
    pub const ALL: [Self; 3] = [Self::FailLater, Self::FailAll, Self::FailLocal];

    /// The name in job files.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::FailLater => "",
            Self::FailAll => "fail_all",
            Self::FailLocal => "fail_local",
        }
    }
}

/// What a job has in one region. What is empty stays as in the job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobRegion {
    pub name: String,
    /// The count of the groups whose own is 0.
    pub count: u32,
    pub datacenters: Vec<String>,
    pub node_pool: String,
    /// Added to the job's.
    pub meta: BTreeMap<String, String>,
}

/// A write that concerns several regions.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum MultiregionWrite {
    /// Registers a job in all its regions.
    Register(RegisterJob),
    /// From another region: whether this copy of the job would be accepted, and differs from the
    /// stored one. Changes nothing.
    CheckCopy(RegisterJob),
    /// From another region: registers this copy, as a new version if it is part of a rollout.
    RegisterCopy(RegisterJob, Option<Uuid>),
    /// Stops a job in all its regions.
    Deregister {
        op: DeregisterJob,
        eval_priority: u8,
    },
    /// From another region: stops the copy here.
    DeregisterCopy {
        op: DeregisterJob,
        eval_priority: u8,
    },
    /// Lets a blocked deployment succeed without waiting for the other regions.
    Unblock(DeploymentId),
}

/// How far one region is with a rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Progress {
    /// It does not respond, or has not got the job yet.
    Unknown,
    /// It waits for its turn, or deploys.
    Active,
    /// Its allocations are healthy, or it needs no deployment.
    Done,
    /// Its deployment has failed or was cancelled.
    Failed,
}

/// What a deployment does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Wait,
    /// A pending one begins to run, a blocked one succeeds.
    Proceed,
    Fail,
}

impl Multiregion {
    pub fn region(&self, name: &str) -> Option<&JobRegion> {
        self.regions.iter().find(|region| region.name == name)
    }

    pub fn validation_errors(&self) -> Vec<String> {
        let mut seen = BTreeSet::new();
        let error = |JobRegion { name, .. }| match name {
            name if name.is_empty() => Some("Multiregion region must have a name".to_owned()),
            name if seen.insert(name.clone()) => None,
            name => Some(format!("Multiregion region {name:?} can't be listed twice")),
        };
        self.regions.iter().cloned().filter_map(error).collect()
    }

    /// The next step of a pending deployment, by the progress of the regions before and after it.
    pub fn when_pending(&self, before: &[Progress], after: &[Progress]) -> Step {
        let busy = |progress: &&Progress| matches!(progress, Progress::Unknown | Progress::Active);
        let busy = before.iter().filter(busy).count();
        if self.fails(before, after) {
            Step::Fail
        } else if self.max_parallel == 0 || busy < self.max_parallel as usize {
            Step::Proceed
        } else {
            Step::Wait
        }
    }

    /// The next step of a blocked deployment.
    pub fn when_blocked(&self, before: &[Progress], after: &[Progress]) -> Step {
        if self.fails(before, after) {
            Step::Fail
        } else if before.iter().chain(after).all(|p| *p == Progress::Done) {
            Step::Proceed
        } else {
            Step::Wait
        }
    }

    /// Whether the failure of another region ends this one's deployment.
    pub fn fails(&self, before: &[Progress], after: &[Progress]) -> bool {
        let failed = |regions: &[Progress]| regions.contains(&Progress::Failed);
        match self.on_failure {
            OnFailure::FailLater => failed(before),
            OnFailure::FailAll => failed(before) || failed(after),
            OnFailure::FailLocal => false,
        }
    }
}

impl JobRegion {
    /// The copy of a job that this region runs.
    pub fn copy_of(&self, job: &JobSpec) -> JobSpec {
        let mut copy = job.clone();
        copy.region.clone_from(&self.name);
        for group in copy.groups.iter_mut().filter(|group| group.count == 0) {
            group.count = self.count;
        }
        if !self.datacenters.is_empty() {
            copy.datacenters.clone_from(&self.datacenters);
        }
        if !self.node_pool.is_empty() {
            copy.node_pool.clone_from(&self.node_pool);
        }
        copy.meta.extend(self.meta.clone());
        copy
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Progress::{Active, Done, Failed, Unknown};

    fn strategy(max_parallel: u32, on_failure: OnFailure) -> Multiregion {
        Multiregion {
            max_parallel,
            on_failure,
            regions: Vec::new(),
        }
    }

    #[test]
    fn regions_start_in_their_order() {
        for (max_parallel, before, step) in [
            (0, &[Active, Unknown][..], Step::Proceed),
            (1, &[], Step::Proceed),
            (1, &[Active], Step::Wait),
            (1, &[Unknown], Step::Wait),
            (1, &[Done, Done], Step::Proceed),
            (2, &[Done, Active], Step::Proceed),
            (2, &[Active, Active], Step::Wait),
        ] {
            let strategy = strategy(max_parallel, OnFailure::FailLater);
            let found = strategy.when_pending(before, &[Active]);
            assert_eq!(found, step, "{max_parallel} {before:?}");
        }
    }

    #[test]
    fn a_failure_spreads_as_the_strategy_says() {
        // A pending region after the failed one, and a blocked one before it.
        for (on_failure, later, earlier) in [
            (OnFailure::FailLater, Step::Fail, Step::Wait),
            (OnFailure::FailAll, Step::Fail, Step::Fail),
            (OnFailure::FailLocal, Step::Proceed, Step::Wait),
        ] {
            let strategy = strategy(1, on_failure);
            assert_eq!(strategy.when_pending(&[Failed], &[]), later);
            assert_eq!(strategy.when_blocked(&[], &[Failed]), earlier);
            assert_eq!(strategy.when_blocked(&[Done], &[Unknown]), Step::Wait);
            assert_eq!(strategy.when_blocked(&[Done], &[Done]), Step::Proceed);
        }
    }

    #[test]
    fn each_region_is_named_once() {
        let region = |name: &str| JobRegion {
            name: name.to_owned(),
            ..JobRegion::default()
        };
        let listed = Multiregion {
            regions: ["eu", "us", "eu", ""].map(region).into(),
            ..strategy(0, OnFailure::FailAll)
        };
        let expected = [
            "Multiregion region \"eu\" can't be listed twice",
            "Multiregion region must have a name",
        ];
        assert_eq!(listed.validation_errors(), expected);
    }
}
