//! Quotas: jobs beyond them wait, and go on when there is room.

use super::namespaces::{boot, in_team, put, team};
use super::*;
use tumen_model::namespace::{NamespaceSpec, NamespaceWrite};
use tumen_model::quota::{Quota, QuotaAmounts};
use tumen_model::scheduling::why::{Subject, Why};

/// Limits the memory.
fn quota(memory_mb: i64) -> Op {
    Op::ChangeNamespace(Box::new(NamespaceWrite::PutQuota(Quota {
        name: "small".to_string(),
        limit: QuotaAmounts {
            memory_mb,
            ..QuotaAmounts::default()
        },
        ..Quota::default()
    })))
}

async fn why(cluster: &Cluster, job: &Job) -> Why {
    match cluster
        .read(Read::Explain(Subject::Job(job.key())))
        .await
        .body
    {
        Body::Why(Some(why)) => *why,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_beyond_its_quota_waits_until_there_is_room() {
    let mut cluster = boot().await;
    cluster.client(1).await;
    cluster.op(quota(600)).await.unwrap();
    let limited = NamespaceSpec {
        quota: "small".to_string(),
        ..team()
    };
    cluster.op(put(limited)).await.unwrap();
    // Each instance needs 256 MB.
    let (first, second) = (in_team("first", 2), in_team("second", 2));
    cluster.register(&first).await.unwrap();
    cluster.running(2).await;
    cluster.register(&second).await.unwrap();
    let blocked = |view: &Snapshot| {
        let mut evals = view.evals_of_job(&second.key()).into_iter();
        evals.find(|eval| eval.status == EvalStatus::Blocked)
    };
    let eval = cluster.until("blocked", blocked).await;
    let hit = eval.failed_groups["web"].quota.clone().unwrap();
    assert_eq!(hit.exhausted, ["memory exhausted (768 needed > 600 limit)"]);
    let explained = why(&cluster, &second).await;
    assert!(
        explained
            .summary
            .contains("2 instances are beyond the quota"),
        "{explained:?}"
    );
    assert!(explained.groups[0].reasons[0].contains(&hit.exhausted[0]));
    assert_eq!(explained.next[0].command, "tumen quota status small");

    // Another namespace is not limited.
    cluster.register(&job("free", 2)).await.unwrap();
    cluster.running(4).await;
    cluster.op(quota(800)).await.unwrap();
    cluster.running(5).await;
    let stop = Op::DeregisterJob {
        op: DeregisterJob {
            key: first.key(),
            purge: false,
            no_shutdown_delay: false,
        },
        eval_priority: 0,
    };
    cluster.op(stop).await.unwrap();
    let moved = |view: &Snapshot| {
        let running = with_status(view, AllocClientStatus::Running);
        let second = running.iter().filter(|a| a.job_key() == second.key());
        (second.count() == 2).then_some(())
    };
    cluster.until("the second job runs", moved).await;
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn an_update_needs_no_more_than_the_old_version_had() {
    let mut cluster = boot().await;
    cluster.client(1).await;
    cluster.op(quota(512)).await.unwrap();
    let limited = NamespaceSpec {
        quota: "small".to_string(),
        ..team()
    };
    cluster.op(put(limited)).await.unwrap();
    let mut job = in_team("web", 2);
    cluster.register(&job).await.unwrap();
    cluster.running(2).await;
    job.spec.groups[0].tasks[0].env = BTreeMap::from([("A".to_string(), "b".to_string())]);
    cluster.register(&job).await.unwrap();
    let updated = |view: &Snapshot| {
        let running = with_status(view, AllocClientStatus::Running);
        (running.len() == 2 && running.iter().all(|a| a.job.version == 1)).then_some(())
    };
    cluster.until("both are updated", updated).await;
    cluster.stop().await;
}
