//! Classifies the allocations of a group by their status and that of their node.

use tumen_model::{
    AllocClientStatus, Allocation, ClusterView, Job, NodeStatus, TaskGroup, Timestamp,
};

/// What the reconciler does with an allocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AllocClass {
    /// Ended: it neither counts nor needs a replacement.
    Ignore,
    /// Counts, or has failed and may need a replacement.
    Keep,
    /// Stop it, and place a replacement.
    Migrate,
    /// Place a replacement, and stop it when that is healthy.
    Drain,
    /// Its node is gone: mark it lost.
    Lost,
    /// Its node is disconnected and may return: mark it unknown.
    Disconnecting,
}

/// Classifies one allocation; the first rule that matches decides.
pub(super) fn classify(view: &dyn ClusterView, alloc: &Allocation, now: Timestamp) -> AllocClass {
    let unknown = alloc.client_status == AllocClientStatus::Unknown;
    let migrate = alloc.transition.migrate == Some(true);
    if alloc.is_server_terminal() {
        return if batch_succeeded(alloc) {
            AllocClass::Keep
        } else {
            AllocClass::Ignore
        };
    }
    if alloc.is_client_terminal() {
        let canary = alloc.deployment_health.is_some_and(|h| h.canary);
        return if canary && migrate {
            AllocClass::Migrate
        } else {
            AllocClass::Keep
        };
    }
    let Some(node) = view.node(alloc.node_id) else {
        return AllocClass::Lost;
    };
    let disconnect = alloc.task_group().and_then(|g| g.disconnect);
    let lost_after = disconnect.map(|d| d.lost_after).filter(|d| !d.is_zero());
    let expired = lost_after.is_none_or(|d| node.status_updated_at.plus(d) <= now);
    match node.status {
        NodeStatus::Unreachable => AllocClass::Keep,
        NodeStatus::Disconnected if unknown && !expired => AllocClass::Keep,
        // Only the agent died, so the tasks may still run: the allocation is replaced, and may
        // return.
        NodeStatus::Disconnected if unknown && disconnect.is_none() => AllocClass::Keep,
        NodeStatus::Disconnected if unknown || lost_after.is_none() => AllocClass::Lost,
        NodeStatus::Disconnected if alloc.client_status == AllocClientStatus::Pending => {
            AllocClass::Lost
        }
        NodeStatus::Disconnected => AllocClass::Disconnecting,
        NodeStatus::Down if disconnect.is_none_or(|d| d.replace) => AllocClass::Lost,
        NodeStatus::Down if unknown => AllocClass::Keep,
        NodeStatus::Down => AllocClass::Disconnecting,
        NodeStatus::Ready | NodeStatus::Initializing if alloc.is_draining() => AllocClass::Drain,
        NodeStatus::Ready | NodeStatus::Initializing if migrate => AllocClass::Migrate,
        NodeStatus::Ready | NodeStatus::Initializing => AllocClass::Keep,
    }
}

/// Whether a kept allocation counts towards its group's `count`. A failed one does until it is
/// replaced, a successful batch allocation always does.
pub(super) fn counts(alloc: &Allocation) -> bool {
    match alloc.client_status {
        AllocClientStatus::Failed => alloc.next.is_none(),
        AllocClientStatus::Complete => batch_succeeded(alloc),
        AllocClientStatus::Lost => false,
        AllocClientStatus::Pending | AllocClientStatus::Running | AllocClientStatus::Unknown => {
            true
        }
    }
}

/// Whether this is a batch allocation whose work is done. One that the servers stopped or marked
/// lost also ends as complete when its tasks were killed, so there the tasks must have exited by
/// themselves.
pub(super) fn batch_succeeded(alloc: &Allocation) -> bool {
    alloc.job.spec.kind.is_batch()
        && alloc.client_status == AllocClientStatus::Complete
        && (!alloc.is_server_terminal() || exited_by_itself(alloc))
}

/// Whether the leader task, or without one every main task, exited without being killed.
fn exited_by_itself(alloc: &Allocation) -> bool {
    let Some(group) = alloc.task_group() else {
        return false;
    };
    let has_leader = group.tasks.iter().any(|t| t.leader);
    let mut deciding = group.tasks.iter().filter(|t| {
        if has_leader {
            t.leader
        } else {
            t.lifecycle.is_none()
        }
    });
    deciding.all(|t| {
        let state = alloc.task_states.get(&t.name);
        let last = state.and_then(|s| s.events.last());
        last.is_some_and(|e| e.kind == "Terminated")
    })
}

/// Whether this is a terminal batch allocation of another job version: it does not count for `job`.
pub(super) fn is_old_terminal(alloc: &Allocation, job: &Job) -> bool {
    let other_version =
        alloc.job.version != job.version || alloc.job.create_index != job.create_index;
    alloc.job.spec.kind.is_batch() && other_version && alloc.is_terminal()
}

/// The longest `kill_timeout` of the group's tasks.
pub(super) fn max_kill_timeout(group: &TaskGroup) -> std::time::Duration {
    let timeouts = group.tasks.iter().map(|t| t.kill_timeout);
    timeouts.max().unwrap_or_default()
}
