//! Watches deployments: places the next allocations when some became healthy, promotes canaries,
//! completes deployments, and fails those that make no progress.
//!
//! [`next_step`] decides without I/O what one deployment needs; the task commits it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::{sleep_until, spawn_essential};
use crate::Ctx;
use crate::access::Rights;
use crate::admission::{Entry, admit};
use tumen_env::TaskSet;
use tumen_model::job::TaskGroup;
use tumen_model::operation::PromoteDeployment;
use tumen_model::scheduling::deployment::{DeploymentGroup, description};
use tumen_model::scheduling::plan::DeploymentUpdate;
use tumen_model::{
    AllocClientStatus, AllocId, Allocation, ClusterView, Deployment, DeploymentId,
    DeploymentStatus, DesiredTransition, EvalTrigger, Evaluation, Index, Job, Timestamp,
};
use tumen_state::{Change, Key, Snapshot, Table};

/// The pause between two checks, for each allocation that the last one looked at: checking may use a
/// tenth of a core, however many there are and however much changes.
const PAUSE_PER_ALLOC: Duration = Duration::from_micros(10);

/// What is remembered of an active deployment in this term.
#[derive(Clone, Copy, Default)]
struct Watched {
    /// The index of its last change, if nothing else was left to do.
    settled: Index,
    /// When to check it again even if it does not change.
    next: Option<Timestamp>,
    /// The newest health report that it was evaluated for.
    evaluated: Index,
}

/// The next step of a deployment.
#[derive(Debug, PartialEq)]
enum Step {
    /// All canaries are healthy and promoted automatically.
    Promote,
    /// With this status description.
    Fail(&'static str),
    Succeed,
    /// Reschedule these unhealthy allocations.
    Reschedule(Vec<AllocId>),
    /// Allocations became healthy: the scheduler may place the next ones.
    Continue,
    /// Nothing to do before this time, unless something changes.
    Wait(Option<Timestamp>),
}

pub(super) fn start(ctx: &Arc<Ctx>, term: &TaskSet) {
    let own = ctx.clone();
    spawn_essential(ctx, term, "deployment-watcher", async move {
        let watcher = own
            .raft
            .store()
            .watch([Key::Table(Table::Deployments), Key::Table(Table::Allocs)]);
        let mut watched: BTreeMap<DeploymentId, Watched> = BTreeMap::new();
        loop {
            let (next, checked) = reconcile(&own, &mut watched).await;
            own.env.clock.sleep(PAUSE_PER_ALLOC * checked).await;
            tokio::select! {
                biased;
                () = watcher.changed() => {}
                () = sleep_until(&own, next) => {}
            }
        }
    });
}

/// Takes the next step of each active deployment that has changed. Returns when to check again, and
/// how many allocations were looked at.
async fn reconcile(
    ctx: &Ctx,
    watched: &mut BTreeMap<DeploymentId, Watched>,
) -> (Option<Timestamp>, u32) {
    let view = ctx.snapshot();
    let mut next: Option<Timestamp> = None;
    let mut checked: u32 = 0;
    watched.retain(|id, _| {
        let deployment = view.deployment(*id);
        deployment.is_some_and(|d| d.status.is_active())
    });
    for deployment in view.active_deployments() {
        let known = watched.entry(deployment.id).or_default();
        let allocs_changed = view.index_of(&Key::DeploymentAllocs(deployment.id));
        let changed = deployment.modify_index.max(allocs_changed);
        let is_due = known.next.is_some_and(|at| at <= ctx.now());
        if known.settled == changed && !is_due {
            next = [next, known.next].into_iter().flatten().min();
            continue;
        }
        if let Some(at) = awaits_health_until(&view, deployment).filter(|at| *at > ctx.now()) {
            (known.settled, known.next) = (changed, Some(at));
            next = Some(next.map_or(at, |next| next.min(at)));
            continue;
        }
        let allocs = view.allocs_of_deployment(deployment.id);
        checked = checked.saturating_add(u32::try_from(allocs.len()).unwrap_or(u32::MAX));
        let stop_time = |group: &str| {
            let of_job = view.allocs_of_job(&deployment.job_key());
            predecessor_stop_time(group, &allocs, &of_job)
        };
        let step = next_step(deployment, &allocs, stop_time, ctx.now(), known.evaluated);
        if let Step::Wait(at) = step {
            (known.settled, known.next) = (changed, at);
            next = [next, at].into_iter().flatten().min();
            continue;
        }
        let reported = last_health_index(&allocs);
        let Some(change) = change(ctx, &view, deployment, step) else {
            continue;
        };
        if ctx.propose_or_log("deployment", change).await.is_some() {
            known.evaluated = reported;
        }
        // Usually something changes before.
        let again = ctx.now().plus(Duration::from_secs(1));
        next = Some(next.map_or(again, |at| at.min(again)));
    }
    (next, checked)
}

/// The deadline of a deployment that has nothing to do but to wait until its allocations are healthy.
///
/// The counters show this. Looking at the allocations after each report would take longer than
/// placing them.
fn awaits_health_until(view: &Snapshot, deployment: &Deployment) -> Option<Timestamp> {
    let groups = deployment.groups.values();
    let is_placed = groups.clone().all(|group| {
        group.unhealthy == 0 && group.desired_canaries == 0 && group.placed >= group.desired_total
    });
    let incomplete = groups.filter(|group| group.healthy < group.desired_total);
    let deadline = incomplete.map(|group| group.require_progress_by).min()?;
    let waits = deployment.status == DeploymentStatus::Running
        && is_placed
        && deadline.is_set()
        && view.allocs_are_live_in(deployment);
    waits.then_some(deadline)
}

/// The index of the newest health report.
fn last_health_index(allocs: &[Arc<Allocation>]) -> Index {
    let health = allocs.iter().filter_map(|a| a.deployment_health);
    let known = health.filter(|h| h.healthy.is_some());
    known.map(|h| h.modify_index).max().unwrap_or(0)
}

/// How long the predecessors of a group's new allocations may take to end. A client starts an
/// allocation only when the one that it replaces, or that has its ports, is finished.
fn predecessor_stop_time(
    group: &str,
    allocs: &[Arc<Allocation>],
    of_job: &[Arc<Allocation>],
) -> Duration {
    let pending = |a: &&Arc<Allocation>| {
        let health = a.deployment_health.and_then(|h| h.healthy);
        a.group == group && !a.is_terminal() && health.is_none()
    };
    let nodes: BTreeSet<_> = allocs.iter().filter(pending).map(|a| a.node_id).collect();
    let stopped = of_job
        .iter()
        .filter(|a| a.group == group && a.is_server_terminal() && nodes.contains(&a.node_id));
    let limits = stopped.filter_map(|a| a.task_group().map(TaskGroup::stop_time_max));
    limits.max().unwrap_or_default()
}

/// `stop_time` is how long the predecessors of a group's allocations may take to end.
fn next_step(
    deployment: &Deployment,
    allocs: &[Arc<Allocation>],
    stop_time: impl Fn(&str) -> Duration,
    now: Timestamp,
    evaluated: Index,
) -> Step {
    if deployment.status != DeploymentStatus::Running {
        return Step::Wait(None);
    }
    if let Some(step) = handle_unhealthy(deployment, allocs) {
        return step;
    }
    let mut deadline: Option<Timestamp> = None;
    let incomplete =
        |(name, group): &(&String, &DeploymentGroup)| is_incomplete(name, group, allocs);
    for (name, group) in deployment.groups.iter().filter(incomplete) {
        if !group.require_progress_by.is_set() || awaits_promotion(group) {
            continue;
        }
        let mut progress_by = group.require_progress_by;
        if progress_by <= now {
            progress_by = progress_by.plus(stop_time(name));
        }
        if progress_by <= now {
            return Step::Fail(description::FAILED_PROGRESS);
        }
        deadline = Some(deadline.map_or(progress_by, |at| at.min(progress_by)));
    }
    if deployment.needs_promotion() {
        let groups = deployment.groups.values();
        let mut waiting = groups.filter(|g| g.desired_canaries > 0);
        if waiting.all(|g| g.auto_promote && canaries_are_healthy(g, allocs)) {
            return Step::Promote;
        }
    } else if !deployment.groups.iter().any(|g| incomplete(&g)) {
        return Step::Succeed;
    }
    if last_health_index(allocs) > evaluated && !is_placed(deployment, allocs) {
        return Step::Continue;
    }
    Step::Wait(deadline)
}

/// Reschedules unhealthy allocations if their policy allows it; otherwise the deployment fails.
fn handle_unhealthy(deployment: &Deployment, allocs: &[Arc<Allocation>]) -> Option<Step> {
    let unhealthy = |a: &&Arc<Allocation>| {
        let unhealthy = a.deployment_health.and_then(|h| h.healthy) == Some(false);
        let failed = a.client_status == AllocClientStatus::Failed;
        (unhealthy || failed) && !a.is_server_terminal() && a.next.is_none()
    };
    let mut reschedule = Vec::new();
    for alloc in allocs.iter().filter(unhealthy) {
        let Some(group) = deployment.groups.get(&alloc.group) else {
            continue;
        };
        if group.progress_deadline.is_zero() || !may_reschedule(alloc) {
            return Some(Step::Fail(description::FAILED_ALLOCATIONS));
        }
        if alloc.transition.reschedule != Some(true) {
            reschedule.push(alloc.id);
        }
    }
    (!reschedule.is_empty()).then_some(Step::Reschedule(reschedule))
}

/// Whether the reschedule policy allows another attempt.
fn may_reschedule(alloc: &Allocation) -> bool {
    let Some(group) = alloc.task_group() else {
        return false;
    };
    let policy = group.reschedule;
    if policy.unlimited {
        return true;
    }
    let since = |time: Timestamp| alloc.modify_time.since(time) <= policy.interval;
    let used = alloc.reschedules.iter().filter(|e| since(e.time)).count();
    used < policy.attempts as usize
}

/// Whether a group still lacks healthy allocations. They are counted by name: a draining allocation
/// and its replacement have the same. In system jobs, all have the same name and other nodes.
fn is_incomplete(name: &str, group: &DeploymentGroup, allocs: &[Arc<Allocation>]) -> bool {
    let canaries = if group.promoted {
        0
    } else {
        group.desired_canaries
    };
    let healthy = |a: &&Arc<Allocation>| {
        let health = a.deployment_health.and_then(|h| h.healthy);
        a.group == name && !a.is_terminal() && health == Some(true)
    };
    let wanted = group.desired_total.max(canaries) as usize;
    let healthy = allocs.iter().filter(healthy);
    if healthy.clone().count() < wanted {
        return true;
    }
    let instances: BTreeSet<_> = healthy
        .map(|a| (&a.name, a.job.spec.kind.is_system().then_some(a.node_id)))
        .collect();
    instances.len() < wanted
}

/// Whether every group has all its allocations, so that the scheduler has nothing to place.
fn is_placed(deployment: &Deployment, allocs: &[Arc<Allocation>]) -> bool {
    deployment.groups.iter().all(|(name, group)| {
        let live = allocs
            .iter()
            .filter(|a| a.group == *name && !a.is_terminal());
        live.count() >= group.desired_total as usize
    })
}

/// Whether a group can only continue after its canaries are promoted.
fn awaits_promotion(group: &DeploymentGroup) -> bool {
    group.desired_canaries > 0 && !group.promoted && group.healthy >= group.desired_canaries
}

fn canaries_are_healthy(group: &DeploymentGroup, allocs: &[Arc<Allocation>]) -> bool {
    let healthy = allocs.iter().filter(|a| {
        group.placed_canaries.contains(&a.id)
            && !a.is_terminal()
            && a.deployment_health.and_then(|h| h.healthy) == Some(true)
    });
    group.promoted || healthy.count() >= group.desired_canaries as usize
}

/// The change that applies a step; `None` if the job was purged.
fn change(ctx: &Ctx, view: &Snapshot, deployment: &Deployment, step: Step) -> Option<Change> {
    let job = view.job(&deployment.job_key())?;
    let eval = deployment_eval(ctx, &job, deployment.id);
    Some(match step {
        Step::Wait(_) => return None,
        Step::Continue => Change::UpsertEvals(vec![eval]),
        Step::Reschedule(allocs) => Change::SetDesiredTransition {
            allocs,
            transition: DesiredTransition {
                reschedule: Some(true),
                ..DesiredTransition::default()
            },
            evals: vec![eval],
        },
        Step::Promote => Change::PromoteDeployment {
            op: PromoteDeployment {
                id: deployment.id,
                groups: Vec::new(),
            },
            eval: Some(Box::new(eval)),
        },
        Step::Succeed if deployment.is_multiregion => {
            set_status(deployment, DeploymentStatus::Blocked, description::BLOCKED)
        }
        Step::Succeed => succeed(deployment),
        Step::Fail(reason) => fail(ctx, view, deployment, reason),
    })
}

/// The change that ends a deployment with success.
pub(crate) fn succeed(deployment: &Deployment) -> Change {
    set_status(
        deployment,
        DeploymentStatus::Successful,
        description::SUCCESSFUL,
    )
}

fn set_status(deployment: &Deployment, status: DeploymentStatus, description: &str) -> Change {
    Change::UpdateDeployment {
        update: DeploymentUpdate {
            id: deployment.id,
            status,
            description: description.to_string(),
        },
        eval: None,
        revert: None,
    }
}

/// A new evaluation of a deployment's job.
pub(crate) fn deployment_eval(ctx: &Ctx, job: &Job, id: DeploymentId) -> Evaluation {
    let mut eval = Evaluation::pending(
        ctx.eval_id(),
        job,
        EvalTrigger::DeploymentWatcher,
        ctx.now(),
    );
    eval.deployment_id = Some(id);
    eval
}

/// The change that fails a deployment, and reverts the job to its newest stable version if a group
/// has `auto_revert`.
pub(crate) fn fail(ctx: &Ctx, view: &Snapshot, deployment: &Deployment, reason: &str) -> Change {
    let mut text = reason.to_string();
    let mut revert = None;
    if deployment.groups.values().any(|g| g.auto_revert) {
        match stable_version(view, deployment) {
            Some(job) => {
                text = format!("{reason} - rolling back to job version {}", job.version);
                revert = Some(Box::new(Job {
                    submit_time: ctx.now(),
                    stable: false,
                    stop: false,
                    rollout: None,
                    ..(*job).clone()
                }));
            }
            None => text = format!("{reason} - no stable job version to auto revert to"),
        }
    }
    let job = view.job(&deployment.job_key());
    Change::UpdateDeployment {
        update: DeploymentUpdate {
            id: deployment.id,
            status: DeploymentStatus::Failed,
            description: text,
        },
        eval: job.map(|job| Box::new(deployment_eval(ctx, &job, deployment.id))),
        revert,
    }
}

/// The version to revert to: the newest stable one before the deployment's. `None` if the job was
/// changed since, or if that version does not differ or may not run any more.
pub(crate) fn stable_version(view: &Snapshot, deployment: &Deployment) -> Option<Arc<Job>> {
    let row = view.job_row(&deployment.job_key())?;
    let mut versions = row.versions.iter();
    let current = versions
        .next()
        .filter(|j| j.version == deployment.job_version)?;
    let mut older = versions;
    let stable = older.find(|j| j.stable)?;
    admit(view, &Rights::All, stable.spec.clone(), Entry::AutoRevert).ok()?;
    (stable.spec != current.spec).then(|| stable.clone())
}

#[cfg(test)]
mod tests {
    use super::*;
    use tumen_model::testing::{alloc, deployment, job, node, uuid};
    use tumen_model::{AllocDesiredStatus, DeploymentHealth, EvalId};

    fn no_stop(_: &str) -> Duration {
        Duration::ZERO
    }

    fn with_health(n: u128, healthy: Option<bool>) -> Arc<Allocation> {
        let mut alloc = alloc(n, &Arc::new(job("web", 2)), &node(1), EvalId(uuid(1)));
        alloc.name = format!("web.web[{n}]");
        alloc.deployment_health = Some(DeploymentHealth {
            healthy,
            modify_index: 10 + n as Index,
            ..DeploymentHealth::default()
        });
        Arc::new(alloc)
    }

    fn rollout(healthy: u32) -> Deployment {
        let mut d = deployment(1, &job("web", 2));
        let group = d.groups.get_mut("web").unwrap();
        group.healthy = healthy;
        group.placed = 2;
        group.progress_deadline = Duration::from_secs(600);
        group.require_progress_by = Timestamp(1000);
        d
    }

    #[test]
    fn a_newly_healthy_allocation_continues_the_rollout_once() {
        let allocs = [with_health(1, Some(true)), with_health(2, None)];
        let step = |placed: usize, evaluated| {
            let placed = &allocs[..placed];
            next_step(&rollout(1), placed, no_stop, Timestamp(1), evaluated)
        };
        assert_eq!(step(1, 0), Step::Continue);
        let wait = Step::Wait(Some(Timestamp(1000)));
        assert_eq!(step(1, 11), wait);
        assert_eq!(step(2, 0), wait, "there is nothing more to place");
    }

    #[test]
    fn a_deployment_succeeds_when_healthy_and_fails_at_its_deadline() {
        let allocs = [with_health(1, Some(true)), with_health(2, Some(true))];
        assert_eq!(
            next_step(&rollout(2), &allocs, no_stop, Timestamp(2000), 0),
            Step::Succeed
        );
        assert_eq!(
            next_step(&rollout(1), &allocs[..1], no_stop, Timestamp(2000), 0),
            Step::Fail(description::FAILED_PROGRESS)
        );
    }

    /// The predecessor may take 30 s to end on the node of the second allocation.
    #[test]
    fn the_deadline_includes_the_time_in_which_predecessors_end() {
        let allocs = [with_health(1, Some(true)), with_health(2, None)];
        let mut old = (*with_health(3, Some(true))).clone();
        let mut job = (*old.job).clone();
        job.spec.groups[0].shutdown_delay = Duration::from_secs(5);
        job.spec.groups[0].tasks[0].kill_timeout = Duration::from_secs(25);
        old.job = Arc::new(job);
        let stop_time =
            |old: &Allocation| predecessor_stop_time("web", &allocs, &[Arc::new(old.clone())]);
        assert_eq!(stop_time(&old), Duration::ZERO, "it is not stopped");
        old.desired = AllocDesiredStatus::Stop;
        assert_eq!(stop_time(&old), Duration::from_secs(30));
        let step = |now| next_step(&rollout(1), &allocs, |_| stop_time(&old), now, 11);
        let extended = Timestamp(1000).plus(Duration::from_secs(30));
        assert_eq!(step(Timestamp(1000)), Step::Wait(Some(extended)));
        assert_eq!(step(extended), Step::Fail(description::FAILED_PROGRESS));
    }

    #[test]
    fn an_allocation_that_was_healthy_and_lost_is_replaced() {
        let mut lost = (*with_health(1, Some(true))).clone();
        lost.client_status = AllocClientStatus::Lost;
        let mut moved = (*with_health(2, Some(true))).clone();
        moved.id = AllocId(uuid(3));
        let allocs = [Arc::new(lost), with_health(2, Some(true)), Arc::new(moved)];
        let step = next_step(&rollout(3), &allocs, no_stop, Timestamp(1), 12);
        assert_eq!(step, Step::Wait(Some(Timestamp(1000))));
    }

    #[test]
    fn an_unhealthy_allocation_is_rescheduled_if_its_policy_allows() {
        let allocs = [with_health(1, Some(false)), with_health(2, None)];
        assert_eq!(
            next_step(&rollout(0), &allocs, no_stop, Timestamp(1), 0),
            Step::Reschedule(vec![AllocId(uuid(1))])
        );
        let mut last = (*allocs[0]).clone();
        let mut job = (*last.job).clone();
        job.spec.groups[0].reschedule.unlimited = false;
        last.job = Arc::new(job);
        assert_eq!(
            next_step(&rollout(0), &[Arc::new(last)], no_stop, Timestamp(1), 0),
            Step::Fail(description::FAILED_ALLOCATIONS)
        );
    }

    #[test]
    fn canaries_are_promoted_manually_or_automatically() {
        let allocs = [with_health(1, Some(true))];
        let mut d = rollout(1);
        let group = d.groups.get_mut("web").unwrap();
        group.desired_canaries = 1;
        group.placed_canaries = vec![AllocId(uuid(1))];
        assert_eq!(
            next_step(&d, &allocs, no_stop, Timestamp(2000), 11),
            Step::Wait(None)
        );
        d.groups.get_mut("web").unwrap().auto_promote = true;
        assert_eq!(
            next_step(&d, &allocs, no_stop, Timestamp(2000), 11),
            Step::Promote
        );
    }
}
