//! Draining allocations run until their replacements on other nodes are healthy.

use std::sync::Arc;
use std::time::Duration;

use super::updating::running;
use super::world::*;
use tumen_model::cluster::node::DrainLimit;
use tumen_model::*;

const AN_HOUR: DrainLimit = DrainLimit::After(Duration::from_secs(3600));

/// A service with one allocation, whose node is drained; its replacement does not run yet.
fn drained(nodes: u128) -> (World, JobKey, Arc<Allocation>) {
    let (mut world, key) = running(nodes, service(1));
    let old = world.named("web.app[0]");
    world.drain(old.node_id.0.as_u128(), AN_HOUR);
    world.settle(&key, EvalTrigger::NodeDrain);
    (world, key, old)
}

fn replacement(world: &World, old: &Allocation) -> Arc<Allocation> {
    world.allocs[&world.allocs[&old.id].next.unwrap()].clone()
}

#[test]
fn an_allocation_stops_when_its_replacement_is_healthy() {
    let (mut world, key, old) = drained(2);
    assert_eq!(world.show(), "web.app[0] v0 pending\nweb.app[0] v0 running");
    assert_ne!(replacement(&world, &old).node_id, old.node_id);

    world.clients();
    let outcome = world.settle(&key, EvalTrigger::NodeDrain);
    assert_eq!(outcome.annotations["app"].stop, 1);
    assert_eq!(world.show(), "web.app[0] v0 running");
    let ended = &world.allocs[&old.id];
    assert_eq!(ended.desired, AllocDesiredStatus::Stop);
    assert_eq!(ended.desired_description, "alloc is being migrated");
}

#[test]
fn without_capacity_elsewhere_it_runs_until_the_deadline() {
    let (mut world, key, old) = drained(1);
    assert_eq!(world.show(), "web.app[0] v0 running");
    let waits = world.settle(&key, EvalTrigger::NodeDrain).blocked.unwrap();
    assert_eq!(waits.queued["app"], 1);

    let mut roomier = world.clone();
    roomier.add(node(2));
    roomier.settle_eval(&waits);
    assert_eq!(replacement(&roomier, &old).node_name, "n2");

    world.drain(1, DrainLimit::AtOnce);
    world.settle(&key, EvalTrigger::NodeDrain);
    assert_eq!(world.live(), 0);
}

#[test]
fn the_deadline_stops_it_even_if_its_replacement_is_not_healthy() {
    let (mut world, key, old) = drained(2);
    let next = replacement(&world, &old);
    world.drain(old.node_id.0.as_u128(), DrainLimit::AtOnce);
    world.settle(&key, EvalTrigger::NodeDrain);
    assert_eq!(world.show(), "web.app[0] v0 pending");
    assert_eq!(world.named("web.app[0]").id, next.id);
}

#[test]
fn a_failed_or_lost_replacement_is_replaced_while_the_original_runs() {
    for lost in [false, true] {
        let (mut world, key, old) = drained(3);
        let next = replacement(&world, &old);
        if lost {
            world.node_down(next.node_id.0.as_u128());
        } else {
            world.edit(next.id, |a| {
                a.client_status = AllocClientStatus::Failed;
                a.transition.force_reschedule = Some(true);
            });
        }
        world.settle(&key, EvalTrigger::AllocFailure);
        assert_eq!(world.show(), "web.app[0] v0 pending\nweb.app[0] v0 running");
        let second = replacement(&world, &next);
        world.clients();
        world.settle(&key, EvalTrigger::NodeDrain);
        assert_eq!(world.live(), 1);
        assert_eq!(world.named("web.app[0]").id, second.id);
    }
}

#[test]
fn an_update_during_a_drain_changes_the_replacement() {
    let (mut world, key, _) = drained(2);
    world.register(changed(service(1), "two"));
    world.settle(&key, EvalTrigger::JobRegister);
    assert_eq!(world.show(), "web.app[0] v0 running\nweb.app[0] v1 pending");
    world.clients();
    world.settle(&key, EvalTrigger::NodeDrain);
    assert_eq!(world.show(), "web.app[0] v1 running");
}

#[test]
fn stopping_or_scaling_to_zero_stops_both() {
    let (world, key, _) = drained(2);
    let mut stopped = world.clone();
    stopped.stop_job(&key);
    let mut scaled = world;
    scaled.register(service(0));
    for mut world in [stopped, scaled] {
        world.settle(&key, EvalTrigger::JobRegister);
        assert_eq!(world.live(), 0, "{}", world.show());
    }
}

/// The original keeps running, unless its replacement is healthy already.
#[test]
fn a_cancelled_drain_leaves_one_of_the_two() {
    for healthy in [false, true] {
        let (mut world, key, old) = drained(2);
        let next = replacement(&world, &old);
        if healthy {
            world.clients();
        }
        world.cancel_drain(old.node_id.0.as_u128());
        world.settle(&key, EvalTrigger::NodeUpdate);
        assert_eq!(world.live(), 1);
        let stays = if healthy { next.id } else { old.id };
        assert_eq!(world.named("web.app[0]").id, stays);
        let ended = if healthy { old.id } else { next.id };
        let why = &world.allocs[&ended].desired_description;
        assert_eq!(why, "alloc not needed due to job update");
    }
}

#[test]
fn alloc_stop_stops_it_before_the_replacement_runs() {
    let (mut world, key) = running(2, service(1));
    let old = world.named("web.app[0]");
    world.edit(old.id, |a| a.transition = DesiredTransition::stop(false));
    world.settle(&key, EvalTrigger::AllocStop);
    assert_eq!(world.show(), "web.app[0] v0 pending");
}
