//! The reconciler: compares a job with its allocations and decides what has to change.
//!
//! This file handles the job and its deployment, [`reconcile_group`](super::reconcile_group) each
//! group, and [`reconcile_system`](super::reconcile_system) those that run on every node.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::alloc_class::is_old_terminal;
use super::changes::JobChanges;
use super::feasibility::Candidates;
use super::ids::Ids;
use super::{reconcile_group, reconcile_system};
use tumen_model::scheduling::deployment::description;
use tumen_model::scheduling::plan::DeploymentUpdate;
use tumen_model::{
    Allocation, ClusterView, Deployment, DeploymentGroup, DeploymentStatus, Evaluation, Job,
    SmallMap, Timestamp,
};

/// The data that all groups of a job share during reconciliation.
pub(super) struct Context<'a> {
    pub(super) view: &'a dyn ClusterView,
    pub(super) eval: &'a Evaluation,
    pub(super) job: &'a Arc<Job>,
    pub(super) now: Timestamp,
    /// The deployment of this job version, unless it succeeded or was cancelled.
    pub(super) deployment: Option<Arc<Deployment>>,
    /// The latest deployment, if it is over or of another version.
    pub(super) old_deployment: Option<Arc<Deployment>>,
}

impl Context<'_> {
    /// Whether the deployment is pending, paused or failed, which stops the rollout.
    pub(super) fn rollout_stopped(&self) -> bool {
        self.deployment.as_ref().is_some_and(|d| {
            matches!(
                d.status,
                DeploymentStatus::Pending | DeploymentStatus::Paused | DeploymentStatus::Failed
            )
        })
    }

    /// Whether the deployment waits for other regions before it starts.
    pub(super) fn is_pending(&self) -> bool {
        let status = self.deployment.as_ref().map(|d| d.status);
        status == Some(DeploymentStatus::Pending)
    }

    /// The group's state in the deployment of this version.
    pub(super) fn deployment_group(&self, name: &str) -> Option<&DeploymentGroup> {
        self.deployment.as_ref()?.groups.get(name)
    }

    /// Whether the allocation is part of the deployment of this version.
    pub(super) fn is_in_deployment(&self, alloc: &Allocation) -> bool {
        let id = self.deployment.as_ref().map(|d| d.id);
        id.is_some() && alloc.deployment_id == id
    }
}

/// Compares the allocations with `job`; `None` means that it was purged.
pub(super) fn reconcile(
    view: &dyn ClusterView,
    eval: &Evaluation,
    job: Option<&Arc<Job>>,
    now: Timestamp,
    ids: &mut Ids,
) -> JobChanges {
    let key = eval.job_key();
    let allocs = by_group(view.allocs_of_job(&key));
    let latest = view.latest_deployment(&key);
    let mut changes = JobChanges {
        deployment_updates: cancel(latest.as_deref(), job).into_iter().collect(),
        ..JobChanges::default()
    };
    let Some(job) = job.filter(|j| !j.stop) else {
        for (name, allocs) in allocs {
            let stopped = reconcile_group::stop_all(view, &allocs, now);
            changes.groups.insert(name, stopped);
        }
        return changes;
    };
    let (deployment, old_deployment) = current_and_old(latest, job);
    let mut context = Context {
        view,
        eval,
        job,
        now,
        deployment,
        old_deployment,
    };
    reconcile_groups(&context, allocs, ids, &mut changes);
    update_deployment(&context, ids, &mut changes);
    let created = changes
        .deployment
        .as_ref()
        .filter(|_| context.deployment.is_none());
    if let Some(pending) = created.filter(|d| d.status == DeploymentStatus::Pending) {
        // These changes have given it its goals, but must wait for its turn.
        context.deployment = Some(Arc::new(pending.clone()));
        changes.groups.clear();
        changes.follow_ups.clear();
        let allocs = by_group(view.allocs_of_job(&key));
        reconcile_groups(&context, allocs, ids, &mut changes);
    }
    changes
}

fn reconcile_groups(
    context: &Context<'_>,
    mut allocs: BTreeMap<String, Vec<Arc<Allocation>>>,
    ids: &mut Ids,
    changes: &mut JobChanges,
) {
    let job = context.job;
    let system = job.spec.kind.is_system();
    let candidates = system.then(|| Candidates::new(context.view, job));
    for group in &job.spec.groups {
        let mut own = allocs.remove(&group.name).unwrap_or_default();
        own.retain(|a| !is_old_terminal(a, job));
        let reconciled = match &candidates {
            None => reconcile_group::reconcile(context, group, own, ids),
            Some(nodes) => reconcile_system::reconcile(context, group, own, nodes, ids),
        };
        changes.groups.insert(group.name.clone(), reconciled);
    }
    for (removed_group, allocs) in allocs {
        let stopped = reconcile_group::stop_all(context.view, &allocs, context.now);
        changes.groups.insert(removed_group, stopped);
    }
    for group in changes.groups.values_mut() {
        changes.follow_ups.append(&mut group.follow_ups);
    }
}

fn by_group(allocs: Vec<Arc<Allocation>>) -> BTreeMap<String, Vec<Arc<Allocation>>> {
    let mut groups: BTreeMap<String, Vec<Arc<Allocation>>> = BTreeMap::new();
    for alloc in allocs {
        groups.entry(alloc.group.clone()).or_default().push(alloc);
    }
    groups
}

pub(super) fn is_of_version(deployment: &Deployment, job: &Job) -> bool {
    deployment.job_version == job.version && deployment.job_create_index == job.create_index
}

/// Cancels an active deployment whose job was stopped or has a newer version.
fn cancel(latest: Option<&Deployment>, job: Option<&Arc<Job>>) -> Option<DeploymentUpdate> {
    let latest = latest.filter(|d| d.status.is_active())?;
    let description = match job.filter(|j| !j.stop) {
        None => description::STOPPED_JOB,
        Some(job) if !is_of_version(latest, job) => description::NEWER_JOB,
        Some(_) => return None,
    };
    Some(DeploymentUpdate {
        id: latest.id,
        status: DeploymentStatus::Cancelled,
        description: description.to_string(),
    })
}

/// Splits the latest deployment into (the one of this version, an old one).
fn current_and_old(
    latest: Option<Arc<Deployment>>,
    job: &Job,
) -> (Option<Arc<Deployment>>, Option<Arc<Deployment>>) {
    let is_old = |d: &Deployment| {
        let over = matches!(
            d.status,
            DeploymentStatus::Successful | DeploymentStatus::Cancelled
        );
        over || !is_of_version(d, job)
    };
    match latest {
        Some(d) if is_old(&d) => (None, Some(d)),
        current => (current, None),
    }
}

/// Creates a deployment if a group needs one, or updates the goals of the running one.
fn update_deployment(context: &Context<'_>, ids: &mut Ids, changes: &mut JobChanges) {
    let groups: SmallMap<String, DeploymentGroup> = changes
        .groups
        .iter()
        .filter_map(|(name, g)| Some((name.clone(), g.deployment.clone()?)))
        .collect();
    if let Some(current) = &context.deployment {
        let mut next = (**current).clone();
        next.groups.extend(groups);
        if next.status == DeploymentStatus::Running {
            next.status_description = description::of_running(&next.groups).to_string();
        }
        changes.deployment_id = current.status.is_active().then_some(current.id);
        // The goals of a system job also depend on which placements fail.
        let system = context.job.spec.kind.is_system();
        if next.groups != current.groups || system && current.status.is_active() {
            changes.deployment = Some(next);
        }
    } else if changes.groups.values().any(|g| g.starts_deployment) {
        let created = create_deployment(context, ids, groups);
        changes.deployment_id = Some(created.id);
        changes.deployment = Some(created);
    }
}

fn create_deployment(
    context: &Context<'_>,
    ids: &mut Ids,
    groups: SmallMap<String, DeploymentGroup>,
) -> Deployment {
    let job = context.job;
    let old = context.old_deployment.as_deref();
    let is_multiregion = job.rollout.is_some() && old.is_none_or(|d| !is_of_version(d, job));
    let (status, text) = if is_multiregion {
        (DeploymentStatus::Pending, description::PENDING_PEER)
    } else {
        (DeploymentStatus::Running, description::of_running(&groups))
    };
    Deployment {
        id: ids.deployment(),
        namespace: job.spec.namespace.clone(),
        job_id: job.spec.id.clone(),
        job_version: job.version,
        job_modify_index: job.modify_index,
        job_spec_modify_index: job.job_modify_index,
        job_create_index: job.create_index,
        status,
        status_description: text.to_string(),
        is_multiregion,
        groups,
        eval_priority: context.eval.priority,
        create_index: 0,
        modify_index: 0,
        create_time: context.now,
        modify_time: context.now,
    }
}
