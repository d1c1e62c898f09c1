//! Tasks with CPU cores of their own.

use super::world::*;
use tumen_model::job::JobSpec;
use tumen_model::*;

/// A job whose instances have `cores` cores each.
fn spec(of: JobSpec, id: &str, priority: u8, cores: u32) -> JobSpec {
    let mut spec = of;
    spec.id = id.into();
    spec.priority = priority;
    let resources = &mut spec.groups[0].tasks[0].resources;
    (resources.cpu_mhz, resources.cores) = (0, cores);
    spec
}

/// Nodes with four cores of 1 GHz.
fn world(nodes: u128) -> World {
    let mut world = World::new(nodes);
    for n in 1..=nodes {
        world.edit_node(n, |node| {
            let key = "numa.node0.cores".to_string();
            node.attributes.insert(key, "0-3".to_string());
        });
    }
    world
}

fn cores_of(world: &World, name: &str) -> Vec<u16> {
    world.named(name).resources.cores().collect()
}

#[test]
fn two_allocations_never_share_a_core() {
    let mut world = world(1);
    let key = world.register(spec(service(3), "web", 50, 2));
    let outcome = world.settle(&key, EvalTrigger::JobRegister);
    assert_eq!(cores_of(&world, "web.app[0]"), [0, 1]);
    assert_eq!(cores_of(&world, "web.app[1]"), [2, 3]);
    assert_eq!(outcome.failed_placements["app"].count, 1);
    assert_eq!(world.named("web.app[0]").resources.usage().cpu_mhz, 2000);
}

/// What other tasks may use is not taken away from them.
#[test]
fn cores_count_as_their_share_of_the_node() {
    let mut world = world(1);
    let mut shared = service(1);
    shared.groups[0].tasks[0].resources.cpu_mhz = 1500;
    let key = world.register(shared);
    world.settle(&key, EvalTrigger::JobRegister);
    let key = world.register(spec(service(1), "pinned", 50, 3));
    let outcome = world.settle(&key, EvalTrigger::JobRegister);
    let exhausted = &outcome.failed_placements["app"].metric.dimension_exhausted;
    assert_eq!(exhausted.keys().collect::<Vec<_>>(), ["cpu"]);
}

#[test]
fn an_update_and_an_eviction_hand_over_cores() {
    let mut world = world(1);
    let old = spec(service(1), "old", 20, 4);
    let key = world.register(old.clone());
    world.settle(&key, EvalTrigger::JobRegister);
    world.clients();
    world.register(changed(old, "2"));
    world.settle(&key, EvalTrigger::JobRegister);
    world.clients();
    assert_eq!(cores_of(&world, "old.app[0]"), [0, 1, 2, 3]);

    let key = world.register(spec(system(), "agent", 60, 1));
    let outcome = world.settle(&key, EvalTrigger::JobRegister);
    assert_eq!(outcome.evicted[0].name, "old.app[0]");
    assert_eq!(cores_of(&world, "agent.app[0]"), [0]);
}

/// Another plan may have taken the core meanwhile, or the operator.
#[test]
fn a_plan_with_a_core_that_is_not_free_is_rejected() {
    let mut world = world(1);
    let key = world.register(spec(service(1), "web", 50, 1));
    let plan = world.plan(&world.eval(&key, EvalTrigger::JobRegister)).plan;
    assert!(verify_plan(&world, &plan).rejected_nodes.is_empty());
    let rejects = |world: &World| {
        let rejected = verify_plan(world, &plan).rejected_nodes;
        assert_eq!(
            rejected.into_values().collect::<Vec<_>>(),
            ["core 0 is not free"]
        );
    };
    let mut other = world.clone();
    let key = other.register(spec(service(1), "other", 50, 1));
    other.settle(&key, EvalTrigger::JobRegister);
    rejects(&other);
    world.edit_node(1, |node| {
        let key = "numa.node0.cores".to_string();
        node.attributes.insert(key, "1-3".to_string());
    });
    rejects(&world);
}
