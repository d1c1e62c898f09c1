//! Namespaces: each has its own jobs and variables, and rules for them.

use super::*;
use tumen_model::Namespace;
use tumen_model::cluster::pool::NodePool;
use tumen_model::namespace::{
    NamespaceCapabilities, NamespaceNodePools, NamespaceSpec, NamespaceWrite,
};
use tumen_model::variable::Items;

/// A cluster without servers of an older version.
pub(super) async fn boot() -> Cluster {
    let cluster = Cluster::boot().await;
    cluster.raise_level().await;
    cluster
}

pub(super) fn team() -> NamespaceSpec {
    NamespaceSpec {
        name: "team".into(),
        description: "one team".to_string(),
        ..NamespaceSpec::default()
    }
}

pub(super) fn put(spec: NamespaceSpec) -> Op {
    Op::ChangeNamespace(Box::new(NamespaceWrite::Put(Box::new(spec))))
}

fn delete(name: &str) -> Op {
    Op::ChangeNamespace(Box::new(NamespaceWrite::Delete(name.into())))
}

async fn refused(cluster: &Cluster, op: Op) -> String {
    cluster.op(op).await.unwrap_err().to_string()
}

pub(super) fn in_team(id: &str, count: u32) -> Job {
    let mut job = job(id, count);
    job.spec.namespace = "team".into();
    job
}

fn write(change: VariableWrite) -> Op {
    Op::WriteVariable(Box::new(WriteVariable {
        namespace: "team".into(),
        path: "app/db".to_string(),
        cas: None,
        change,
    }))
}

#[tokio::test(start_paused = true)]
async fn jobs_with_the_same_id_in_two_namespaces_are_two_jobs() {
    let mut cluster = boot().await;
    cluster.client(1).await;
    let own = in_team("web", 2);
    let unknown = cluster.register(&own).await.unwrap_err().to_string();
    assert_eq!(
        unknown,
        "1 error occurred:\n\t* job \"web\" is in nonexistent namespace \"team\"\n\n"
    );
    cluster.op(put(team())).await.unwrap();
    cluster.register(&job("web", 1)).await.unwrap();
    cluster.register(&own).await.unwrap();
    cluster.running(3).await;
    let stop = Op::DeregisterJob {
        op: DeregisterJob {
            key: key(),
            purge: true,
            no_shutdown_delay: false,
        },
        eval_priority: 0,
    };
    cluster.op(stop).await.unwrap();
    let left = cluster.running(2).await;
    assert!(left.iter().all(|alloc| alloc.job_key() == own.key()));
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_namespace_can_be_deleted_only_when_nothing_uses_it() {
    let mut cluster = boot().await;
    cluster.client(1).await;
    cluster.op(put(team())).await.unwrap();
    cluster.register(&in_team("web", 1)).await.unwrap();
    cluster.running(1).await;
    let items = Items(BTreeMap::from([("a".to_string(), "b".to_string())]));
    let variable = VariableWrite::Put { items, lock: None };
    cluster.op(write(variable)).await.unwrap();
    assert_eq!(
        refused(&cluster, delete("team")).await,
        "3 errors occurred:\n\
         \t* namespace \"team\" has non-terminal jobs in regions: [global]\n\
         \t* namespace \"team\" has non-terminal allocations in regions: [global]\n\
         \t* namespace \"team\" has variables in regions: [global]\n\n"
    );
    let stop = Op::DeregisterJob {
        op: DeregisterJob {
            key: JobKey::new("team", "web"),
            purge: false,
            no_shutdown_delay: false,
        },
        eval_priority: 0,
    };
    cluster.op(stop).await.unwrap();
    cluster.op(write(VariableWrite::Delete)).await.unwrap();
    let ended = |view: &Snapshot| {
        let job = view.job(&JobKey::new("team", "web"))?;
        (job.status == JobStatus::Dead).then_some(())
    };
    cluster.until("the job has ended", ended).await;
    cluster.op(delete("team")).await.unwrap();
    assert_eq!(
        refused(&cluster, delete("team")).await,
        "namespace not found"
    );
    assert_eq!(
        refused(&cluster, delete("default")).await,
        "can not delete default namespace"
    );
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_changed_namespace_keeps_its_create_index_and_outlives_a_snapshot() {
    let cluster = boot().await;
    cluster.op(put(team())).await.unwrap();
    let mut changed = team();
    changed.description = "other".to_string();
    cluster.op(put(changed)).await.unwrap();
    let mut default = NamespaceSpec::built_in();
    default.description = "ours".to_string();
    cluster.op(put(default)).await.unwrap();
    let view = cluster.raft.store().snapshot();
    let found = view.namespace(&"team".into()).unwrap();
    assert!(found.create_index < found.modify_index);
    let restored = tumen_state::State::restore(&view.dump()).unwrap();
    let all = restored.snapshot().namespaces();
    assert_eq!(all, view.namespaces());
    let shown = all.iter().map(|one| (one.name.as_str(), &*one.description));
    assert_eq!(
        shown.collect::<Vec<_>>(),
        [("default", "ours"), ("team", "other")]
    );
    let mut bad = team();
    bad.name = Namespace::from("bad name");
    assert_eq!(
        refused(&cluster, put(bad)).await,
        "Invalid namespace \"bad name\": 1 error occurred:\n\
         \t* invalid name \"bad name\". Must match regex ^[a-zA-Z0-9-]{1,128}$\n\n"
    );
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn the_jobs_of_a_namespace_use_only_what_it_allows() {
    let cluster = boot().await;
    for name in ["gpu", "edge-1"] {
        let pool = NodePool {
            name: name.to_string(),
            ..NodePool::default()
        };
        cluster.op(Op::UpsertPool(pool)).await.unwrap();
    }
    let driver = job("web", 1).spec.groups[0].tasks[0].driver.clone();
    let mut strict = team();
    strict.capabilities = Some(NamespaceCapabilities {
        disabled_drivers: vec![driver.clone()],
        ..NamespaceCapabilities::default()
    });
    strict.node_pools = Some(NamespaceNodePools {
        default: "gpu".to_string(),
        denied: vec!["edge-*".to_string()],
        ..NamespaceNodePools::default()
    });
    cluster.op(put(strict.clone())).await.unwrap();
    let register = async |pool: Option<&str>| {
        let mut job = in_team("web", 1);
        job.spec.node_pool = pool.unwrap_or("default").to_string();
        let op = RegisterJob {
            default_pool: pool.is_none(),
            ..registration(&job)
        };
        let done = cluster.op(Op::RegisterJob(Box::new(op))).await;
        done.map(drop).map_err(|error| error.to_string())
    };
    let error = register(None).await.unwrap_err();
    let expected = format!("used task driver {driver:?} is not allowed in namespace \"team\"");
    assert!(error.contains(&expected), "{error}");
    strict.capabilities = Some(NamespaceCapabilities {
        enabled_drivers: vec![driver],
        disabled_network_modes: vec!["host".to_string()],
        ..NamespaceCapabilities::default()
    });
    cluster.op(put(strict.clone())).await.unwrap();
    let error = register(None).await.unwrap_err();
    assert!(error.contains("network mode \"host\""), "{error}");
    strict.capabilities = None;
    cluster.op(put(strict.clone())).await.unwrap();
    let error = register(Some("edge-1")).await.unwrap_err();
    assert!(error.contains("node pool \"edge-1\""), "{error}");
    register(None).await.unwrap();
    let view = cluster.raft.store().snapshot();
    let stored = view.job(&JobKey::new("team", "web")).unwrap();
    assert_eq!(stored.spec.node_pool, "gpu");

    // An older version of the job is not exempt.
    let mut newer = in_team("web", 1);
    newer.spec.node_pool = "gpu".to_string();
    newer.spec.priority += 1;
    cluster.register(&newer).await.unwrap();
    strict.node_pools.as_mut().unwrap().denied = vec!["gpu".to_string()];
    strict.node_pools.as_mut().unwrap().default = "default".to_string();
    cluster.op(put(strict.clone())).await.unwrap();
    let revert = Op::RevertJob(RevertJob {
        key: JobKey::new("team", "web"),
        version: 0,
        enforce_version: None,
    });
    let error = refused(&cluster, revert).await;
    assert!(error.contains("node pool \"gpu\""), "{error}");

    let mut pools = strict.node_pools.clone().unwrap();
    pools.allowed = Some(Vec::new());
    strict.node_pools = Some(pools);
    let error = refused(&cluster, put(strict)).await;
    assert!(error.contains("but not both"), "{error}");
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_host_of_the_ingress_belongs_to_one_namespace() {
    let cluster = Cluster::boot().await;
    let raise = tumen_state::Change::RaiseLevel(uuid::Uuid::from_u128(1));
    let raise = tumen_state::Command {
        level: tumen_model::Level::NEWEST,
        ..tumen_state::Command::new(tumen_model::Timestamp(1), raise)
    };
    cluster.raft.propose(raise).await.unwrap();
    let with_host = |name: &str, host: &str| {
        put(NamespaceSpec {
            name: name.into(),
            ingress_hosts: vec![host.to_string()],
            ..NamespaceSpec::default()
        })
    };
    for _ in 0..2 {
        cluster
            .op(with_host("team", "*.team.example"))
            .await
            .unwrap();
    }
    for host in ["WWW.team.example", "*.team.example", "*.example"] {
        let text = refused(&cluster, with_host("other", host)).await;
        assert!(
            text.contains("overlaps with those of namespace \"team\""),
            "{text}"
        );
    }
    let text = refused(&cluster, with_host("other", "https://a.example")).await;
    assert!(text.contains("invalid ingress host"), "{text}");
    cluster
        .op(with_host("other", "team.example"))
        .await
        .unwrap();

    for (mut job, count) in [(job("web", 1), 1), (in_team("web", 1), 0)] {
        job.spec.groups[0].services = vec![tumen_model::service::Service {
            name: "web".to_string(),
            tags: vec!["urlprefix-www.team.example/".to_string()],
            task: None,
            port: String::new(),
            address_mode: Default::default(),
            address: String::new(),
            canary_tags: Vec::new(),
            meta: Default::default(),
            canary_meta: Default::default(),
            checks: Vec::new(),
            on_update: Default::default(),
            consul: Default::default(),
        }];
        let Ok(CallResponse::Registered { warnings, .. }) = cluster.register(&job).await else {
            panic!("it is registered");
        };
        let about_hosts = warnings
            .iter()
            .filter(|text| text.contains("www.team.example"));
        assert_eq!(about_hosts.count(), count, "{warnings:?}");
    }
}
