//! System jobs: nodes that join or return run them, and drains stop them last.

use super::drain::{drain_with, until_drained};
use super::*;
use tumen_model::cluster::node::DrainLimit;
use tumen_model::job::JobType;
use tumen_state::Snapshot;

fn system(kind: JobType) -> Job {
    let mut job = job("web", 1);
    job.spec.kind = kind;
    let group = &mut job.spec.groups[0];
    group.migrate = None;
    group.reschedule.unlimited = false;
    if kind.is_batch() {
        group.update = None;
    }
    job
}

/// A cluster at the newest format level.
pub(super) async fn boot() -> Cluster {
    let cluster = Cluster::boot().await;
    let raise = Change::RaiseLevel(uuid::Uuid::from_u128(1));
    let command = Command {
        level: Level::NEWEST,
        ..Command::new(Timestamp(1), raise)
    };
    cluster.raft.propose(command).await.unwrap();
    cluster
}

fn node_evals(view: &Snapshot) -> usize {
    let evals = view.evals();
    evals
        .filter(|e| e.trigger == EvalTrigger::NodeUpdate)
        .count()
}

#[tokio::test(start_paused = true)]
async fn nodes_that_join_run_the_job() {
    let mut cluster = boot().await;
    cluster.register(&system(JobType::System)).await.unwrap();
    cluster.deployment(DeploymentStatus::Successful).await;
    let waits = cluster.raft.store().snapshot();
    assert_eq!(waits.job(&key()).unwrap().status, JobStatus::Running);
    for n in 1..=3 {
        cluster.client(n).await;
        let running = cluster.running(n as usize).await;
        assert!(running.iter().any(|a| a.node_id == node(n).id));
    }
    cluster.stop().await;
}

/// One evaluation covers all nodes that registered since the last one.
#[tokio::test(start_paused = true)]
async fn many_nodes_need_few_evaluations() {
    let cluster = boot().await;
    cluster.register(&system(JobType::System)).await.unwrap();
    let nodes = (1..=300).map(|n| {
        let cluster = &cluster;
        async move {
            let op = Op::RegisterNode(Box::new(node(n)));
            cluster.op(op).await.unwrap();
        }
    });
    futures_util::future::join_all(nodes).await;
    let placed = |view: &Snapshot| (view.allocs().count() == 300).then(|| node_evals(view));
    let evals = cluster.until("on every node", placed).await;
    assert!(evals <= 30, "{evals} evaluations");
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_drain_stops_system_allocations_last_or_leaves_them() {
    for ignored in [false, true] {
        let mut cluster = boot().await;
        cluster.client(1).await;
        cluster.register(&system(JobType::System)).await.unwrap();
        let mut work = system(JobType::Sysbatch);
        work.spec.id = "work".into();
        cluster.register(&work).await.unwrap();
        cluster.running(2).await;
        let a_minute = DrainLimit::After(Duration::from_secs(60));
        cluster.op(drain_with(1, a_minute, ignored)).await.unwrap();
        cluster
            .until("the others stop", |view| {
                let (system, work) = (live(view, "web"), live(view, "work"));
                assert!(system == 1 || work == 0, "{}", show(view));
                (work == 0).then_some(())
            })
            .await;
        until_drained(&cluster).await;
        let view = cluster.raft.store().snapshot();
        assert_eq!(live(&view, "web"), usize::from(ignored));
        cluster.stop().await;
    }
}

fn live(view: &Snapshot, job: &str) -> usize {
    let allocs = view.allocs_of_job(&JobKey::new("default", job));
    allocs.iter().filter(|a| !a.is_server_terminal()).count()
}
