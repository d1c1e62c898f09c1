//! Launches periodic jobs.
//!
//! The state records up to which time each schedule has been launched, in the same command that
//! creates the child. So a new leader continues where the last one stopped, and proposing a launch
//! again changes nothing. Of several launches that were missed, only the newest is made up for.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::{sleep_until, spawn_essential};
use crate::Ctx;
use crate::access::Rights;
use crate::admission::{Entry, admit};
use tumen_env::TaskSet;
use tumen_model::failpoints::Failpoint;
use tumen_model::{Index, JobKey, Timestamp};
use tumen_rpc::ApiError;
use tumen_state::tables::job::JobRow;
use tumen_state::{Change, Key, LaunchPeriodicJob, Snapshot, Table};

/// The pause between two checks, however often jobs change.
const PAUSE: Duration = Duration::from_millis(20);
/// The pause after a launch that could not be committed.
const RETRY: Duration = Duration::from_secs(1);

/// The next launch of a job, as long as the job and its last launch are these.
struct NextLaunch {
    job_modify_index: Index,
    launched_until: Timestamp,
    at: Option<Timestamp>,
    /// Why the launch was refused, which is logged once.
    refusal: Option<ApiError>,
}

pub(super) fn start(ctx: &Arc<Ctx>, term: &TaskSet) {
    let own = ctx.clone();
    spawn_essential(ctx, term, "periodic-launcher", async move {
        let watcher = own.raft.store().watch([Key::Table(Table::Jobs)]);
        let mut known = BTreeMap::new();
        if Failpoint::LaunchedAgain.is_active() {
            for (key, _) in own.snapshot().scheduled_jobs() {
                launch(&own, key, None).await;
            }
        }
        loop {
            let next = launch_due_jobs(&own, &mut known).await;
            own.env.clock.sleep(PAUSE).await;
            tokio::select! {
                biased;
                () = watcher.changed() => {}
                () = sleep_until(&own, next) => {}
            }
        }
    });
}

/// Launches the jobs that are due. Returns the time of the next launch.
async fn launch_due_jobs(ctx: &Ctx, known: &mut BTreeMap<JobKey, NextLaunch>) -> Option<Timestamp> {
    let view = ctx.snapshot();
    let mut earlier = std::mem::take(known);
    let mut next: Option<Timestamp> = None;
    for (key, row) in view.scheduled_jobs() {
        let mut planned = next_launch(ctx, row, earlier.remove(key));
        let mut at = planned.at;
        if planned.at.is_some_and(|at| at <= ctx.now()) {
            // A launch changes the job, and that starts the next check.
            let newest = newest_launch(row, ctx.now());
            let newest = newest.filter(|_| is_admitted(&view, row, &mut planned));
            let launched = newest.is_some() && launch(ctx, key, newest).await;
            at = (!launched).then(|| ctx.now().plus(RETRY));
        }
        next = [next, at].into_iter().flatten().min();
        known.insert(key.clone(), planned);
    }
    next
}

fn next_launch(ctx: &Ctx, row: &JobRow, known: Option<NextLaunch>) -> NextLaunch {
    let job_modify_index = row.versions.first().map_or(0, |job| job.job_modify_index);
    let launched_until = row.launched_until;
    let is_current = |n: &NextLaunch| {
        (n.job_modify_index, n.launched_until) == (job_modify_index, launched_until)
    };
    known.filter(is_current).unwrap_or_else(|| {
        let schedule = row.versions.first().and_then(|job| job.active_schedule());
        let after = if Failpoint::LaunchForgotten.is_active() {
            ctx.now()
        } else {
            launched_until
        };
        NextLaunch {
            job_modify_index,
            launched_until,
            at: schedule.and_then(|periodic| periodic.next_launch(after)),
            refusal: None,
        }
    })
}

/// Whether the job may still run. If not, it is launched when it may again.
fn is_admitted(view: &Snapshot, row: &JobRow, planned: &mut NextLaunch) -> bool {
    let Some(job) = row.versions.first() else {
        return false;
    };
    let refusal = admit(view, &Rights::All, job.spec.clone(), Entry::Launch).err();
    if let Some(error) = refusal.as_ref().filter(|_| refusal != planned.refusal) {
        let (namespace, job) = (job.spec.namespace.as_str(), job.spec.id.as_str());
        tracing::warn!(target: "server", namespace, job, %error, "periodic launch refused");
    }
    planned.refusal = refusal;
    planned.refusal.is_none()
}

/// The newest launch that is due.
fn newest_launch(row: &JobRow, now: Timestamp) -> Option<Timestamp> {
    let periodic = row.versions.first()?.active_schedule()?;
    periodic.schedule().ok()?.newest(row.launched_until, now)
}

/// Launches a job for a planned time, or for now; returns whether the launch was committed.
async fn launch(ctx: &Ctx, key: &JobKey, scheduled: Option<Timestamp>) -> bool {
    let change = Change::LaunchPeriodicJob(LaunchPeriodicJob {
        key: key.clone(),
        scheduled,
        eval: ctx.eval_id(),
    });
    let committed = ctx.propose_or_log("periodic launch", change).await;
    committed.is_some()
}
