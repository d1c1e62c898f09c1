//! Leases evaluations to workers, one at a time per job.
//!
//! Only the leases are kept here, in memory. Which evaluations are pending or blocked is read from
//! the state each time.
//!
//! - B1: a job has at most one lease.
//! - B2: of a job's pending evaluations, the one with the highest priority, then the newest, is
//!   leased first.
//! - B3: a blocked evaluation is leased when capacity may have become free since it was planned, in
//!   a node class that it can use or has not seen, or in the quota that it waits for.
//! - B4: dispatches of one job have the same requirements. If one of them finds no room, the others
//!   are not tried before more capacity becomes free. So a long queue of them costs little.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::mpsc;

use super::eval_worker::{self, LeaseEnd};
use super::{LeaderTasks, sleep_until, spawn, spawn_essential};
use crate::{Ctx, changed};
use tumen_env::TaskSet;
use tumen_model::cluster::workers::WorkerConfig;
use tumen_model::failpoints::Failpoint;
use tumen_model::{
    ClusterView, EvalId, EvalStatus, EvalTrigger, Evaluation, Index, JobKey, Timestamp,
};
use tumen_state::{Key, Snapshot, Table};

/// When an evaluation that ran out of plan attempts is retried if no capacity becomes free.
const PLAN_RETRY: Duration = Duration::from_secs(60);
/// How far the clocks of two leaders may be apart.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(10);
/// When an evaluation that a worker could not process is leased again; doubled each time, up to
/// [`PLAN_RETRY`].
const LEASE_RETRY: Duration = Duration::from_secs(1);
/// How many jobs one scan queues, so that not every lease needs a scan.
const READY_MAX: usize = 256;
/// The pause between two scans of the blocked evaluations, for each of them: a scan may use a tenth
/// of a core.
const BLOCKED_SCAN_PAUSE: Duration = Duration::from_micros(10);

#[derive(Default)]
struct EvalBroker {
    workers: WorkerConfig,
    leases: BTreeMap<JobKey, EvalId>,
    /// Evaluations that a worker could not process: when they are due again, and the last delay.
    retries: BTreeMap<EvalId, (Timestamp, Duration)>,
    /// Jobs that had an evaluation due at the last scan, highest priority first.
    ready: VecDeque<JobKey>,
    /// When the blocked evaluations were last scanned.
    blocked_scanned: Timestamp,
    /// The newest snapshot on which a job of each family found no room.
    full: BTreeMap<Family, Index>,
}

/// Jobs that were launched by the same version of a job: its key, and the index of the version.
type Family = (JobKey, Index);

/// What to lease now.
#[derive(Default)]
struct Due {
    evals: Vec<Arc<Evaluation>>,
    /// When to check again even if nothing changes.
    next: Option<Timestamp>,
}

impl Due {
    fn check_at(&mut self, at: Timestamp) {
        self.next = Some(self.next.map_or(at, |next| next.min(at)));
    }
}

impl EvalBroker {
    /// Leases what is due, highest priority first, as long as workers are free.
    fn lease(&mut self, view: &Snapshot, now: Timestamp) -> Due {
        let mut due = Due::default();
        if view.scheduler_config().pause_eval_broker {
            return due;
        }
        let mut scanned = false;
        while self.leases.len() < self.workers.count {
            let Some(job) = self.ready.pop_front() else {
                if scanned {
                    break;
                }
                self.scan(view, now, &mut due);
                scanned = true;
                continue;
            };
            let evals = view.evals_of_job(&job).into_iter();
            let eval = evals
                .filter(|eval| self.due_at(view, eval, now).is_some_and(|at| at <= now))
                .max_by_key(|eval| rank(eval));
            if let Some(eval) = eval.filter(|_| !self.leases.contains_key(&job)) {
                self.leases.insert(job, eval.id);
                due.evals.push(eval);
            }
        }
        due
    }

    /// Queues the jobs that have an evaluation due.
    fn scan(&mut self, view: &Snapshot, now: Timestamp, due: &mut Due) {
        let blocked = u32::try_from(view.blocked_evals_len()).unwrap_or(u32::MAX);
        let next_scan = self.blocked_scanned.plus(BLOCKED_SCAN_PAUSE * blocked);
        // The second condition is for a wall clock that was set back.
        let with_blocked = next_scan <= now || self.blocked_scanned > now;
        if with_blocked {
            self.blocked_scanned = now;
            self.full.clear();
            for eval in view.blocked_evals() {
                self.found_no_room(view, eval);
            }
        } else {
            due.check_at(next_scan);
        }
        let blocked = with_blocked.then(|| view.blocked_evals());
        let mut ready = Vec::new();
        for eval in view.pending_evals().chain(blocked.into_iter().flatten()) {
            match self.due_at(view, eval, now) {
                None => {}
                Some(at) if at > now => due.check_at(at),
                Some(_) => ready.push(eval),
            }
        }
        ready.sort_by_key(|e| (Reverse(e.priority), e.create_index, e.id));
        let mut seen = BTreeSet::new();
        let jobs = ready.into_iter().map(|eval| eval.job_key());
        let free = jobs.filter(|job| !self.leases.contains_key(job) && seen.insert(job.clone()));
        self.ready = free.take(READY_MAX).collect();
        let is_active = |id: &EvalId| view.eval(*id).is_some_and(|e| !e.status.is_terminal());
        self.retries.retain(|id, _| is_active(id));
    }

    /// When an evaluation may be leased; `None`: not before something changes.
    fn due_at(&self, view: &Snapshot, eval: &Evaluation, now: Timestamp) -> Option<Timestamp> {
        if !self.workers.job_types.contains(&eval.kind) {
            return None;
        }
        let at = match eval.status {
            // A leader with a wrong clock created it, so its wait is wrong too.
            EvalStatus::Pending if eval.create_time > now.plus(CLOCK_SKEW_MAX) => Timestamp::UNSET,
            EvalStatus::Pending => eval.wait_until,
            EvalStatus::Blocked if has_new_capacity(view, eval, self.planned_at(view, eval)) => {
                Timestamp::UNSET
            }
            EvalStatus::Blocked if eval.trigger == EvalTrigger::MaxPlanAttempts => {
                eval.modify_time.plus(PLAN_RETRY)
            }
            EvalStatus::Blocked
            | EvalStatus::Complete
            | EvalStatus::Failed
            | EvalStatus::Canceled => return None,
        };
        let retry = self.retries.get(&eval.id).map(|(at, _)| *at);
        Some(at.max(retry.unwrap_or_default()))
    }

    /// The newest snapshot on which there was no room for a blocked evaluation.
    fn planned_at(&self, view: &Snapshot, eval: &Evaluation) -> Index {
        let family = family(view, eval);
        let others = family.and_then(|family| self.full.get(&family).copied());
        others.unwrap_or(0).max(eval.snapshot_index)
    }

    /// Records that a blocked evaluation found no room.
    fn found_no_room(&mut self, view: &Snapshot, eval: &Evaluation) {
        // Its plans may have been rejected although there is room.
        if eval.trigger == EvalTrigger::MaxPlanAttempts {
            return;
        }
        if let Some(family) = family(view, eval) {
            let newest = self.full.entry(family).or_default();
            *newest = eval.snapshot_index.max(*newest);
        }
    }

    /// Ends a lease.
    fn release(&mut self, view: &Snapshot, end: LeaseEnd, now: Timestamp) {
        let eval = view.eval(end.eval);
        let blocked = [eval.clone(), eval.and_then(|e| view.eval(e.blocked?))];
        let mut blocked = blocked.into_iter().flatten();
        let blocked = blocked.find(|e| e.status == EvalStatus::Blocked);
        if let Some(eval) = &blocked {
            self.found_no_room(view, eval);
        }
        if blocked.is_none() || !Failpoint::LeaseNotReleased.is_active() {
            self.leases.remove(&end.job);
        }
        if end.acked {
            self.retries.remove(&end.eval);
            return;
        }
        let last = self.retries.get(&end.eval).map(|(_, delay)| *delay);
        let delay = last.map_or(LEASE_RETRY, |delay| (delay * 2).min(PLAN_RETRY));
        self.retries.insert(end.eval, (now.plus(delay), delay));
    }
}

/// The order within a job: pending before blocked, then by priority, then the newest.
fn rank(eval: &Evaluation) -> (bool, u8, Index, EvalId) {
    let pending = eval.status == EvalStatus::Pending;
    (pending, eval.priority, eval.modify_index, eval.id)
}

/// The family of an evaluation's job, if it was launched by another one and not changed since.
fn family(view: &Snapshot, eval: &Evaluation) -> Option<Family> {
    let job = view.job(&eval.job_key()).filter(|job| job.version == 0)?;
    let parent = JobKey {
        namespace: job.spec.namespace.clone(),
        id: job.spec.parent.clone()?,
    };
    let versions = &view.job_row(&parent)?.versions;
    let version = versions
        .iter()
        .find(|v| v.job_modify_index <= job.create_index)?;
    Some((parent, version.job_modify_index))
}

/// Whether capacity may have become free for a blocked evaluation since the index `planned_at`.
fn has_new_capacity(view: &Snapshot, eval: &Evaluation, planned_at: Index) -> bool {
    let mut failed = eval.failed_groups.values();
    if failed.clone().any(|metric| metric.quota.is_some())
        && view.quota_freed_at(&eval.namespace) > planned_at
    {
        return true;
    }
    // Of no use while the quota has no room.
    if !eval.failed_groups.is_empty() && failed.all(|metric| metric.quota.is_some()) {
        return false;
    }
    view.capacities().any(|(class, at)| {
        let usable = eval.escaped_class || eval.class_eligibility.get(class) != Some(&false);
        usable && at > planned_at
    })
}

pub(super) fn start(ctx: &Arc<Ctx>, tasks: &Arc<LeaderTasks>, term: &TaskSet) {
    let (own, tasks, group) = (ctx.clone(), tasks.clone(), term.clone());
    spawn_essential(ctx, term, "eval-broker", async move {
        run(&own, &tasks, &group).await;
    });
}

async fn run(ctx: &Arc<Ctx>, tasks: &Arc<LeaderTasks>, term: &TaskSet) {
    let watcher = ctx.raft.store().watch([
        Key::Table(Table::Evals),
        Key::Table(Table::Allocs),
        Key::Table(Table::Nodes),
        Key::Table(Table::Config),
        Key::Table(Table::Namespaces),
    ]);
    let (ended, mut ends) = mpsc::channel(WorkerConfig::COUNT_MAX);
    let mut broker = EvalBroker::default();
    let mut workers = ctx.workers.subscribe();
    loop {
        broker.workers.clone_from(&workers.borrow_and_update().0);
        let due = broker.lease(&ctx.snapshot(), ctx.now());
        tasks.leases.store(broker.leases.len(), Ordering::Relaxed);
        for eval in due.evals {
            let worker = eval_worker::process(ctx.clone(), tasks.clone(), eval, ended.clone());
            spawn(term, "eval-worker", worker);
        }
        tokio::select! {
            biased;
            end = ends.recv() => {
                if let Some(end) = end {
                    broker.release(&ctx.snapshot(), end, ctx.now());
                }
            }
            () = watcher.changed() => {}
            () = changed(&mut workers) => {}
            () = sleep_until(ctx, due.next) => {}
        }
    }
}

/// The job's other pending evaluations, canceled: processing `eval` on `view` covers them.
pub(super) fn superseded_evals(view: &Snapshot, eval: &Evaluation) -> Vec<Evaluation> {
    let others = view.evals_of_job(&eval.job_key()).into_iter();
    let superseded = others.filter(|other| {
        let waits = other.wait_until.is_set();
        other.id != eval.id && other.status == EvalStatus::Pending && !waits
    });
    let canceled = superseded.map(|other| Evaluation {
        status: EvalStatus::Canceled,
        status_description: "canceled after more recent eval was processed".to_string(),
        ..(*other).clone()
    });
    canceled.collect()
}
