//! Preemption: important jobs evict allocations of less important ones if no node has room.

use std::sync::Arc;

use super::world::*;
use tumen_model::job::JobSpec;
use tumen_model::scheduling::view::Preemption;
use tumen_model::*;

/// A job with this name, priority and memory.
fn spec(of: JobSpec, id: &str, priority: u8, memory_mb: u32) -> JobSpec {
    let mut spec = of;
    spec.id = id.into();
    spec.priority = priority;
    spec.groups[0].tasks[0].resources.memory_mb = memory_mb;
    spec
}

fn run(world: &mut World, spec: JobSpec) -> (JobKey, crate::ScheduleResult) {
    let key = world.register(spec);
    let outcome = world.settle(&key, EvalTrigger::JobRegister);
    (key, outcome)
}

fn evicted(world: &World) -> Vec<String> {
    let evicted = world.allocs.values().filter(|a| a.preempted_by.is_some());
    let mut names: Vec<String> = evicted.map(|a| a.name.clone()).collect();
    names.sort();
    names
}

#[test]
fn a_system_job_evicts_the_least_important_and_as_few_as_possible() {
    let mut world = World::new(1);
    for (id, priority, memory) in [
        ("low-small", 20, 500),
        ("low-large", 20, 1500),
        ("middle", 45, 1000),
        ("high", 50, 1000),
    ] {
        run(&mut world, spec(service(1), id, priority, memory));
    }
    world.clients();
    let agent = spec(system(), "agent", 55, 1000);
    let (_, outcome) = run(&mut world, agent.clone());
    assert_eq!(evicted(&world), ["low-large.app[0]"]);
    assert_eq!(outcome.annotations["app"].preemptions, 1);
    assert!(outcome.failed_placements.is_empty());
    let victim = &outcome.evicted[0];
    let new = world.named("agent.app[0]");
    assert_eq!(new.preempted, [victim.id]);
    let stop = &outcome.plan.stops[&victim.node_id][0];
    assert_eq!(stop.preempted_by, Some(new.id));
    assert_eq!(
        stop.description,
        format!("Preempted by alloc ID {}", new.id)
    );

    // Its job is evaluated, and places it where there is room.
    let again = &outcome.follow_ups[0];
    assert_eq!(
        (again.trigger, again.job_id.as_str()),
        (EvalTrigger::Preemption, "low-large")
    );
    world.clients();
    world.add(node(2));
    world.settle_eval(again);
    let moved = world.named("low-large.app[0]");
    assert_eq!((&*moved.node_name, moved.previous), ("n2", Some(victim.id)));
}

#[test]
fn jobs_of_similar_priority_are_safe() {
    let mut world = World::new(1);
    run(&mut world, spec(service(1), "web", 50, 3500));
    let (_, outcome) = run(&mut world, spec(system(), "agent", 59, 1000));
    assert_eq!(outcome.failed_placements["app"].count, 1);
    assert!(evicted(&world).is_empty());
}

#[test]
fn other_job_types_evict_only_if_the_configuration_says_so() {
    let mut world = World::new(3);
    for (id, priority) in [("a", 40), ("b", 20), ("c", 30)] {
        run(&mut world, spec(service(1), id, priority, 3500));
    }
    world.clients();
    let important = spec(service(1), "important", 90, 1000);
    let (key, outcome) = run(&mut world, important);
    assert_eq!(outcome.failed_placements["app"].count, 1);
    world.config.preemption = Preemption {
        service: true,
        ..Preemption::default()
    };
    world.settle(&key, EvalTrigger::JobRegister);
    assert_eq!(evicted(&world), ["b.app[0]"]);
}

#[test]
fn a_port_is_taken_from_its_holder() {
    let mut world = World::new(1);
    let with_port = |mut spec: JobSpec| {
        spec.groups[0].networks = vec![network(&[("http", 8080)])];
        spec
    };
    run(&mut world, spec(service(2), "other", 10, 100));
    run(&mut world, with_port(spec(service(1), "holder", 20, 100)));
    world.clients();
    let agent = with_port(spec(system(), "agent", 50, 100));
    let (_, outcome) = run(&mut world, agent);
    assert_eq!(evicted(&world), ["holder.app[0]"]);
    let new: &Arc<Allocation> = &world.named("agent.app[0]");
    assert_eq!(new.resources.ports[0].value, 8080);
    assert!(outcome.blocked.is_none());
}
