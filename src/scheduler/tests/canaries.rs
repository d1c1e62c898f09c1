//! Canaries: placed beside the previous version until they are promoted.

use std::sync::Arc;

use super::updating::running;
use super::world::*;
use tumen_model::scheduling::deployment::description;
use tumen_model::*;

#[test]
fn canaries_wait_for_promotion_and_then_replace() {
    let mut spec = service(3);
    let update = spec.groups[0].update.as_mut().unwrap();
    update.canary = 1;
    update.max_parallel = 3;
    let (mut world, key) = running(2, spec.clone());
    world.register(changed(spec, "two"));
    let outcome = world.settle(&key, EvalTrigger::JobRegister);
    assert_eq!(outcome.annotations["app"].canary, 1);
    assert_eq!(
        world.deployments.last().unwrap().status_description,
        description::RUNNING_NEEDS_PROMOTION
    );
    assert_eq!(
        world.show(),
        "web.app[0] v0 running\nweb.app[0] v1 pending canary\n\
         web.app[1] v0 running\nweb.app[2] v0 running"
    );
    world.clients();
    let waiting = world.settle(&key, EvalTrigger::DeploymentWatcher);
    assert!(waiting.plan.is_empty());

    let deployment = Arc::make_mut(world.deployments.last_mut().unwrap());
    deployment.groups.get_mut("app").unwrap().promoted = true;
    world.settle(&key, EvalTrigger::DeploymentWatcher);
    world.clients();
    assert_eq!(
        world.show(),
        "web.app[0] v1 running canary\nweb.app[1] v1 running\nweb.app[2] v1 running"
    );
}

#[test]
fn a_promotion_counts_when_the_deployment_has_succeeded_first() {
    let mut spec = service(2);
    spec.groups[0].update.as_mut().unwrap().canary = 2;
    let (mut world, key) = running(2, spec.clone());
    world.register(changed(spec, "two"));
    world.settle(&key, EvalTrigger::JobRegister);
    world.clients();
    let deployment = Arc::make_mut(world.deployments.last_mut().unwrap());
    deployment.groups.get_mut("app").unwrap().promoted = true;
    deployment.status = tumen_model::DeploymentStatus::Successful;
    let outcome = world.settle(&key, EvalTrigger::DeploymentWatcher);
    assert!(outcome.plan.deployment.is_none());
    world.clients();
    assert_eq!(
        world.show(),
        "web.app[0] v1 running canary\nweb.app[1] v1 running canary"
    );
}

/// The lower `count` of the new version applies once that is promoted.
#[test]
fn old_allocations_stay_until_the_canary_is_promoted() {
    let mut spec = service(3);
    spec.groups[0].update.as_mut().unwrap().canary = 1;
    let (mut world, key) = running(2, spec.clone());
    spec.groups[0].count = 2;
    world.register(changed(spec, "two"));
    world.settle(&key, EvalTrigger::JobRegister);
    world.clients();
    assert_eq!(
        world.show(),
        "web.app[0] v0 running\nweb.app[0] v1 running canary\n\
         web.app[1] v0 running\nweb.app[2] v0 running"
    );
    let deployment = Arc::make_mut(world.deployments.last_mut().unwrap());
    deployment.groups.get_mut("app").unwrap().promoted = true;
    for _ in 0..2 {
        world.settle(&key, EvalTrigger::DeploymentWatcher);
        world.clients();
    }
    assert_eq!(
        world.show(),
        "web.app[0] v1 running canary\nweb.app[1] v1 running"
    );
}

#[test]
fn a_newer_version_stops_canaries_and_cancels_the_deployment() {
    let mut spec = service(2);
    spec.groups[0].update.as_mut().unwrap().canary = 1;
    let (mut world, key) = running(2, spec.clone());
    world.register(changed(spec.clone(), "two"));
    world.settle(&key, EvalTrigger::JobRegister);
    world.clients();
    world.register(changed(spec, "three"));
    let outcome = world.settle(&key, EvalTrigger::JobRegister);
    let update = &outcome.plan.deployment_updates[0];
    assert_eq!(update.description, description::NEWER_JOB);
    assert_eq!(
        world.show(),
        "web.app[0] v0 running\nweb.app[0] v2 pending canary\nweb.app[1] v0 running"
    );
}

#[test]
fn a_canary_and_another_allocation_lost_together_are_both_replaced() {
    let mut spec = service(3);
    spec.groups[0].update.as_mut().unwrap().canary = 1;
    let (mut world, key) = running(4, spec.clone());
    let all = |world: &World, version: u64| {
        let live = world.allocs.values().filter(|a| !a.is_terminal());
        live.filter(|a| a.job.version == version).count()
    };
    world.register(changed(spec, "blue"));
    world.settle(&key, EvalTrigger::JobRegister);
    assert_eq!((all(&world, 0), all(&world, 1)), (3, 1));
    let is_new = |a: &&Arc<Allocation>| a.job.version == 1;
    let canary = world.allocs.values().find(is_new).unwrap().clone();
    let neighbour = world.named("web.app[2]");
    world.edit(neighbour.id, |a| a.node_id = canary.node_id);
    world.node_down(canary.node_id.0.as_u128());
    world.settle(&key, EvalTrigger::NodeUpdate);
    assert_eq!((all(&world, 0), all(&world, 1)), (3, 1));
}
