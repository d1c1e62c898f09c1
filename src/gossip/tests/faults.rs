//! Network and machine faults: no healthy member may be declared failed.

use super::*;

/// Checks for this long that every node sees all others as alive.
async fn all_stay_alive(world: &SimWorld, nodes: &[Node], time: Duration) {
    let clock = world.env("observer").clock;
    let end = clock.now() + time;
    while clock.now() < end {
        clock.sleep(Duration::from_millis(500)).await;
        for node in nodes {
            let members = node.gossip.members().borrow().clone();
            for other in nodes {
                let seen = status(&members, other);
                let (name, by) = (&other.name, &node.name);
                assert_eq!(seen, Some(MemberStatus::Alive), "{name} as seen by {by}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn packet_loss_alone_fails_no_member() {
    let world = SimWorld::new(7);
    let nodes = cluster(&world, 8).await;
    world.network().lose(20);
    all_stay_alive(&world, &nodes, Duration::from_secs(600)).await;
    for node in &nodes {
        assert_eq!(counted(node, "tumen.gossip.renewals", ""), 0.0);
        assert!(!*node.gossip.udp_blocked().borrow());
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_without_inbound_udp_stays_alive() {
    let world = SimWorld::new(14);
    let nodes = cluster(&world, 5).await;
    world.network().block_udp("m3");
    all_stay_alive(&world, &nodes, Duration::from_secs(120)).await;
    assert!(counted(&nodes[2], "tumen.gossip.relays", "answered") > 0.0);
    let blocked = nodes.iter().map(|n| *n.gossip.udp_blocked().borrow());
    assert_eq!(
        blocked.collect::<Vec<_>>(),
        [false, false, true, false, false]
    );
    let change = |record: &mut MemberRecord| record.build = "next".to_owned();
    nodes[0].gossip.update(change).await.unwrap();
    let id = nodes[0].id;
    let news = |m: &Members| m[&id].record.build == "next";
    sees(&world, &nodes[2], "the update", news).await;
}

#[tokio::test(start_paused = true)]
async fn a_disconnected_member_suspects_no_member_on_return() {
    for seconds in [5, 20, 60, 300] {
        let world = SimWorld::new(15 + seconds);
        let nodes = cluster(&world, 8).await;
        let (rest, lost) = (&nodes[..7], &nodes[7]);
        for number in 1..=7 {
            world.network().cut("m8", &format!("m{number}"));
        }
        all_stay_alive(&world, rest, Duration::from_secs(seconds)).await;
        world.network().heal_all();
        let clock = world.env("observer").clock;
        let healed = clock.now();
        while !nodes
            .iter()
            .all(|node| alive(&node.gossip.members().borrow()) == 8)
        {
            all_stay_alive(&world, rest, Duration::from_millis(500)).await;
            let took = clock.now() - healed;
            let view = lost.gossip.members().borrow().clone();
            assert!(
                took < Duration::from_secs(60),
                "after {seconds} s: {view:#?}"
            );
        }
        all_stay_alive(&world, &nodes, Duration::from_secs(30)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn both_sides_of_a_healed_partition_find_each_other() {
    let world = SimWorld::new(6);
    let nodes = cluster(&world, 6).await;
    let across = || (1..=3).flat_map(|a| (4..=6).map(move |b| (format!("m{a}"), format!("m{b}"))));
    for (a, b) in across() {
        world.network().cut(&a, &b);
    }
    for node in &nodes {
        sees(&world, node, "the split", |m| alive(m) == 3).await;
    }
    world.network().heal_all();
    for node in &nodes {
        sees(&world, node, "the other half", |m| alive(m) == 6).await;
    }
}

/// Fifty agents join at once through one member; then agents crash, and then a machine, which no
/// longer responds.
#[tokio::test(start_paused = true)]
async fn fifty_members_find_each_other_and_detect_every_failure() {
    let world = SimWorld::new(10);
    let mut nodes = Vec::new();
    for number in 1..=50 {
        nodes.push(node(&world, number).await);
    }
    let clock = world.env("observer").clock;
    let all_see = async |nodes: &[Node], what: &str, count: usize, limit: f64| {
        let start = clock.now();
        for node in nodes {
            sees(&world, node, what, |m| alive(m) == count).await;
        }
        let took = (clock.now() - start).as_secs_f64();
        assert!(took <= limit, "{what}: {took} s");
    };
    let seed = [nodes[0].addr];
    futures_util::future::join_all(nodes[1..].iter().map(|node| node.gossip.join(&seed))).await;
    all_see(&nodes, "all", 50, 2.0).await;
    for left in (45..50).rev() {
        let dead = nodes.pop().unwrap();
        world.network().crash(&format!("m{}", left + 1));
        dead.task.cancel();
        all_see(&nodes, "the death of an agent", left, 4.0).await;
    }
    world.network().power_off("m45");
    nodes.pop();
    all_see(&nodes, "the death of a machine", 44, 6.0).await;
}

#[tokio::test(start_paused = true)]
async fn echoes_tell_a_lossy_link_from_one_without_udp() {
    let world = SimWorld::new(31);
    let nodes = cluster(&world, 2).await;
    let largest = async || nodes[0].gossip.largest_packet(nodes[1].addr, 1500).await;
    world.network().lose(10);
    for _ in 0..20 {
        assert_eq!(largest().await.unwrap(), Some(1500));
    }
    world.network().block_udp("m2");
    assert_eq!(largest().await.unwrap(), None);
}
