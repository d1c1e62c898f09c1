//! Draining nodes: allocations migrate one by one, at the deadline all are stopped.

use super::*;
use tumen_model::cluster::node::{DrainLimit, DrainSpec, DrainStatus};
use tumen_model::job::{DiskData, JobType};
use tumen_model::{Eligibility, Timestamp};

fn drain(n: u128, limit: DrainLimit) -> Op {
    drain_with(n, limit, false)
}

pub(super) fn drain_with(n: u128, limit: DrainLimit, ignore_system_jobs: bool) -> Op {
    Op::DrainNode(DrainNode {
        id: node(n).id,
        spec: Some(DrainSpec {
            limit,
            ignore_system_jobs,
        }),
        mark_eligible: false,
        meta: BTreeMap::from([("message".to_string(), "new disk".to_string())]),
    })
}

/// Runs a job with `count` healthy allocations on node 1.
async fn run_healthy_job(cluster: &mut Cluster, count: u32) {
    cluster.client(1).await;
    cluster.register(&job("web", count)).await.unwrap();
    cluster.deployment(DeploymentStatus::Successful).await;
}

/// Waits until node 1 is drained.
pub(super) async fn until_drained(cluster: &Cluster) -> Arc<Node> {
    cluster
        .until("drained", |view| {
            view.node(node(1).id).filter(|n| n.drain.is_none())
        })
        .await
}

#[tokio::test(start_paused = true)]
async fn allocations_migrate_one_by_one_as_their_replacements_become_healthy() {
    let mut cluster = Cluster::boot().await;
    run_healthy_job(&mut cluster, 3).await;
    cluster.client(2).await;
    let clock = cluster.server.ctx.env.clock.clone();
    let start = clock.now();
    let an_hour = DrainLimit::After(Duration::from_secs(3600));
    cluster.op(drain(1, an_hour)).await.unwrap();
    let done = cluster
        .until("drained", |view| {
            let healthy = |a: &&Arc<Allocation>| {
                let known = a.deployment_health.and_then(|h| h.healthy);
                !a.is_server_terminal() && known == Some(true)
            };
            let now = view.allocs().filter(healthy).count();
            assert!(now >= 3, "{}", show(view));
            view.node(node(1).id).filter(|n| n.drain.is_none())
        })
        .await;
    // Each replacement needs ten seconds to become healthy.
    let took = clock.now() - start;
    let quick = Duration::from_secs(30)..Duration::from_secs(60);
    assert!(quick.contains(&took), "{took:?}");
    assert_eq!(done.eligibility, Eligibility::Ineligible);
    let last = done.last_drain.clone().unwrap();
    assert_eq!(last.status, DrainStatus::Complete);
    assert_eq!(last.meta["message"], "new disk");
    let messages: Vec<&str> = done.events.iter().map(|e| e.message.as_str()).collect();
    assert_eq!(
        messages,
        [
            "Node registered",
            "Node drain strategy set",
            "Node drain complete"
        ]
    );
    assert!(done.events[2].details.is_empty());
    let running = cluster.running(3).await;
    assert!(running.iter().all(|a| a.node_id == node(2).id));
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn batch_allocations_stop_at_the_deadline() {
    let mut cluster = Cluster::boot().await;
    cluster.client(1).await;
    let mut batch = job("web", 2);
    batch.spec.kind = JobType::Batch;
    batch.spec.groups[0].update = None;
    batch.spec.groups[0].migrate = None;
    cluster.register(&batch).await.unwrap();
    cluster.running(2).await;
    let started = cluster.server.ctx.now();
    let a_minute = Duration::from_secs(60);
    cluster
        .op(drain(1, DrainLimit::After(a_minute)))
        .await
        .unwrap();
    let done = until_drained(&cluster).await;
    assert!(cluster.server.ctx.now() >= started.plus(a_minute));
    let event = done.events.last().unwrap();
    assert_eq!(event.details["deadline_reached"], "true");
    let view = cluster.raft.store().snapshot();
    assert!(view.allocs().all(|a| a.is_server_terminal()));
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn services_without_a_replacement_stop_at_the_deadline() {
    let mut cluster = Cluster::boot().await;
    run_healthy_job(&mut cluster, 1).await;
    let started = cluster.server.ctx.now();
    let a_minute = Duration::from_secs(60);
    let limit = DrainLimit::After(a_minute);
    cluster.op(drain(1, limit)).await.unwrap();
    until_drained(&cluster).await;
    assert!(cluster.server.ctx.now() >= started.plus(a_minute));
    let view = cluster.raft.store().snapshot();
    assert!(view.allocs().all(|a| a.is_server_terminal()));
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_drain_makes_the_node_eligible_and_a_forced_one_ends_at_once() {
    let mut cluster = Cluster::boot().await;
    run_healthy_job(&mut cluster, 3).await;
    let started = cluster.server.ctx.now();
    cluster.op(drain(1, DrainLimit::Never)).await.unwrap();
    // One allocation should migrate, but there is no other node.
    let waits = |view: &Snapshot| {
        let moving = view.allocs().any(|a| a.is_draining());
        let mut evals = view.evals();
        let blocked = evals.any(|e| e.status == EvalStatus::Blocked);
        (moving && blocked).then_some(())
    };
    cluster.until("one allocation should migrate", waits).await;
    let view = cluster.raft.store().snapshot();
    let before = view.node(node(1).id).unwrap();
    assert_eq!(before.drain.unwrap().deadline, Timestamp::UNSET);

    let cancel = Op::DrainNode(DrainNode {
        id: node(1).id,
        spec: None,
        mark_eligible: true,
        meta: BTreeMap::new(),
    });
    cluster.op(cancel).await.unwrap();
    let eligible = until_drained(&cluster).await;
    assert_eq!(eligible.eligibility, Eligibility::Eligible);
    let last = eligible.last_drain.clone().unwrap();
    assert_eq!(last.status, DrainStatus::Canceled);
    cluster.running(3).await;
    let view = cluster.raft.store().snapshot();
    assert_eq!(view.allocs().count(), 3, "no allocation migrated");

    cluster.op(drain(1, DrainLimit::AtOnce)).await.unwrap();
    let done = until_drained(&cluster).await;
    assert_eq!(
        done.last_drain.clone().unwrap().status,
        DrainStatus::Complete
    );
    let view = cluster.raft.store().snapshot();
    assert!(view.allocs().all(|a| a.is_server_terminal()));
    let took = cluster.server.ctx.now().since(started);
    assert!(took < Duration::from_secs(15), "{took:?}");
    cluster.stop().await;
}

/// Allocations whose data migrates stop first, but still one by one.
#[tokio::test(start_paused = true)]
async fn allocations_that_move_their_data_migrate_one_by_one() {
    let mut cluster = super::system_jobs::boot().await;
    cluster.client(1).await;
    let mut web = job("web", 3);
    web.spec.groups[0].disk_data = DiskData {
        sticky: true,
        migrate: true,
    };
    cluster.register(&web).await.unwrap();
    cluster.deployment(DeploymentStatus::Successful).await;
    cluster.client(2).await;
    let an_hour = DrainLimit::After(Duration::from_secs(3600));
    cluster.op(drain(1, an_hour)).await.unwrap();
    cluster
        .until("drained", |view| {
            let healthy = |a: &&Arc<Allocation>| {
                let known = a.deployment_health.and_then(|h| h.healthy);
                !a.is_server_terminal() && known == Some(true)
            };
            let now = view.allocs().filter(healthy).count();
            assert!(now >= 2, "{}", show(view));
            view.node(node(1).id).filter(|n| n.drain.is_none())
        })
        .await;
    let running = cluster.running(3).await;
    assert!(running.iter().all(|a| a.node_id == node(2).id));
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_drain_waits_for_tasks_that_are_still_ending() {
    let mut cluster = Cluster::boot().await;
    run_healthy_job(&mut cluster, 1).await;
    let alloc = cluster.running(1).await.remove(0);
    // From now on, the test reports for the client.
    cluster.stop_clients().await;
    let an_hour = DrainLimit::After(Duration::from_secs(3600));
    cluster.op(drain(1, an_hour)).await.unwrap();
    cluster.register(&job("web", 0)).await.unwrap();
    let stopped = |view: &Snapshot| view.alloc(alloc.id).filter(|a| a.is_server_terminal());
    cluster.until("stopped", stopped).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    let view = cluster.raft.store().snapshot();
    assert!(view.node(node(1).id).unwrap().drain.is_some());

    let from = NodeCredentials {
        node: node(1).id,
        secret: node(1).secret,
    };
    let ended = vec![update(&alloc, AllocClientStatus::Complete)];
    cluster
        .op(Op::UpdateAllocs(from, ended.into()))
        .await
        .unwrap();
    assert_eq!(until_drained(&cluster).await.status, NodeStatus::Ready);
    cluster.stop().await;
}
