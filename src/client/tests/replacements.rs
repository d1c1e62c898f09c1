//! Allocations that replace others on the same node.

use super::*;

/// The predecessor takes longer to end than the new allocation may take to become healthy.
#[tokio::test(start_paused = true)]
async fn the_health_deadline_begins_when_the_predecessor_has_ended() {
    let node = TestNode::new(23);
    let (_client, _token) = node.start_client().await;
    let old = alloc(1, "service", json!({"kill_after": "4s"}));
    node.servers.place(old.clone());
    node.until(old.id, AllocClientStatus::Running).await;
    let mut new = alloc(2, "service", json!({}));
    new.previous = Some(old.id);
    let update = Arc::make_mut(&mut new.job).spec.groups[0].update.as_mut();
    let update = update.expect("services have an update block");
    update.min_healthy_time = Duration::from_secs(1);
    update.healthy_deadline = Duration::from_secs(2);
    node.servers.place(stopped(&old));
    node.servers.place(new.clone());
    let decided = |s: &ServerState| s.updates.get(&new.id).is_some_and(|u| u.healthy.is_some());
    node.servers
        .until(&node.env, "the health is known", decided)
        .await;
    let healthy = node.servers.state.lock().updates[&new.id].healthy;
    assert!(healthy.is_some_and(|(healthy, _)| healthy), "{healthy:?}");
}

/// The replacement needs the port of the allocation that it replaces.
#[tokio::test(start_paused = true)]
async fn a_replacement_waits_until_its_predecessor_is_finished() {
    let node = TestNode::new(5);
    let (_client, _token) = node.start_client().await;
    let old = alloc(1, "service", json!({"kill_after": "3s"}));
    node.servers.place(old.clone());
    let servers = &node.servers;
    node.until(old.id, AllocClientStatus::Running).await;

    let new = Allocation {
        previous: Some(old.id),
        ..alloc(2, "service", json!({}))
    };
    servers.place(stopped(&old));
    servers.place(new.clone());
    node.until(new.id, AllocClientStatus::Running).await;
    let state = servers.state.lock();
    let order: Vec<_> = state
        .history
        .iter()
        .filter(|(_, s)| *s != AllocClientStatus::Pending)
        .collect();
    let ended = order
        .iter()
        .position(|e| **e == (old.id, AllocClientStatus::Complete))
        .unwrap();
    let began = order
        .iter()
        .position(|e| **e == (new.id, AllocClientStatus::Running))
        .unwrap();
    assert!(ended < began, "{order:?}");
}

/// Allocations are saved in the order of their random ids.
#[tokio::test(start_paused = true)]
async fn a_replacement_waits_for_its_predecessor_after_a_restart_of_the_agent() {
    let node = TestNode::new(20);
    let (client, token) = node.start_client().await;
    let old = alloc(2, "service", json!({"kill_after": "4s"}));
    node.servers.place(old.clone());
    let servers = &node.servers;
    node.until(old.id, AllocClientStatus::Running).await;
    let new = Allocation {
        previous: Some(old.id),
        create_index: old.create_index + 1,
        ..alloc(1, "service", json!({}))
    };
    servers.place(stopped(&old));
    servers.place(new.clone());
    node.until(new.id, AllocClientStatus::Pending).await;
    token.cancel();
    client.detach().await;

    let (_client, _token) = node.start_client().await;
    node.until(new.id, AllocClientStatus::Running).await;
    let state = servers.state.lock();
    assert!(is(old.id, AllocClientStatus::Complete)(&state));
}

/// The servers may replace the allocations that an agent removes before it ends.
#[tokio::test(start_paused = true)]
async fn nothing_starts_once_all_allocations_are_being_removed() {
    let node = TestNode::new(1);
    let (client, _token) = node.start_client().await;
    client.allocs.remove_all().await;
    let late = alloc(1, "service", json!({}));
    client.allocs.start(Arc::new(late.clone()));
    assert!(client.allocs.state(late.id).is_none());
}
