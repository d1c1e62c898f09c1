//! The catalog as users of Consul see it: whose instances a name stands for, and who sees them.

use futures_util::FutureExt;

use super::super::namespaces::put;
use super::*;
use tumen_model::catalog::{Advertising, CatalogQuery, Scope};
use tumen_model::namespace::NamespaceSpec;
use tumen_model::{Service, ServiceHealth, ServiceRegistration};

/// A cluster with ACLs and one client.
struct World {
    cluster: Cluster,
    admin: Caller,
}

fn from(namespace: &str, name: &str) -> CatalogQuery {
    CatalogQuery::named(name, Scope::From(namespace.into()))
}

impl World {
    async fn start() -> Self {
        let mut cluster = Cluster::secure().await;
        let admin = cluster.bootstrap().await;
        cluster.client(1).await;
        for name in ["apps", "Infra", "other"] {
            let spec = NamespaceSpec {
                name: name.into(),
                ..NamespaceSpec::default()
            };
            cluster.call_as(&admin, put(spec)).await.unwrap();
        }
        Self { cluster, admin }
    }

    /// Runs a job that has this service, and its name, with one instance.
    async fn run(&self, namespace: &str, name: &str) -> Arc<Allocation> {
        let mut job = job(name, 1);
        job.spec.namespace = namespace.into();
        job.spec.groups[0].services = vec![Service {
            name: name.to_string(),
            task: None,
            port: String::new(),
            address_mode: Default::default(),
            address: String::new(),
            tags: Vec::new(),
            canary_tags: Vec::new(),
            meta: BTreeMap::new(),
            canary_meta: BTreeMap::new(),
            checks: Vec::new(),
            on_update: Default::default(),
            consul: Default::default(),
        }];
        let op = Op::RegisterJob(Box::new(registration(&job)));
        self.cluster.call_as(&self.admin, op).await.unwrap();
        let key = JobKey::new(namespace, name);
        let placed = |view: &Snapshot| view.allocs_of_job(&key).pop();
        let alloc = self.cluster.until("placed", placed).await;
        let instance = ServiceRegistration {
            id: format!("_nomad-task-{}", alloc.id),
            name: name.to_string(),
            namespace: namespace.into(),
            node_id: alloc.node_id,
            datacenter: "dc1".to_string(),
            job_id: alloc.job_id.clone(),
            alloc_id: alloc.id,
            tags: Vec::new(),
            address: "10.0.0.1".to_string(),
            port: 80,
            create_index: 0,
            modify_index: 0,
            health: ServiceHealth::Passing,
            meta: BTreeMap::new(),
            sidecar: None,
        };
        self.set(&alloc, vec![instance]).await;
        alloc
    }

    async fn set(&self, alloc: &Allocation, services: Vec<ServiceRegistration>) {
        let alloc = alloc.id;
        let op = Op::SetServices(credentials(&node(1)), SetServices { alloc, services });
        self.cluster.op(op).await.unwrap();
    }

    /// The namespaces of the instances that somebody finds; agents have none.
    async fn found_by(&self, caller: &Caller, query: CatalogQuery) -> Vec<String> {
        let found = self.cluster.read_as(caller, Read::Catalog(query)).await;
        let Ok(Body::Catalog(found)) = found else {
            panic!("{found:?}");
        };
        let all = found.instances.iter();
        all.map(|one| one.namespace.to_string()).collect()
    }

    async fn found(&self, query: CatalogQuery) -> Vec<String> {
        self.found_by(&self.admin, query).await
    }
}

/// Threat: foreign-name
#[tokio::test(start_paused = true)]
async fn a_name_stands_for_the_nearest_namespace_that_has_it() {
    let world = World::start().await;
    world.run("Infra", "Db").await;
    assert_eq!(world.found(from("apps", "dB")).await, ["Infra"]);
    world.run("other", "db").await;
    assert_eq!(world.found(from("apps", "db")).await, ["Infra", "other"]);
    let named = CatalogQuery::named("db", Scope::Only("infra".into()));
    assert_eq!(world.found(named).await, ["Infra"]);

    for nearer in ["default", "apps"] {
        let alloc = world.run(nearer, "db").await;
        assert_eq!(world.found(from("apps", "db")).await, [nearer]);
        // Its only instance restarts.
        world.set(&alloc, Vec::new()).await;
        assert_eq!(world.found(from("apps", "db")).await, [""; 0]);
    }
    let list = CatalogQuery {
        name: None,
        scope: Scope::From("other".into()),
    };
    assert_eq!(world.found(list).await, ["other", ""]);
    world.cluster.stop().await;
}

/// Threat: foreign-name
#[tokio::test(start_paused = true)]
async fn other_namespaces_have_no_share_in_the_names_of_the_agents() {
    let world = World::start().await;
    world.run("other", "Nomad-Client").await;
    world.run("other", "nomad").await;
    assert_eq!(world.found(from("apps", "nomad-client")).await, [""]);
    assert_eq!(world.found(from("apps", "nomad")).await, [""; 0]);
    assert_eq!(world.found(CatalogQuery::all()).await, [""]);
    assert_eq!(
        world.found(from("other", "nomad-client")).await,
        ["other", ""]
    );
    let native = Read::Services {
        namespace: Some("default".into()),
    };
    let native = world.cluster.read_as(&world.admin, native).await;
    assert_eq!(native, Ok(Body::Services(Vec::new())));
    world.cluster.stop().await;
}

/// Threat: foreign-services
#[tokio::test(start_paused = true)]
async fn a_task_finds_only_the_services_that_it_may_read() {
    let world = World::start().await;
    world.run("Infra", "db").await;
    world.run("default", "db").await;
    let task = Caller::Task(Box::new(TaskCaller {
        node: credentials(&node(1)),
        alloc: world.run("apps", "web").await.id,
        task: "web".to_string(),
    }));
    assert_eq!(world.found_by(&task, from("apps", "db")).await, [""; 0]);
    assert_eq!(
        world.found_by(&task, CatalogQuery::all()).await,
        ["apps", ""]
    );
    let named = Read::Catalog(CatalogQuery::named("db", Scope::Only("Infra".into())));
    assert_eq!(
        world.cluster.read_as(&task, named).await,
        Err(ApiError::Denied)
    );
    let all = world
        .cluster
        .read_as(&task, Read::Catalog(CatalogQuery::all()))
        .await;
    assert!(matches!(all, Ok(Body::Catalog(all)) if all.nodes.is_empty()));

    let rules =
        "namespace \"apps\" { policy = \"read\" }\nnamespace \"Infra\" { policy = \"read\" }";
    let reader = world
        .cluster
        .token(&world.admin, "reader", rules, Duration::ZERO)
        .await;
    assert_eq!(world.found_by(&reader, from("apps", "db")).await, ["Infra"]);
    let other_case = CatalogQuery::named("db", Scope::Only("infra".into()));
    assert_eq!(world.found_by(&reader, other_case).await, ["Infra"]);
    world.cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_blocking_read_waits_for_its_name_in_any_namespace_and_spelling() {
    let world = World::start().await;
    let query = Query {
        caller: world.admin.clone(),
        ..Query::now(Read::Catalog(from("apps", "db")))
    };
    let server = world.cluster.server.clone();
    let min_index = server.read(query.clone()).await.unwrap().index;
    let mut waiting = server.read(Query {
        min_index,
        wait: WAIT,
        ..query
    });
    assert!((&mut waiting).now_or_never().is_none());
    world.run("Infra", "web").await;
    assert!((&mut waiting).now_or_never().is_none());
    world.run("Infra", "DB").await;
    let response = waiting.now_or_never().unwrap().unwrap();
    assert!(response.index > min_index);
    assert!(matches!(response.body, Body::Catalog(found) if found.instances.len() == 1));
    world.cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn clients_are_listed_as_they_wish_while_they_run() {
    let mut world = World::start().await;
    let tags = vec!["metrics".to_string()];
    for (number, is_hidden) in [(2, false), (3, true)] {
        let (mut node, tags) = (node(number), tags.clone());
        node.attributes
            .extend(Advertising { is_hidden, tags }.attributes());
        world.cluster.client_on(node).await;
    }
    let clients = || from("default", "nomad-client");
    let found = world
        .cluster
        .read_as(&world.admin, Read::Catalog(clients()))
        .await;
    let Ok(Body::Catalog(found)) = found else {
        panic!("{found:?}");
    };
    let shown = |one: &ServiceRegistration| (one.tags.join(","), one.port, one.health);
    let shown: Vec<_> = found.instances.iter().map(shown).collect();
    let expected = ["http", "http,metrics"].map(|tags| (tags.into(), 4646, ServiceHealth::Passing));
    assert_eq!(shown, expected);

    world.cluster.stop_clients().await;
    let are_down = |view: &Snapshot| {
        let nodes = view.nodes();
        nodes
            .iter()
            .all(|node| node.status == NodeStatus::Down)
            .then_some(())
    };
    world.cluster.until("all are down", are_down).await;
    assert_eq!(world.found(clients()).await, [""; 0]);
    world.cluster.stop().await;
}
