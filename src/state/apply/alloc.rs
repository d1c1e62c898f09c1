//! Allocations: updates of clients, desired transitions, services.

use super::{ApplyResult, Txn};
use crate::command::{ChangeError, ChangeResult};
use crate::key::Key;
use crate::tables::service::ServiceKey;
use tumen_model::catalog::folded;
use tumen_model::failpoints::Failpoint;
use tumen_model::operation::{DeleteService, SetServices};
use tumen_model::{
    AllocClientStatus, AllocId, AllocUpdate, Allocation, DeploymentHealth, DesiredTransition,
    Evaluation, NodeId, NodeStatus, ServiceRegistration,
};

impl Txn<'_> {
    /// Applies the updates of clients. Allocations that were deleted meanwhile are skipped.
    pub(super) fn update_allocs(
        &mut self,
        updates: &[AllocUpdate],
        evals: &[Evaluation],
    ) -> ChangeResult {
        for update in updates {
            let Some(alloc) = self.t.allocs.get(update.id) else {
                continue;
            };
            if is_outdated(update, alloc) && !Failpoint::StaleUpdate.is_active() {
                continue;
            }
            let mut alloc = (**alloc).clone();
            alloc.client_status = match update.client_status {
                // Sent before the node became unreachable: it may no longer be true.
                AllocClientStatus::Running if self.is_unreachable(alloc.node_id) => {
                    AllocClientStatus::Unknown
                }
                status => status,
            };
            alloc.client_description = update.client_description.clone();
            alloc.task_states = update.task_states.clone();
            alloc.network = update.network.clone().or(alloc.network);
            alloc.data = update.data.clone().or(alloc.data);
            alloc.modify_time = self.time;
            if let Some((healthy, time)) = update.healthy {
                self.set_health(&mut alloc, healthy, time);
            }
            self.put_alloc(alloc, false);
        }
        self.put_evals(evals)
    }

    fn is_unreachable(&self, node: NodeId) -> bool {
        let node = self.t.nodes.get(node);
        node.is_some_and(|n| matches!(n.status, NodeStatus::Unreachable | NodeStatus::Disconnected))
    }

    /// Sets the deployment health of an allocation.
    pub(super) fn set_health(
        &self,
        alloc: &mut Allocation,
        healthy: bool,
        time: tumen_model::Timestamp,
    ) {
        let before = alloc.deployment_health.unwrap_or_default();
        if before.healthy == Some(healthy) {
            return;
        }
        alloc.deployment_health = Some(DeploymentHealth {
            healthy: Some(healthy),
            time,
            modify_index: self.index,
            ..before
        });
    }

    pub(super) fn set_desired_transition(
        &mut self,
        allocs: &[AllocId],
        transition: DesiredTransition,
        evals: &[Evaluation],
    ) -> ApplyResult {
        if allocs.iter().any(|id| self.t.allocs.get(*id).is_none()) {
            return Err(ChangeError::NoSuchAlloc);
        }
        for alloc in allocs
            .iter()
            .filter_map(|id| self.t.allocs.get(*id))
            .cloned()
            .collect::<Vec<_>>()
        {
            let mut alloc = (*alloc).clone();
            let before = alloc.transition;
            alloc.transition = DesiredTransition {
                migrate: transition.migrate.or(before.migrate),
                reschedule: transition.reschedule.or(before.reschedule),
                force_reschedule: transition.force_reschedule.or(before.force_reschedule),
                no_shutdown_delay: transition.no_shutdown_delay.or(before.no_shutdown_delay),
            };
            alloc.modify_time = self.time;
            self.put_alloc(alloc, true);
        }
        Ok(self.put_evals(evals))
    }

    /// Replaces the services of an allocation. One that has ended has none.
    pub(super) fn set_services(&mut self, op: &SetServices) -> ApplyResult {
        let id = op.alloc;
        let alloc = self.t.allocs.get(id).ok_or(ChangeError::NoSuchAlloc)?;
        let wanted: &[ServiceRegistration] = if alloc.is_client_terminal() {
            &[]
        } else {
            &op.services
        };
        for old in self.t.services.of_alloc(id) {
            if !wanted.iter().any(|s| s.id == old.id) {
                self.remove_service(&(old.namespace, old.id));
            }
        }
        for service in wanted {
            self.put_service(service);
        }
        Ok(ChangeResult::Done { evals: Vec::new() })
    }

    fn put_service(&mut self, service: &ServiceRegistration) {
        let mut service = service.clone();
        let key = (service.namespace.clone(), service.id.clone());
        let old = self.t.services.get(&key);
        service.create_index = old.map_or(self.index, |s| s.create_index);
        service.modify_index = old.map_or(self.index, |s| s.modify_index);
        if old == Some(&service) {
            return;
        }
        service.modify_index = self.index;
        self.touch_service(&service);
        self.t.services.put(service);
    }

    pub(super) fn delete_service(&mut self, op: &DeleteService) -> ApplyResult {
        if self.remove_service(&(op.namespace.clone(), op.id.clone())) {
            Ok(ChangeResult::Done { evals: Vec::new() })
        } else {
            Err(ChangeError::NoSuchService)
        }
    }

    fn remove_service(&mut self, key: &ServiceKey) -> bool {
        let removed = self.t.services.remove(key);
        if let Some(service) = &removed {
            self.touch_service(service);
        }
        removed.is_some()
    }

    pub(super) fn remove_services_of(&mut self, id: AllocId) {
        for service in self.t.services.of_alloc(id) {
            self.remove_service(&(service.namespace, service.id));
        }
    }

    /// Wakes those who watch services of a node that was lost or has returned.
    pub(super) fn touch_services_on(&mut self, id: NodeId) {
        for alloc in self.t.allocs.of_node(id) {
            for service in self.t.services.of_alloc(alloc.id) {
                self.touch_service(&service);
            }
        }
    }

    fn touch_service(&mut self, service: &ServiceRegistration) {
        let job = tumen_model::JobKey {
            namespace: service.namespace.clone(),
            id: service.job_id.clone(),
        };
        self.touch(Key::JobServices(job));
        self.touch(Key::AllocServices(service.alloc_id));
        self.touch(Key::ServiceName(folded(&service.name)));
        self.touch(Key::Service(
            service.namespace.clone(),
            service.name.clone(),
        ));
    }
}

/// Whether an update was delayed and the client has sent newer ones since. The last update of an
/// allocation says that it ended, even if its client lost its journal in a power failure.
fn is_outdated(update: &AllocUpdate, known: &Allocation) -> bool {
    use AllocClientStatus::{Complete, Failed};
    let ended = matches!(known.client_status, Complete | Failed);
    if ended && !update.client_status.is_terminal() {
        return true;
    }
    let mut tasks = update.task_states.iter();
    tasks.any(|(task, state)| {
        let known = known.task_states.get(task);
        known.is_some_and(|known| state.is_before(known))
    })
}
