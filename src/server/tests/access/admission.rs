//! Every way by which a job starts goes through admission.

use super::*;
use crate::tests::launches::{batch, launches, periodic};
use crate::tests::namespaces;
use tumen_model::job::parameterized::{Dispatch, Parameterized, PayloadRule};
use tumen_model::namespace::{NamespaceCapabilities, NamespaceSpec};
use tumen_model::volume::VolumeRequest;

fn parameterized(id: &str) -> Job {
    let mut job = batch(id);
    job.spec.parameterized = Some(Parameterized {
        payload: PayloadRule::Optional,
        meta_required: Vec::new(),
        meta_optional: Vec::new(),
    });
    job
}

fn dispatch(id: &str) -> Op {
    Op::DispatchJob(Box::new(DispatchJob {
        key: JobKey::new("default", id),
        payload: "x".into(),
        meta: BTreeMap::new(),
        idempotency_token: String::new(),
        id_prefix: String::new(),
        priority: 0,
    }))
}

fn revert(key: JobKey, version: u64) -> Op {
    Op::RevertJob(RevertJob {
        key,
        version,
        enforce_version: None,
    })
}

/// Threat: forged-parent
#[tokio::test(start_paused = true)]
async fn a_job_does_not_choose_its_parent() {
    let cluster = Cluster::boot().await;
    cluster.raise_level().await;
    let origin = |key: &JobKey| {
        let spec = cluster
            .raft
            .store()
            .snapshot()
            .job(key)
            .unwrap()
            .spec
            .clone();
        (spec.parent, spec.dispatch.is_some())
    };
    let mut guest = batch("guest");
    guest.spec.parent = Some("pay".into());
    guest.spec.dispatch = Some(Dispatch {
        payload: "x".into(),
        idempotency_token: String::new(),
    });
    cluster.register(&guest).await.unwrap();
    assert_eq!(origin(&guest.key()), (None, false));

    cluster.register(&parameterized("pay")).await.unwrap();
    let Ok(CallResponse::Dispatched((_, child))) = cluster.op(dispatch("pay")).await else {
        panic!("nothing was dispatched");
    };
    let key = JobKey::new("default", child.job.as_str());
    let mut child = (*cluster.raft.store().snapshot().job(&key).unwrap()).clone();
    cluster.register(&child).await.unwrap();
    assert_eq!(origin(&key), (Some("pay".into()), true));
    child.spec.groups[0].count = 2;
    cluster.register(&child).await.unwrap();
    assert_eq!(origin(&key), (None, true));
    cluster.stop().await;
}

/// Threat: around-admission
#[tokio::test(start_paused = true)]
async fn an_old_version_needs_the_right_to_its_host_volumes() {
    let cluster = Cluster::secure().await;
    let admin = cluster.bootstrap().await;
    let mut with_volume = job("web", 1);
    with_volume.spec.groups[0].volumes = vec![VolumeRequest {
        name: "data".to_string(),
        source: "data".to_string(),
        ..VolumeRequest::default()
    }];
    let register = |job| Op::RegisterJob(Box::new(registration(job)));
    let without = job("web", 1);
    for job in [&with_volume, &without] {
        cluster.call_as(&admin, register(job)).await.unwrap();
    }
    let rules = "namespace \"default\" { policy = \"write\" }";
    let user = cluster.token(&admin, "jobs", rules, Duration::ZERO).await;
    let stable = Op::SetJobStability(SetJobStability {
        key: key(),
        version: 0,
        stable: true,
    });
    for op in [register(&with_volume), revert(key(), 0), stable] {
        assert_eq!(cluster.call_as(&user, op).await, Err(ApiError::Denied));
    }
    cluster.call_as(&admin, revert(key(), 0)).await.unwrap();
    cluster.call_as(&user, revert(key(), 1)).await.unwrap();
    cluster.stop().await;
}

/// Threat: around-admission
#[tokio::test(start_paused = true)]
async fn new_rules_of_a_namespace_hold_for_every_way_to_start_a_job() {
    let cluster = Cluster::boot().await;
    cluster.raise_level().await;
    let api = JobKey::new("default", "api");
    for job in [
        periodic(false),
        parameterized("pay"),
        job("api", 0),
        job("api", 1),
    ] {
        cluster.register(&job).await.unwrap();
    }
    let without = |disabled_drivers| {
        namespaces::put(NamespaceSpec {
            capabilities: Some(NamespaceCapabilities {
                disabled_drivers,
                ..NamespaceCapabilities::default()
            }),
            ..NamespaceSpec::built_in()
        })
    };
    let driver = job("api", 1).spec.groups[0].tasks[0].driver.clone();
    cluster.op(without(vec![driver.clone()])).await.unwrap();
    let plan = Op::PlanJob(PlanJob {
        job: Box::new(job("api", 2).spec),
        diff: false,
        default_pool: false,
    });
    for op in [
        plan,
        revert(api, 0),
        dispatch("pay"),
        Op::LaunchPeriodicJob(key()),
    ] {
        let error = cluster.op(op).await.unwrap_err().to_string();
        assert!(error.contains(&driver), "{error}");
    }
    tokio::time::sleep(Duration::from_secs(150)).await;
    assert_eq!(launches(&cluster.raft.store().snapshot()), [0; 0]);

    cluster.op(without(Vec::new())).await.unwrap();
    let made_up = |view: &Snapshot| (launches(view) == [120]).then_some(());
    cluster
        .until("the last launch is made up for", made_up)
        .await;
    cluster.stop().await;
}
