//! Checks the jobs that periodic and parameterized jobs launch.
//!
//! - L1: a periodic job is launched at planned times only, and once at each.
//! - L2: no planned time is skipped while a leader can commit changes.
//! - L3: dispatches with the same token create one job, and an acknowledged one exists.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use tumen_model::{EvalTrigger, JobId};
use tumen_state::Snapshot;

use crate::cluster::{Cluster, key};

/// A periodic job that is launched at every multiple of [`INTERVAL`].
pub const PERIODIC: &str = "tick";
/// A parameterized job.
pub const PARAMETERIZED: &str = "call";
/// Seconds between two launches of [`PERIODIC`].
pub const INTERVAL: i64 = 10;

const SECOND: i64 = 1_000_000_000;

/// A leader that can commit changes for this long must launch what is due.
const LAUNCH_TIMEOUT: Duration = Duration::from_secs(5);

/// The jobs that dispatches created according to their responses. Clones share them.
#[derive(Clone, Default)]
pub struct Dispatches(Arc<Mutex<BTreeMap<String, BTreeSet<JobId>>>>);

impl Dispatches {
    pub fn add(&self, token: &str, job: &str) {
        let mut jobs = self.0.lock();
        jobs.entry(token.to_owned()).or_default().insert(job.into());
    }

    /// Returns all violations of L3.
    pub fn check(&self, view: &Snapshot) -> Vec<String> {
        let mut jobs = self.0.lock().clone();
        for (key, row) in view.job_rows() {
            let dispatch = row.versions.first().and_then(|j| j.spec.dispatch.as_ref());
            if let Some(dispatch) = dispatch {
                let token = dispatch.idempotency_token.clone();
                jobs.entry(token).or_default().insert(key.id.clone());
            }
        }
        let exists = |id: &JobId| view.job_rows().any(|(key, _)| key.id == *id);
        let violation = |(token, jobs): (&String, &BTreeSet<JobId>)| {
            if jobs.len() > 1 {
                return Some(format!("{token} was dispatched more than once: {jobs:?}"));
            }
            let lost = jobs.iter().find(|id| !exists(id))?;
            Some(format!("the dispatched job {lost} is lost"))
        };
        jobs.iter().filter_map(violation).collect()
    }
}

/// When changes were committed: the term, and the time at which its leader had applied the change.
pub type Commits = Vec<(u64, Instant)>;

/// Waits for a launch in the healed cluster, and reports all violations of L1 and L2.
pub async fn check_periodic(cluster: &Cluster) {
    let is_planned = |second: &i64| second % INTERVAL == 0;
    let healed = now(cluster);
    let launched = |view: &Snapshot| (*launches(view).last_key_value()?.0 > healed).then_some(());
    let limit = Duration::from_secs(INTERVAL.unsigned_abs()) + LAUNCH_TIMEOUT;
    // A server with a wrong clock may have launched jobs before their time.
    let clocks_were_right = cluster.invariants.clocks_were_right();
    if clocks_were_right && cluster.wait_until_within(limit, launched).await.is_none() {
        let what = format!("{PERIODIC} is not launched any more");
        cluster.trace.fail("scenario", what);
    }
    let launches = launches(&cluster.view());
    for (second, times) in &launches {
        if !is_planned(second) || *times != 1 {
            let what = format!("{PERIODIC} was launched {times} times for {second}");
            cluster.trace.fail("scenario", what);
        }
    }
    let Some(first) = launches.keys().next().filter(|_| clocks_were_right) else {
        return;
    };
    for planned in due(cluster).iter().filter(|planned| *planned > first) {
        if !launches.contains_key(planned) {
            let what = format!("{PERIODIC} was not launched for {planned}");
            cluster.trace.fail("scenario", what);
        }
    }
}

/// How often [`PERIODIC`] was launched for each second.
fn launches(view: &Snapshot) -> BTreeMap<i64, usize> {
    let prefix = format!("{PERIODIC}/periodic-");
    let launch = |id: &JobId| {
        let second = id.as_str().strip_prefix(&prefix)?.parse().ok()?;
        let evals = view.evals_of_job(&key(id.as_str()));
        let launches = evals
            .iter()
            .filter(|e| e.trigger == EvalTrigger::PeriodicJob);
        Some((second, launches.count()))
    };
    let jobs = view.job_rows();
    jobs.filter_map(|(key, _)| launch(&key.id)).collect()
}

/// The planned times that a leader had to launch: it could commit changes for a while before the
/// next one.
fn due(cluster: &Cluster) -> BTreeSet<i64> {
    let (now, wall) = (Instant::now(), cluster.env.clock.wall());
    let mut working: BTreeMap<(u64, i64), (Instant, Instant)> = BTreeMap::new();
    for (term, at) in cluster.invariants.commits() {
        let passed = i64::try_from((now - at).as_nanos()).expect("a run is short");
        let second = (wall - passed) / SECOND;
        let planned = second - second % INTERVAL;
        let (_, last) = working.entry((term, planned)).or_insert((at, at));
        *last = at;
    }
    let long = working
        .iter()
        .filter(|(_, (first, last))| *last - *first >= LAUNCH_TIMEOUT);
    long.map(|((_, planned), _)| *planned).collect()
}

/// The time in seconds, as a healthy machine has it.
fn now(cluster: &Cluster) -> i64 {
    cluster.env.clock.wall() / SECOND
}
