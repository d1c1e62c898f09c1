//! Lists: the kept list of jobs, and parts of others.

use super::*;
use tumen_rpc::api::{JobList, Part};

async fn jobs(cluster: &Cluster, namespace: Option<&str>) -> Arc<JobList> {
    let namespace = namespace.map(Into::into);
    let Body::Jobs(jobs) = cluster.read(Read::Jobs { namespace }).await.body else {
        panic!("no jobs");
    };
    jobs
}

/// Only what has changed is made anew, and it is the same as the summary of the job alone.
#[tokio::test(start_paused = true)]
async fn the_list_of_jobs_follows_every_change() {
    let mut cluster = Cluster::boot().await;
    for name in ["b", "web", "z"] {
        let mut waiting = job(name, 2);
        waiting.spec.groups[0].update = None;
        cluster.register(&waiting).await.unwrap();
    }
    let blocked = |view: &Snapshot| (view.blocked_evals_len() == 3).then_some(());
    cluster.until("three blocked", blocked).await;
    let before = jobs(&cluster, None).await;
    assert!(Arc::ptr_eq(&before, &jobs(&cluster, None).await));
    assert_eq!(before[1].1.groups["web"].queued, 2);

    let mut changed = job("web", 3);
    changed.spec.groups[0].update = None;
    cluster.register(&changed).await.unwrap();
    let waits = |view: &Snapshot| {
        let row = view.job_row(&key())?;
        (row.queued.get("web") == Some(&3)).then_some(())
    };
    cluster.until("another one queued", waits).await;
    let after = jobs(&cluster, None).await;
    let same = before.iter().zip(after.iter());
    let same = same.map(|((_, old), (_, new))| Arc::ptr_eq(old, new));
    assert_eq!(same.collect::<Vec<_>>(), [true, false, true]);
    assert_eq!(after[1].1.groups["web"].queued, 3);

    cluster.client(1).await;
    cluster.running(7).await;
    for (job, summary) in jobs(&cluster, None).await.iter() {
        let alone = cluster.read(Read::JobSummary(job.key())).await.body;
        assert_eq!(alone, Body::Summary(Some((**summary).clone())));
        let running = summary.groups.values().map(|g| g.running).sum::<u32>();
        assert_eq!(running, job.spec.groups[0].count);
    }
    assert_eq!(jobs(&cluster, Some("default")).await.len(), 3);
    assert!(jobs(&cluster, Some("other")).await.is_empty());
    cluster.stop().await;
}

/// Pages of a list are the same as the list.
#[tokio::test(start_paused = true)]
async fn parts_of_a_list_follow_each_other() {
    let mut cluster = Cluster::boot().await;
    cluster.client(1).await;
    for name in ["web", "a", "b"] {
        let mut small = job(name, 3);
        small.spec.groups[0].update = None;
        cluster.register(&small).await.unwrap();
    }
    let mut all = cluster.running(9).await;
    all.sort_by_key(|alloc| (alloc.create_index, alloc.id));
    for reverse in [false, true] {
        let (mut start, mut found) = (None, Vec::new());
        loop {
            let part = Some(Part {
                start,
                reverse,
                limit: 4,
            });
            let query = Query {
                part,
                ..Query::now(Read::Allocs { namespace: None })
            };
            let Body::Allocs(mut rows) = cluster.server.read(query).await.unwrap().body else {
                panic!("no allocations");
            };
            // The last row starts the next part.
            let next = (rows.len() == 4).then(|| rows.pop().unwrap());
            found.extend(rows);
            start = next.map(|next| (next.create_index, next.id.0));
            if start.is_none() {
                break;
            }
        }
        assert_eq!(found, all);
        all.reverse();
    }
    cluster.stop().await;
}
