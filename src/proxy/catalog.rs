//! The services that requests on this node ask for, kept up to date by the servers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::Instant;

use tumen_env::{Env, TaskSet, timeout};
use tumen_model::catalog::{CatalogQuery, Scope};
use tumen_model::failpoints::Failpoint;
use tumen_model::{Index, Namespace, ServiceRegistration};
use tumen_rpc::api::{Api, Query, catalog};
use tumen_rpc::watch_cache::{Source, WatchCache, Watched};

/// How long one read waits for a change.
const READ_WAIT: Duration = Duration::from_secs(300);
/// How long the first request for a service waits for the servers.
const FIRST_READ_MAX: Duration = Duration::from_secs(2);
/// A service is watched for this long after the last request for it.
const KEPT_FOR: Duration = Duration::from_secs(600);
/// How many services are watched at once. Whoever asks for more names ends the oldest watches.
const SERVICES_MAX: usize = 2000;

/// Namespace and name of a service.
pub type ServiceName = (Namespace, String);
type Instances = Arc<[ServiceRegistration]>;

/// The services that somebody asked for in the last minutes.
pub struct Catalog {
    env: Env,
    cache: WatchCache<CatalogQuery, Instances>,
    watched: Mutex<BTreeMap<CatalogQuery, Used>>,
}

struct Used {
    instances: Watched<CatalogQuery, Instances>,
    last: Instant,
}

impl Catalog {
    /// A catalog of the cluster behind `api`, whose reads run in `tasks`.
    pub fn new(env: &Env, api: Arc<dyn Api>, tasks: &TaskSet) -> Self {
        let source = Arc::new(Servers(api));
        Self {
            env: env.clone(),
            cache: WatchCache::new("service", env.clone(), source, tasks.clone()),
            watched: Mutex::default(),
        }
    }

    /// [`find`](Self::find) for a service of one namespace.
    pub async fn instances(&self, (namespace, name): ServiceName) -> Option<Instances> {
        self.find(CatalogQuery::named(&name, Scope::Only(namespace)))
            .await
    }

    /// The instances of a service, also unhealthy ones. `None`: no server has answered yet. After the
    /// first answer, the last one counts while no server can be reached.
    pub async fn find(&self, service: CatalogQuery) -> Option<Instances> {
        let mut instances = self.watch(service);
        if let Some(known) = &*instances.borrow() {
            return Some(known.clone());
        }
        let first = instances.wait_for(Option::is_some);
        let found = timeout(&*self.env.clock, FIRST_READ_MAX, first).await;
        found.ok()?.ok()?.clone()
    }

    fn watch(&self, service: CatalogQuery) -> tokio::sync::watch::Receiver<Option<Instances>> {
        let now = self.env.clock.now();
        let mut watched = self.watched.lock();
        if let Some(used) = watched.get_mut(&service) {
            used.last = now;
            return used.instances.value.clone();
        }
        watched.retain(|_, used| now.duration_since(used.last) < KEPT_FOR);
        if watched.len() >= SERVICES_MAX {
            let oldest = watched.iter().min_by_key(|(_, used)| used.last);
            if let Some(oldest) = oldest.map(|(name, _)| name.clone()) {
                watched.remove(&oldest);
            }
        }
        let instances = self.cache.watch(service.clone());
        let value = instances.value.clone();
        watched.insert(
            service,
            Used {
                instances,
                last: now,
            },
        );
        value
    }
}

struct Servers(Arc<dyn Api>);

impl Source<CatalogQuery, Instances> for Servers {
    fn read<'a>(
        &'a self,
        service: &'a CatalogQuery,
        min_index: Index,
    ) -> BoxFuture<'a, Option<(Index, Instances)>> {
        async move {
            if min_index > 0 && Failpoint::NamesNotUpdated.is_active() {
                std::future::pending::<()>().await;
            }
            let send = |stale| {
                catalog::read(&*self.0, service, move |read| Query {
                    stale,
                    min_index,
                    wait: READ_WAIT,
                    ..Query::now(read)
                })
            };
            // A server that is behind may not know a service that just started. Later answers are
            // followed by newer ones anyway.
            let mut response = send(min_index > 0).await;
            if response.is_err() && min_index == 0 {
                response = send(true).await;
            }
            match response {
                Ok(response) => Some((response.index, response.value.instances.into())),
                Err(error) => {
                    tracing::debug!(
                        target: "dns", ?service, %error,
                        "could not read a service from the servers"
                    );
                    None
                }
            }
        }
        .boxed()
    }
}

#[cfg(test)]
pub(super) mod testing {
    use std::collections::BTreeMap;

    use super::*;
    use tumen_model::{AllocId, JobId, NodeId, ServiceRegistration};
    use tumen_rpc::api::{ApiError, Body, Call, CallResponse, QueryResponse, Read};

    /// An instance of the service `web`.
    pub fn instance(address: &str, node: u128, datacenter: &str) -> ServiceRegistration {
        ServiceRegistration {
            id: format!("_nomad-task-{address}"),
            name: "web".to_string(),
            namespace: "default".into(),
            node_id: NodeId(uuid::Uuid::from_u128(node)),
            datacenter: datacenter.to_string(),
            job_id: JobId::from("web"),
            alloc_id: AllocId(uuid::Uuid::from_u128(node)),
            tags: Vec::new(),
            address: address.to_string(),
            port: 8080,
            create_index: 1,
            modify_index: 1,
            health: tumen_model::service::ServiceHealth::Passing,
            meta: BTreeMap::new(),
            sidecar: None,
        }
    }

    /// Servers that know some services. Each change has a new index.
    #[derive(Default)]
    pub struct FakeServers {
        services: tokio::sync::watch::Sender<(Index, Vec<ServiceRegistration>)>,
        /// How often each service was read.
        pub reads: Mutex<BTreeMap<String, usize>>,
        /// Whether they are too old to know [`Read::Catalog`].
        pub are_old: std::sync::atomic::AtomicBool,
        pub unreachable: std::sync::atomic::AtomicBool,
        namespaces: tokio::sync::watch::Sender<(Index, Option<Namespaces>)>,
        /// Whether all jobs are stopped. It changes once.
        pub stopped: tokio::sync::watch::Sender<bool>,
    }

    type Namespaces = Result<Vec<tumen_model::namespace::NamespaceSpec>, ApiError>;

    impl FakeServers {
        /// Sets the answer to reads of the namespaces; without one, there are none.
        pub fn set_namespaces(&self, answer: Namespaces) {
            self.namespaces
                .send_modify(|known| *known = (known.0 + 1, Some(answer)));
        }

        async fn read_namespaces(&self, min_index: Index) -> Result<QueryResponse, ApiError> {
            let mut namespaces = self.namespaces.subscribe();
            let changed = namespaces.wait_for(|(index, _)| *index >= min_index);
            let (index, answer) = changed.await.unwrap().clone();
            Ok(QueryResponse {
                index: index + 1,
                known_leader: true,
                last_contact: Duration::ZERO,
                body: Body::Namespaces(answer.transpose()?.unwrap_or_default()),
            })
        }

        async fn read_job(&self, min_index: Index) -> Result<QueryResponse, ApiError> {
            let mut stopped = self.stopped.subscribe();
            let is_stopped = *stopped.wait_for(|is| *is || min_index == 0).await.unwrap();
            Ok(QueryResponse {
                index: 1 + Index::from(is_stopped),
                known_leader: true,
                last_contact: Duration::ZERO,
                body: Body::JobIsMeantToRun(!is_stopped),
            })
        }

        pub fn set(&self, services: Vec<ServiceRegistration>) {
            self.services.send_modify(|known| {
                *known = (known.0 + 1, services);
            });
        }
    }

    impl Api for FakeServers {
        fn read(&self, query: Query) -> BoxFuture<'_, Result<QueryResponse, ApiError>> {
            let is_catalog = matches!(query.read, Read::Catalog(_));
            let only = match &query.read {
                Read::Services { namespace } => namespace.clone(),
                _ => None,
            };
            let wanted = match query.read {
                Read::Catalog(_) if self.are_old.load(std::sync::atomic::Ordering::Relaxed) => {
                    let error = ApiError::BadRequest("it runs an older version".to_string());
                    return std::future::ready(Err(error)).boxed();
                }
                // Other namespaces are a matter of the real servers.
                Read::Catalog(asked) => asked.scope.namespace().cloned().zip(asked.name),
                Read::Service { namespace, name } => Some((namespace, name)),
                Read::Services { .. } => None,
                Read::JobIsMeantToRun(_) => return self.read_job(query.min_index).boxed(),
                Read::Namespaces => return self.read_namespaces(query.min_index).boxed(),
                other => panic!("unexpected read: {other:?}"),
            };
            if let Some((_, name)) = &wanted {
                *self.reads.lock().entry(name.clone()).or_default() += 1;
            }
            async move {
                if self.unreachable.load(std::sync::atomic::Ordering::Relaxed) {
                    return Err(ApiError::Unavailable("no server".to_string()));
                }
                let mut services = self.services.subscribe();
                let changed = services.wait_for(|(index, _)| *index > query.min_index);
                let (index, all) = changed.await.unwrap().clone();
                let is_named = |s: &ServiceRegistration| {
                    let wanted = wanted.as_ref();
                    wanted.is_none_or(|(namespace, name)| {
                        s.namespace == *namespace && s.name.eq_ignore_ascii_case(name)
                    })
                };
                let all = all
                    .into_iter()
                    .filter(|s| only.as_ref().is_none_or(|only| s.namespace == *only));
                let instances = all.filter(is_named).collect();
                Ok(QueryResponse {
                    index,
                    known_leader: true,
                    last_contact: Duration::ZERO,
                    body: if is_catalog {
                        let nodes = Vec::new();
                        Body::Catalog(tumen_model::catalog::Listing { instances, nodes })
                    } else {
                        Body::Services(instances)
                    },
                })
            }
            .boxed()
        }

        fn call(&self, _: Call) -> BoxFuture<'_, Result<CallResponse, ApiError>> {
            panic!("a catalog only reads")
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering;

    use tokio_util::sync::CancellationToken;

    use super::testing::{FakeServers, instance};
    use super::*;

    fn named(name: &str) -> CatalogQuery {
        CatalogQuery::named(name, Scope::From("default".into()))
    }

    #[tokio::test(start_paused = true)]
    async fn a_service_is_read_once_and_after_each_change() {
        let servers = Arc::new(FakeServers::default());
        let env = Env::sim(1);
        let tasks = TaskSet::new(CancellationToken::new());
        let catalog = Catalog::new(&env, servers.clone(), &tasks);
        servers.set(vec![instance("10.0.0.1", 1, "dc1")]);
        for _ in 0..100 {
            let found = catalog.find(named("web")).await.unwrap();
            assert_eq!(found.len(), 1);
        }
        assert_eq!(servers.reads.lock()["web"], 2, "one of them waits");

        servers.set(Vec::new());
        let mut value = catalog.watch(named("web"));
        value
            .wait_for(|v| v.as_ref().is_some_and(|v| v.is_empty()))
            .await
            .unwrap();

        // Without servers, the last answer counts, and unknown services have none.
        servers.unreachable.store(true, Ordering::Relaxed);
        servers.set(Vec::new());
        assert!(catalog.find(named("web")).await.is_some());
        assert!(catalog.find(named("new")).await.is_none());
        tasks.shutdown().await;
    }

    #[tokio::test(start_paused = true)]
    async fn only_services_that_somebody_asks_for_are_watched() {
        let servers = Arc::new(FakeServers::default());
        servers.set(Vec::new());
        let env = Env::sim(1);
        let tasks = TaskSet::new(CancellationToken::new());
        let catalog = Catalog::new(&env, servers, &tasks);
        for number in 0..SERVICES_MAX + 10 {
            catalog.find(named(&number.to_string())).await.unwrap();
            env.clock.sleep(Duration::from_millis(1)).await;
        }
        assert_eq!(catalog.watched.lock().len(), SERVICES_MAX);
        assert!(!catalog.watched.lock().contains_key(&named("0")));
        env.clock.sleep(KEPT_FOR).await;
        catalog.find(named("web")).await.unwrap();
        assert_eq!(catalog.watched.lock().len(), 1);
        tasks.shutdown().await;
    }
}
