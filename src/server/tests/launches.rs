//! Jobs that launch others. The simulated clock starts at 2030-01-01T00:00:00Z.

use super::*;
use tumen_model::job::parameterized::{Parameterized, PayloadRule};
use tumen_model::{ChildCounts, JobType, Level, Periodic, Timestamp};

/// 2030-01-01T00:00:00Z, in seconds.
const START: i64 = 1_893_456_000;

/// A cluster that knows jobs that launch others.
async fn boot() -> Cluster {
    let cluster = Cluster::boot().await;
    let raise = Command {
        level: Level::NEWEST,
        ..Command::new(Timestamp(1), Change::RaiseLevel(uuid::Uuid::from_u128(1)))
    };
    cluster.raft.propose(raise).await.unwrap();
    cluster
}

pub(super) fn batch(id: &str) -> Job {
    let mut job = job(id, 1);
    job.spec.kind = JobType::Batch;
    let group = &mut job.spec.groups[0];
    (group.update, group.migrate) = (None, None);
    job
}

/// Launched every minute.
pub(super) fn periodic(prohibit_overlap: bool) -> Job {
    let mut job = batch("web");
    job.spec.periodic = Some(Periodic {
        enabled: true,
        cron: String::new(),
        crons: vec!["* * * * *".to_string()],
        prohibit_overlap,
        time_zone: "UTC".to_string(),
    });
    job
}

/// The seconds after the start at which the children were launched, according to their ids.
pub(super) fn launches(view: &Snapshot) -> Vec<i64> {
    let children = view.job_rows().map(|(_, row)| &row.versions[0]);
    let children = children.filter(|job| job.spec.parent.is_some());
    let seconds = children.map(|job| {
        let id = job.spec.id.as_str().strip_prefix("web/periodic-").unwrap();
        id.parse::<i64>().unwrap() - START
    });
    seconds.collect()
}

impl Cluster {
    async fn sleep_until(&self, second: i64) {
        let wait = Timestamp((START + second) * 1_000_000_000).since(self.server.ctx.now());
        self.server.ctx.env.clock.sleep(wait).await;
    }

    fn launches(&self) -> Vec<i64> {
        launches(&self.server.ctx.snapshot())
    }
}

#[tokio::test(start_paused = true)]
async fn each_scheduled_time_is_launched_once() {
    let mut cluster = boot().await;
    cluster.client(1).await;
    let CallResponse::Registered { eval, .. } = cluster.register(&periodic(false)).await.unwrap()
    else {
        panic!("not registered");
    };
    assert_eq!(eval, None);
    cluster.sleep_until(59).await;
    assert_eq!(cluster.launches(), [0; 0]);
    cluster.sleep_until(185).await;
    assert_eq!(cluster.launches(), [60, 120, 180]);
    cluster.running(3).await;

    // The newest of the launches that were missed without a leader is made up for.
    cluster.sleep_until(215).await; // the client has reported all
    cluster.raft.lead(false);
    cluster.sleep_until(485).await;
    cluster.raft.lead(true);
    cluster.sleep_until(545).await;
    assert_eq!(cluster.launches(), [60, 120, 180, 480, 540]);

    let Body::Summary(Some(summary)) = cluster.read(Read::JobSummary(key())).await.body else {
        panic!("no summary");
    };
    let running = ChildCounts {
        running: 5,
        ..ChildCounts::default()
    };
    assert_eq!(summary.children, running);
    let parent = cluster.server.ctx.snapshot().job(&key()).unwrap();
    assert_eq!(parent.status, JobStatus::Running);

    // A stopped job launches nothing, and its children continue.
    let op = DeregisterJob {
        key: key(),
        purge: false,
        no_shutdown_delay: false,
    };
    let stop = Op::DeregisterJob {
        op,
        eval_priority: 0,
    };
    cluster.op(stop).await.unwrap();
    cluster.sleep_until(700).await;
    assert_eq!(cluster.launches().len(), 5);
    cluster.running(5).await;
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn overlapping_launches_are_skipped_unless_forced() {
    let mut cluster = boot().await;
    cluster.client(1).await;
    cluster.register(&periodic(true)).await.unwrap();
    cluster.sleep_until(185).await;
    assert_eq!(cluster.launches(), [60]);
    // A retried request launches it once.
    cluster.retried(Op::LaunchPeriodicJob(key())).await;
    assert_eq!(cluster.launches(), [60, 185]);
    cluster.op(Op::LaunchPeriodicJob(key())).await.unwrap();
    assert_eq!(cluster.launches(), [60, 184, 185]);

    // A skipped launch is not made up for when the others have ended.
    for second in [60, 184, 185] {
        let id = format!("web/periodic-{}", START + second);
        let op = DeregisterJob {
            key: JobKey::new("default", id),
            purge: false,
            no_shutdown_delay: false,
        };
        let stop = Op::DeregisterJob {
            op,
            eval_priority: 0,
        };
        cluster.op(stop).await.unwrap();
    }
    cluster.sleep_until(239).await;
    assert_eq!(cluster.launches().len(), 3);
    cluster.sleep_until(241).await;
    assert_eq!(cluster.launches(), [60, 184, 185, 240]);
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_changed_schedule_begins_now() {
    let cluster = boot().await;
    let mut job = periodic(false);
    let set = |job: &mut Job, cron: &str| {
        job.spec.periodic.as_mut().unwrap().crons = vec![cron.to_string()];
    };
    set(&mut job, "0 1 * * *");
    cluster.register(&job).await.unwrap();
    cluster.sleep_until(2 * 3600).await;
    assert_eq!(cluster.launches(), [3600]);
    set(&mut job, "30 1 * * *");
    cluster.register(&job).await.unwrap();
    cluster.sleep_until(2 * 3600 + 60).await;
    assert_eq!(cluster.launches(), [3600]);

    let error = |result: Result<CallResponse, ApiError>| result.unwrap_err().to_string();
    let other = cluster.register(&batch("web")).await;
    assert_eq!(
        error(other),
        "cannot update periodic job to being non-periodic"
    );
    let evaluate = Op::EvaluateJob(EvaluateJob {
        key: key(),
        force_reschedule: false,
    });
    assert_eq!(
        error(cluster.op(evaluate).await),
        "can't evaluate periodic job"
    );
    cluster.register(&batch("once")).await.unwrap();
    let force = Op::LaunchPeriodicJob(JobKey::new("default", "once"));
    let refused = error(cluster.op(force).await);
    assert_eq!(refused, "can't force launch non-periodic job");
    cluster.stop().await;
}

fn parameterized(memory_mb: u32) -> Job {
    let mut job = batch("web");
    job.spec.groups[0].tasks[0].resources.memory_mb = memory_mb;
    job.spec.parameterized = Some(Parameterized {
        payload: PayloadRule::Optional,
        meta_required: vec!["name".to_string()],
        meta_optional: Vec::new(),
    });
    job
}

fn dispatch(name: &str, token: &str) -> Op {
    Op::DispatchJob(Box::new(DispatchJob {
        key: key(),
        payload: "hi".into(),
        meta: BTreeMap::from([("name".to_string(), name.to_string())]),
        idempotency_token: token.to_string(),
        id_prefix: "my".to_string(),
        priority: 60,
    }))
}

#[tokio::test(start_paused = true)]
async fn each_dispatch_creates_a_job_unless_its_token_is_known() {
    let mut cluster = boot().await;
    cluster.client(1).await;
    cluster.register(&parameterized(256)).await.unwrap();
    let send = async |op: Op| match cluster.op(op).await.unwrap() {
        CallResponse::Dispatched((_, dispatched)) => dispatched,
        other => panic!("{other:?}"),
    };
    let first = send(dispatch("a", "t1")).await;
    let again = send(dispatch("b", "t1")).await;
    assert_eq!((&again.job, again.eval), (&first.job, None));
    let other = send(dispatch("c", "")).await;
    assert_ne!(other.job, first.job);
    cluster.retried(dispatch("d", "")).await;
    cluster.running(3).await;

    let view = cluster.server.ctx.snapshot();
    let child = view
        .job(&JobKey::new("default", first.job.clone()))
        .unwrap();
    let id = first.job.as_str();
    assert!(id.starts_with("web/dispatch-my-1893456"), "{id}");
    assert_eq!(
        (child.spec.meta["name"].as_str(), child.spec.priority),
        ("a", 60)
    );
    assert_eq!(child.spec.dispatch.as_ref().unwrap().payload, "hi");
    assert_eq!(view.children(&key()).running, 3);
    cluster.stop().await;
}

/// The node has room for two at a time. Each time one ends, only a few of the others are tried.
#[tokio::test(start_paused = true)]
async fn a_long_queue_of_dispatches_is_not_evaluated_again_and_again() {
    const QUEUED: usize = 300;
    let mut cluster = boot().await;
    cluster.client(1).await;
    let total = cluster.server.ctx.snapshot().nodes()[0]
        .available()
        .memory_mb;
    cluster
        .register(&parameterized(u32::try_from(total / 2).unwrap()))
        .await
        .unwrap();
    for n in 0..QUEUED {
        cluster.op(dispatch(&n.to_string(), "")).await.unwrap();
    }
    let blocked = |view: &Snapshot| view.blocked_evals_len();
    let wait = |count: usize| move |view: &Snapshot| (blocked(view) == count).then_some(());
    cluster.until("all others wait", wait(QUEUED - 2)).await;
    let before = cluster.server.ctx.snapshot().index();
    for n in 1..=5 {
        let running = cluster.running(2).await;
        let op = DeregisterJob {
            key: running[0].job_key(),
            purge: false,
            no_shutdown_delay: false,
        };
        let stop = Op::DeregisterJob {
            op,
            eval_priority: 0,
        };
        cluster.op(stop).await.unwrap();
        cluster
            .until("the next one is placed", wait(QUEUED - 2 - n))
            .await;
    }
    let changes = cluster.server.ctx.snapshot().index() - before;
    assert!(changes < 400, "{changes} changes for 5 placements");
    cluster.stop().await;
}
