//! How the reconciler treats running allocations: updates, failures, lost and disconnected nodes.

use std::sync::Arc;
use std::time::Duration;

use super::world::*;
use crate::ScheduleResult;
use tumen_model::job::diff::DesiredUpdates;
use tumen_model::job::{Disconnect, JobSpec, ReconcileChoice};
use tumen_model::scheduling::deployment::description;
use tumen_model::*;

/// A cluster on which the job `spec` runs and is healthy.
pub(super) fn running(nodes: u128, spec: JobSpec) -> (World, JobKey) {
    let mut world = World::new(nodes);
    let key = world.register(spec);
    world.settle(&key, EvalTrigger::JobRegister);
    world.clients();
    finish(&mut world);
    (world, key)
}

/// Marks the deployment as successful, as the deployment watcher does.
fn finish(world: &mut World) {
    if let Some(last) = world.deployments.last_mut() {
        Arc::make_mut(last).status = DeploymentStatus::Successful;
    }
}

#[test]
fn scaling_up_updates_in_place_and_places() {
    let (mut world, key) = running(2, service(1));
    let before = world.named("web.app[0]");
    world.register(service(3));
    let outcome = world.settle(&key, EvalTrigger::JobRegister);
    let expected = DesiredUpdates {
        place: 2,
        in_place_update: 1,
        ..DesiredUpdates::default()
    };
    assert_eq!(outcome.annotations["app"], expected);
    let after = world.named("web.app[0]");
    assert_eq!((after.id, after.job.version), (before.id, 1));
    // The one updated in place counts for the deployment as well.
    let deployment = outcome.plan.deployment.unwrap();
    assert_eq!(deployment.groups["app"].desired_total, 3);
    assert_eq!(after.deployment_id, Some(deployment.id));
    assert_eq!(after.deployment_health, None);
}

#[test]
fn an_evaluation_without_a_new_deployment_refers_to_the_latest() {
    let (mut world, key) = running(2, service(1));
    let last = world.latest_deployment(&key).unwrap().id;
    let again = world.settle(&key, EvalTrigger::JobRegister);
    assert_eq!(again.plan.deployment, None);
    assert_eq!(again.eval.deployment_id, Some(last));
    let purged = world.eval(&key, EvalTrigger::JobDeregister);
    world.jobs.remove(&key);
    let gone = world.settle_eval(&purged);
    assert_eq!(gone.eval.deployment_id, None);
}

#[test]
fn scaling_down_stops_the_highest_names() {
    let (mut world, key) = running(2, service(3));
    world.register(service(1));
    let outcome = world.settle(&key, EvalTrigger::JobRegister);
    assert_eq!(outcome.annotations["app"].stop, 2);
    assert_eq!(outcome.annotations["app"].in_place_update, 1);
    assert_eq!(world.show(), "web.app[0] v1 running");
}

#[test]
fn a_destructive_update_is_rolling() {
    let (mut world, key) = running(2, service(3));
    world.register(changed(service(3), "two"));
    let outcome = world.settle(&key, EvalTrigger::JobRegister);
    let expected = DesiredUpdates {
        destructive_update: 1,
        ignore: 2,
        ..DesiredUpdates::default()
    };
    assert_eq!(outcome.annotations["app"], expected);
    assert_eq!(
        world.show(),
        "web.app[0] v1 pending\nweb.app[1] v0 running\nweb.app[2] v0 running"
    );
    // Nothing more until the first is healthy.
    let waiting = world.settle(&key, EvalTrigger::DeploymentWatcher);
    assert!(waiting.plan.is_empty());
    for _ in 0..2 {
        world.clients();
        world.settle(&key, EvalTrigger::DeploymentWatcher);
    }
    world.clients();
    assert_eq!(
        world.show(),
        "web.app[0] v1 running\nweb.app[1] v1 running\nweb.app[2] v1 running"
    );
}

/// A replacement on the same node can use the resources and ports of the stopped allocation.
#[test]
fn a_replacement_uses_the_resources_of_the_previous_allocation() {
    let mut spec = service(1);
    spec.groups[0].networks = vec![network(&[("http", 8080)])];
    spec.groups[0].tasks[0].resources.memory_mb = 3_000;
    let (mut world, key) = running(1, spec.clone());
    world.register(changed(spec, "two"));
    world.settle(&key, EvalTrigger::JobRegister);
    assert_eq!(world.show(), "web.app[0] v1 pending");
    assert_eq!(world.live(), 1);

    // Other jobs cannot: the old allocation has not ended yet.
    let mut other = service(1);
    other.id = "other".into();
    other.groups[0].tasks[0].resources.memory_mb = 2_000;
    let other = world.register(other);
    let outcome = world.settle(&other, EvalTrigger::JobRegister);
    assert_eq!(
        outcome.failed_placements["app"].metric.dimension_exhausted["memory"],
        1
    );
}

#[test]
fn an_update_that_fits_nowhere_stops_nothing() {
    let (mut world, key) = running(1, service(1));
    let mut big = service(1);
    big.groups[0].tasks[0].resources.memory_mb = 9_000;
    world.register(big);
    let outcome = world.settle(&key, EvalTrigger::JobRegister);
    assert_eq!(world.show(), "web.app[0] v0 running");
    assert_eq!(outcome.failed_placements["app"].count, 1);
}

#[test]
fn a_paused_deployment_updates_nothing() {
    let (mut world, key) = running(2, service(2));
    world.register(changed(service(2), "two"));
    world.settle(&key, EvalTrigger::JobRegister);
    world.clients();
    let deployment = std::sync::Arc::make_mut(world.deployments.last_mut().unwrap());
    deployment.status = DeploymentStatus::Paused;
    let outcome = world.settle(&key, EvalTrigger::DeploymentWatcher);
    assert!(outcome.plan.is_empty());
}

#[test]
fn stopping_a_job_stops_its_allocations_and_cancels_its_deployment() {
    let (mut world, key) = running(2, service(2));
    world.register(changed(service(2), "two"));
    world.settle(&key, EvalTrigger::JobRegister);
    world.stop_job(&key);
    let outcome = world.settle(&key, EvalTrigger::JobDeregister);
    assert_eq!(world.live(), 0);
    let update = &outcome.plan.deployment_updates[0];
    assert_eq!(update.description, description::STOPPED_JOB);
    assert!(outcome.eval.queued.is_empty());
}

#[test]
fn allocations_of_a_down_node_are_replaced_under_the_same_name() {
    let (mut world, key) = running(2, service(2));
    world.node_down(1);
    let outcome = world.settle(&key, EvalTrigger::NodeUpdate);
    assert_eq!(world.live(), 2);
    assert_eq!(world.spread(), [("n2".to_string(), 2)].into());
    let stop = outcome.plan.stops.values().flatten().next().unwrap();
    assert_eq!(stop.description, "alloc is lost since its node is down");
    assert_eq!(stop.client_status, Some(AllocClientStatus::Lost));
    let placed = outcome.plan.placements.values().flatten().next().unwrap();
    assert_eq!(placed.previous, Some(stop.id));
}

#[test]
fn a_failed_allocation_is_rescheduled_after_its_delay_on_another_node() {
    let (mut world, key) = running(2, service(1));
    let failed_on = world.named("web.app[0]").node_id;
    let failed = world.fail("web.app[0]");
    let outcome = world.settle(&key, EvalTrigger::AllocFailure);
    assert_eq!(outcome.annotations["app"].reschedule_later, 1);
    let follow_up = &outcome.follow_ups[0];
    assert_eq!(follow_up.trigger, EvalTrigger::AllocReschedule);
    assert_eq!(follow_up.wait_until, Timestamp(world.now + 30 * SECOND));
    assert_eq!(world.allocs[&failed].follow_up, Some(follow_up.id));

    world.now += 30 * SECOND;
    world.settle_eval(follow_up);
    let next = world.named("web.app[0]");
    assert_eq!(next.previous, Some(failed));
    assert_ne!(next.node_id, failed_on, "a node where it failed is avoided");
    assert_eq!(next.reschedules.len(), 1);
    assert_eq!(next.reschedules[0].delay, Duration::from_secs(30));
    assert_eq!(world.allocs[&failed].desired, AllocDesiredStatus::Stop);

    // The next failure waits twice as long.
    world.clients();
    world.fail("web.app[0]");
    let outcome = world.settle(&key, EvalTrigger::AllocFailure);
    let wait = outcome.follow_ups[0].wait_until;
    assert_eq!(wait, Timestamp(world.now + 60 * SECOND));
}

#[test]
fn in_a_running_deployment_the_watcher_decides_about_reschedules() {
    let mut world = World::new(1);
    let key = world.register(service(1));
    world.settle(&key, EvalTrigger::JobRegister);
    let failed = world.fail("web.app[0]");
    let outcome = world.settle(&key, EvalTrigger::AllocFailure);
    assert!(outcome.plan.is_empty() && outcome.follow_ups.is_empty());

    world.edit(failed, |a| a.transition.reschedule = Some(true));
    world.now += 30 * SECOND;
    world.settle(&key, EvalTrigger::DeploymentWatcher);
    assert_eq!(world.named("web.app[0]").previous, Some(failed));
}

#[test]
fn a_completed_batch_allocation_is_not_run_again() {
    let mut world = World::new(2);
    let key = world.register(batch(2));
    let outcome = world.settle(&key, EvalTrigger::JobRegister);
    assert!(outcome.plan.deployment.is_none());
    world.complete("work.app[0]");
    let failed = world.fail("work.app[1]");
    // Without attempts, the failed one still counts and is not replaced.
    let outcome = world.settle(&key, EvalTrigger::AllocFailure);
    assert!(outcome.plan.is_empty());
    assert_eq!(world.allocs[&failed].desired, AllocDesiredStatus::Run);
    // A new version of the job runs again.
    let mut next = batch(2);
    next.priority = 60;
    world.register(next);
    world.settle(&key, EvalTrigger::JobRegister);
    assert_eq!(world.live(), 2);
}

#[test]
fn a_stopped_or_lost_batch_allocation_has_not_completed() {
    let killed = TaskState {
        phase: TaskPhase::Dead,
        events: ["Killing", "Terminated", "Killed"]
            .map(|kind| TaskEvent::new(kind, Timestamp(1), ""))
            .into(),
        ..TaskState::default()
    };
    let lost = TaskState {
        phase: TaskPhase::Running,
        events: vec![TaskEvent::new("Started", Timestamp(1), "")],
        ..TaskState::default()
    };
    for last in [Some(killed), Some(lost), None] {
        let mut world = World::new(2);
        let key = world.register(batch(1));
        world.settle(&key, EvalTrigger::JobRegister);
        world.clients();
        let first = world.named("work.app[0]").id;
        world.edit(first, |a| a.transition.migrate = Some(true));
        world.settle(&key, EvalTrigger::AllocStop);
        world.clients();
        world.edit(first, |a| {
            a.client_status = AllocClientStatus::Complete;
            a.task_states = last.map(|l| ("t".into(), l)).into_iter().collect();
        });
        let outcome = world.settle(&key, EvalTrigger::NodeUpdate);
        assert!(outcome.plan.is_empty(), "{:?}", outcome.plan);
        assert_eq!(world.live(), 1);
    }
}

/// The client kills it after `max_run_duration`.
#[test]
fn a_batch_allocation_that_timed_out_is_not_run_again() {
    let mut world = World::new(1);
    let key = world.register(batch(1));
    world.settle(&key, EvalTrigger::JobRegister);
    let id = world.complete("work.app[0]");
    world.edit(id, |a| {
        let state = a.task_states.get_mut("t").unwrap();
        state.push(TaskEvent::new("Killed", Timestamp(2), ""));
    });
    let outcome = world.settle(&key, EvalTrigger::NodeUpdate);
    assert!(outcome.plan.is_empty(), "{:?}", outcome.plan);
}

/// Simulator seed 1468: another allocation was stopped, whose work had not completed.
#[test]
fn reruns_of_batch_work_that_had_completed_are_stopped() {
    let mut world = World::new(2);
    let key = world.register(batch(2));
    world.settle(&key, EvalTrigger::JobRegister);
    let first = world.named("work.app[0]");
    world.edit(first.id, |a| {
        a.desired = AllocDesiredStatus::Stop;
        a.desired_description = "alloc is lost since its node is down".into();
        a.client_status = AllocClientStatus::Lost;
    });
    world.settle(&key, EvalTrigger::NodeUpdate);
    let again = world.named("work.app[0]").id;
    let done = world.task_ended();
    world.edit(first.id, |a| {
        a.client_status = AllocClientStatus::Complete;
        a.task_states.insert("t".into(), done.clone());
    });

    let mut both = world.clone();
    world.settle(&key, EvalTrigger::Reconnect);
    assert!(world.allocs[&again].is_server_terminal());
    assert_eq!(world.named("work.app[1]").desired, AllocDesiredStatus::Run);

    both.complete("work.app[0]");
    let outcome = both.settle(&key, EvalTrigger::Reconnect);
    assert!(outcome.plan.is_empty(), "{:?}", outcome.plan);
    assert_eq!(both.live(), 1);
}

#[test]
fn a_failed_allocation_is_replaced_when_its_stopped_job_is_started_again() {
    let mut spec = service(1);
    spec.groups[0].reschedule.unlimited = false;
    let (mut world, key) = running(1, spec.clone());
    world.fail("web.app[0]");
    world.settle(&key, EvalTrigger::AllocFailure);
    world.stop_job(&key);
    world.settle(&key, EvalTrigger::JobDeregister);
    world.register(spec);
    world.settle(&key, EvalTrigger::JobRegister);
    assert_eq!(world.live(), 1);
}

/// Even after a failed deployment.
#[test]
fn a_lost_allocation_is_replaced_when_there_is_capacity() {
    let (mut world, key) = running(1, service(1));
    Arc::make_mut(&mut world.deployments[0]).status = DeploymentStatus::Failed;
    world.node_down(1);
    let outcome = world.settle(&key, EvalTrigger::NodeUpdate);
    assert!(outcome.blocked.is_some());
    assert_eq!(world.live(), 0);
    world.add(node(2));
    world.settle(&key, EvalTrigger::QueuedAllocs);
    assert_eq!(world.live(), 1);
}

#[test]
fn allocations_of_a_down_node_are_not_updated_in_place() {
    let mut spec = service(1);
    spec.groups[0].disconnect = Some(Disconnect {
        lost_after: Duration::from_secs(600),
        stop_on_client_after: None,
        replace: false,
        reconcile: ReconcileChoice::BestScore,
    });
    let (mut world, key) = running(2, spec.clone());
    let kept = world.named("web.app[0]");
    let down = kept.node_id;
    world.node_down(down.0.as_u128());
    world.settle(&key, EvalTrigger::NodeUpdate);
    spec.groups[0].count = 2;
    world.register(spec);
    world.settle(&key, EvalTrigger::JobRegister);
    assert_eq!(world.allocs[&kept.id].job.version, 0);
    assert_eq!(world.named("web.app[1]").job.version, 1);
}

#[test]
fn a_batch_allocation_has_completed_when_its_leader_task_has() {
    let mut spec = batch(1);
    let mut leader = spec.groups[0].tasks[0].clone();
    (leader.name, leader.leader) = ("lead".into(), true);
    spec.groups[0].tasks.push(leader);
    let mut world = World::new(1);
    let key = world.register(spec);
    world.settle(&key, EvalTrigger::JobRegister);
    let id = world.complete("work.app[0]");
    world.edit(id, |a| {
        let leader = a.task_states.get("t").unwrap().clone();
        a.task_states.insert("lead".into(), leader);
        let follower = a.task_states.get_mut("t").unwrap();
        follower.push(TaskEvent::new("Killed", Timestamp(2), ""));
    });
    let outcome = world.settle(&key, EvalTrigger::NodeUpdate);
    assert!(outcome.plan.is_empty(), "{:?}", outcome.plan);
}

#[test]
fn a_disconnected_allocation_is_unknown_then_replaced_and_may_reconnect() {
    let mut spec = service(1);
    spec.groups[0].disconnect = Some(Disconnect {
        lost_after: Duration::from_secs(600),
        stop_on_client_after: None,
        replace: true,
        reconcile: ReconcileChoice::BestScore,
    });
    let (mut world, key) = running(2, spec);
    let original = world.named("web.app[0]");
    let node = original.node_id.0.as_u128();
    let now = world.now();
    world.edit_node(node, |n| {
        n.status = NodeStatus::Disconnected;
        n.status_updated_at = now;
    });
    let outcome = world.settle(&key, EvalTrigger::NodeUpdate);
    assert_eq!(world.show(), "web.app[0] v0 unknown");
    let triggers = |r: &ScheduleResult| r.follow_ups.iter().map(|e| e.trigger).collect::<Vec<_>>();
    let expected = [
        EvalTrigger::MaxDisconnectTimeout,
        EvalTrigger::AllocReschedule,
    ];
    assert_eq!(triggers(&outcome), expected);

    world.now += 30 * SECOND;
    world.settle_eval(&outcome.follow_ups[1]);
    assert_eq!(world.show(), "web.app[0] v0 pending\nweb.app[0] v0 unknown");
    world.clients();

    let mut returned = world.clone();
    returned.edit_node(node, |n| n.status = NodeStatus::Ready);
    returned.clients();
    returned.settle(&key, EvalTrigger::Reconnect);
    assert_eq!(returned.show(), "web.app[0] v0 running");
    assert_eq!(returned.named("web.app[0]").id, original.id);
    // The next disconnect is handled like the first.
    let now = returned.now();
    returned.edit_node(node, |n| {
        n.status = NodeStatus::Disconnected;
        n.status_updated_at = now;
    });
    let next = returned.settle(&key, EvalTrigger::NodeUpdate);
    assert_eq!(triggers(&next), expected);

    world.now += 600 * SECOND;
    world.settle_eval(&outcome.follow_ups[0]);
    assert_eq!(
        world.allocs[&original.id].client_status,
        AllocClientStatus::Lost
    );
    assert_eq!(world.live(), 1);
}

/// Only the node's agent died: the allocation is replaced now. When the agent returns, the original
/// keeps running unless its replacement is healthy already.
#[test]
fn after_a_reconnect_either_the_original_or_its_replacement_stops() {
    for healthy in [false, true] {
        let (mut world, key) = running(2, service(1));
        let original = world.named("web.app[0]");
        let node = original.node_id.0.as_u128();
        world.edit(original.id, |a| {
            a.client_status = AllocClientStatus::Unknown
        });
        world.edit_node(node, |n| n.status = NodeStatus::Disconnected);
        world.settle(&key, EvalTrigger::NodeUpdate);
        assert_eq!(world.show(), "web.app[0] v0 pending\nweb.app[0] v0 unknown");
        let new = world.allocs[&original.id].next.unwrap();
        world.edit(new, |a| {
            a.client_status = AllocClientStatus::Running;
            a.deployment_health = Some(DeploymentHealth {
                healthy: healthy.then_some(true),
                ..DeploymentHealth::default()
            });
        });

        world.edit_node(node, |n| n.status = NodeStatus::Ready);
        world.edit(original.id, |a| {
            a.client_status = AllocClientStatus::Running
        });
        world.settle(&key, EvalTrigger::Reconnect);
        world.clients();
        assert_eq!(world.show(), "web.app[0] v0 running");
        let stays = if healthy { new } else { original.id };
        assert_eq!(world.named("web.app[0]").id, stays);
    }
}

#[test]
fn a_removed_group_is_stopped() {
    let mut spec = service(1);
    let mut second = spec.groups[0].clone();
    second.name = "side".into();
    spec.groups.push(second);
    let (mut world, key) = running(1, spec);
    assert_eq!(world.live(), 2);
    world.register(service(1));
    let outcome = world.settle(&key, EvalTrigger::JobRegister);
    assert_eq!(outcome.annotations["side"].stop, 1);
    assert_eq!(world.show(), "web.app[0] v1 running");
}

/// `stop_on_client_after`: the tasks never run twice.
#[test]
fn replacements_wait_until_a_disconnected_client_has_stopped_its_tasks() {
    let mut spec = service(1);
    spec.groups[0].disconnect = Some(Disconnect {
        lost_after: Duration::ZERO,
        stop_on_client_after: Some(Duration::from_secs(60)),
        replace: true,
        reconcile: ReconcileChoice::BestScore,
    });
    let (mut world, key) = running(2, spec);
    let node = world.named("web.app[0]").node_id.0.as_u128();
    world.node_down(node);
    let outcome = world.settle(&key, EvalTrigger::NodeUpdate);
    assert_eq!(world.live(), 0);
    // 60 s, and the 5 s that its task has to stop.
    let follow_up = &outcome.follow_ups[0];
    assert_eq!(follow_up.wait_until, Timestamp(world.now + 65 * SECOND));
    world.now += 65 * SECOND;
    world.settle_eval(follow_up);
    assert_eq!(world.live(), 1);
}
