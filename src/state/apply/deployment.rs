//! Deployments: counters, health, promotion, status.

use super::{ApplyResult, Txn};
use crate::command::ChangeError;
use crate::key::Key;
use tumen_model::operation::{PromoteDeployment, SetDeploymentHealth, SetJobStability};
use tumen_model::scheduling::deployment::description;
use tumen_model::scheduling::plan::DeploymentUpdate;
use tumen_model::{
    Allocation, Deployment, DeploymentHealth, DeploymentStatus, Evaluation, Job, Timestamp,
};

impl Txn<'_> {
    /// Updates the counters of a deployment after a change of one of its allocations.
    pub(super) fn count_in_deployment(&mut self, old: Option<&Allocation>, new: &mut Allocation) {
        let Some(id) = new.deployment_id else {
            return;
        };
        self.touch(Key::DeploymentAllocs(id));
        let Some(deployment) = self.t.deployments.get(id) else {
            return;
        };
        let old = old.filter(|old| old.deployment_id == Some(id));
        let was = old.and_then(|o| o.deployment_health?.healthy);
        let is = new.deployment_health.and_then(|h| h.healthy);
        let canary = new.deployment_health.is_some_and(|h| h.canary);
        let Some(group) = deployment.groups.get(&new.group) else {
            return;
        };
        let needs_deadline =
            !group.progress_deadline.is_zero() && !group.require_progress_by.is_set();
        if old.is_some() && was == is && !canary && !needs_deadline {
            return;
        }
        let mut deployment = (**deployment).clone();
        let Some(group) = deployment.groups.get_mut(&new.group) else {
            return;
        };
        let before = group.clone();
        if old.is_none() {
            group.placed += 1;
        }
        if was != is {
            match was {
                Some(true) => group.healthy = group.healthy.saturating_sub(1),
                Some(false) => group.unhealthy = group.unhealthy.saturating_sub(1),
                None => {}
            }
            match is {
                Some(true) => group.healthy += 1,
                Some(false) => group.unhealthy += 1,
                None => {}
            }
        }
        if canary && !group.placed_canaries.contains(&new.id) {
            group.placed_canaries.push(new.id);
        }
        let progressed = is == Some(true) && was != is;
        if !group.progress_deadline.is_zero() && (progressed || !group.require_progress_by.is_set())
        {
            let deadline = self.time.plus(group.progress_deadline);
            group.require_progress_by = group.require_progress_by.max(deadline);
        }
        if *group != before {
            self.put_deployment(deployment);
        }
    }

    /// Changes the status of a deployment. When it succeeds, its job version becomes stable.
    pub(super) fn set_deployment_status(&mut self, update: &DeploymentUpdate) {
        let Some(deployment) = self.t.deployments.get(update.id) else {
            return;
        };
        let mut deployment = (**deployment).clone();
        if !deployment.status.is_active() {
            return;
        }
        let resumed = matches!(
            deployment.status,
            DeploymentStatus::Paused | DeploymentStatus::Pending
        ) && update.status == DeploymentStatus::Running;
        if resumed {
            extend_deadlines(&mut deployment, self.time);
        }
        deployment.status = update.status;
        deployment.status_description = update.description.clone();
        let (key, version) = (deployment.job_key(), deployment.job_version);
        self.put_deployment(deployment);
        if update.status == DeploymentStatus::Successful
            && self.t.jobs.version(&key, version).is_some()
        {
            // Cannot fail: the version exists.
            let marked = self.set_job_stability(&SetJobStability {
                key,
                version,
                stable: true,
            });
            debug_assert!(marked.is_ok());
        }
    }

    pub(super) fn update_deployment(
        &mut self,
        update: &DeploymentUpdate,
        eval: Option<&Evaluation>,
        revert: Option<&Job>,
    ) -> ApplyResult {
        let known = self.t.deployments.get(update.id);
        let known = known.ok_or(ChangeError::NoSuchDeployment)?;
        if !known.status.is_active() {
            return Err(ChangeError::DeploymentEnded);
        }
        // A newer version that was registered since must not be reverted.
        let current = self.t.jobs.get(&known.job_key()).map(|j| j.version);
        let revert = revert.filter(|_| current == Some(known.job_version));
        self.set_deployment_status(update);
        if let Some(job) = revert {
            self.store_spec(&job.key(), job, None);
            self.jobs.insert(job.key());
        }
        Ok(self.put_evals(eval))
    }

    pub(super) fn set_deployment_health(
        &mut self,
        op: &SetDeploymentHealth,
    ) -> Result<(), ChangeError> {
        let known = self.t.deployments.get(op.id);
        let known = known.ok_or(ChangeError::NoSuchDeployment)?;
        if !known.status.is_active() {
            return Err(ChangeError::DeploymentEnded);
        }
        let healthy = op.healthy.iter().map(|a| (a, true));
        let reports = healthy.chain(op.unhealthy.iter().map(|a| (a, false)));
        if reports
            .clone()
            .any(|(a, _)| self.t.allocs.get(*a).is_none())
        {
            return Err(ChangeError::NoSuchAlloc);
        }
        for (alloc, healthy) in reports {
            let alloc = self.t.allocs.get(*alloc).ok_or(ChangeError::NoSuchAlloc)?;
            let mut alloc = (**alloc).clone();
            self.set_health(&mut alloc, healthy, self.time);
            alloc.modify_time = self.time;
            self.put_alloc(alloc, false);
        }
        Ok(())
    }

    /// Promotes canaries, which must all be healthy.
    pub(super) fn promote(
        &mut self,
        op: &PromoteDeployment,
        eval: Option<&Evaluation>,
    ) -> ApplyResult {
        let known = self.t.deployments.get(op.id);
        let mut deployment = (**known.ok_or(ChangeError::NoSuchDeployment)?).clone();
        if !deployment.status.is_active() {
            return Err(ChangeError::DeploymentEnded);
        }
        let chosen = |name: &String| op.groups.is_empty() || op.groups.contains(name);
        let mut canaries = Vec::new();
        for (name, group) in deployment.groups.iter_mut().filter(|(n, _)| chosen(n)) {
            if group.desired_canaries == 0 || group.promoted {
                continue;
            }
            let healthy = group.placed_canaries.iter().filter(|c| {
                let alloc = self.t.allocs.get(**c);
                alloc.is_some_and(|a| is_healthy(a.deployment_health) && !a.is_terminal())
            });
            let healthy = healthy.count();
            if healthy < group.desired_canaries as usize {
                let wanted = group.desired_canaries;
                let text =
                    format!("Task group {name:?} has {healthy}/{wanted} healthy allocations");
                return Err(ChangeError::NotPromotable(text));
            }
            group.promoted = true;
            canaries.extend(group.placed_canaries.iter().copied());
        }
        if canaries.is_empty() {
            let text = "no canaries to promote".to_string();
            return Err(ChangeError::NotPromotable(text));
        }
        extend_deadlines(&mut deployment, self.time);
        if !deployment.needs_promotion() {
            deployment.status_description = description::RUNNING.to_string();
        }
        self.put_deployment(deployment);
        for canary in canaries {
            if let Some(alloc) = self.t.allocs.get(canary) {
                let mut alloc = (**alloc).clone();
                if let Some(health) = &mut alloc.deployment_health {
                    health.canary = false;
                }
                alloc.modify_time = self.time;
                self.put_alloc(alloc, true);
            }
        }
        Ok(self.put_evals(eval))
    }
}

fn is_healthy(health: Option<DeploymentHealth>) -> bool {
    health.is_some_and(|h| h.healthy == Some(true))
}

/// Restarts the progress deadline of each unfinished group.
pub(super) fn extend_deadlines(deployment: &mut Deployment, now: Timestamp) {
    for group in deployment.groups.values_mut() {
        if group.require_progress_by.is_set() {
            group.require_progress_by = now.plus(group.progress_deadline);
        }
    }
}
