//! An agent that serves the API, and servers with a catalog and two tokens.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use axum::http::{Request, Response};
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::catalog::testing::instance;
use crate::consul::{ConsulApi, LocalAgent};
use tumen_env::Env;
use tumen_model::acl::AclObjects;
use tumen_model::catalog::{CatalogNode, Listing};
use tumen_model::{Access, Caller, Index, NodeId, Secret, ServiceHealth, ServiceRegistration};
use tumen_rpc::{AclStatus, Api, ApiError, Body, Call, CallResponse, Query, QueryResponse, Read};

/// It may read everything.
pub const OPERATOR: u128 = 1;
/// It may read the services of the namespace `team`.
pub const TEAM: u128 = 2;

pub struct Servers {
    catalog: watch::Sender<(Index, Listing)>,
    /// The rights of the valid tokens; `None`: all.
    pub tokens: Mutex<BTreeMap<u128, Option<Access>>>,
    /// How often the whole catalog was asked for.
    pub scans: AtomicUsize,
    pub is_unreachable: AtomicBool,
}

impl Servers {
    /// Changes the catalog, and raises its index by `step`.
    pub fn change(&self, step: Index, change: impl FnOnce(&mut Vec<ServiceRegistration>)) {
        self.catalog.send_modify(|(index, listing)| {
            *index += step;
            change(&mut listing.instances);
        });
    }

    fn permits(&self, caller: &Caller, right: &Access) -> bool {
        let Caller::Token(secret) = caller else {
            return *caller == Caller::Anonymous && *right == Access::SignedIn;
        };
        let tokens = self.tokens.lock();
        let held = tokens.get(&secret.0.as_u128());
        held.is_some_and(|held| *right == Access::SignedIn || held.iter().all(|one| one == right))
    }
}

impl Api for Servers {
    fn read(&self, query: Query) -> BoxFuture<'_, Result<QueryResponse, ApiError>> {
        async move {
            let mut catalog = self.catalog.subscribe();
            if matches!(&query.read, Read::Catalog(part) if part.name.is_none()) {
                self.scans.fetch_add(1, Relaxed);
            }
            if catalog.borrow().0 <= query.min_index {
                catalog.changed().await.unwrap();
            }
            if self.is_unreachable.load(Relaxed) {
                return Err(ApiError::Unavailable("no server".to_string()));
            }
            let (index, listing) = catalog.borrow().clone();
            let body = match &query.read {
                Read::Catalog(_) => Body::Catalog(listing),
                Read::Services { .. } => Body::Services(Vec::new()),
                Read::Authorize(right) if self.permits(&query.caller, right) => {
                    Body::Acl(Box::new(AclObjects::Nothing))
                }
                _ => return Err(ApiError::Denied),
            };
            Ok(QueryResponse {
                index,
                known_leader: true,
                last_contact: Duration::ZERO,
                body,
            })
        }
        .boxed()
    }

    fn call(&self, _: Call) -> BoxFuture<'_, Result<CallResponse, ApiError>> {
        panic!("the API only reads")
    }
}

fn node(number: u128, datacenter: &str) -> CatalogNode {
    CatalogNode {
        id: NodeId(Uuid::from_u128(number)),
        name: format!("n{number}"),
        address: format!("10.0.0.{number}"),
        datacenter: datacenter.to_string(),
    }
}

/// The instance `id` of a service.
pub fn service(id: &str, name: &str, namespace: &str, node: u128) -> ServiceRegistration {
    let datacenter = if node == 3 { "dc2" } else { "dc1" };
    ServiceRegistration {
        id: id.to_string(),
        name: name.to_string(),
        namespace: namespace.into(),
        ..instance(&format!("10.0.0.{node}"), node, datacenter)
    }
}

/// The agent of the node `n2`.
#[derive(Clone)]
pub struct Agent {
    api: Arc<ConsulApi>,
    pub servers: Arc<Servers>,
}

impl Agent {
    pub fn start(acl_status: AclStatus) -> Self {
        let mut instances = vec![
            service("web1", "web", "default", 1),
            service("web2", "web", "default", 2),
            service("web3", "Web", "team", 3),
            service("db", "db", "default", 1),
            service("proxy", "db-sidecar-proxy", "default", 1),
            service("agent", "nomad-client", "", 2),
        ];
        instances[0].tags = vec!["a".to_string(), "B".to_string()];
        instances[1].tags = vec!["a".to_string()];
        instances[1].health = ServiceHealth::Warning;
        let nodes = vec![node(1, "dc1"), node(2, "dc1"), node(3, "dc2")];
        let team = Some(Access::Services("team".into()));
        let servers = Arc::new(Servers {
            catalog: watch::Sender::new((10, Listing { instances, nodes })),
            tokens: Mutex::new([(OPERATOR, None), (TEAM, team)].into()),
            scans: AtomicUsize::new(0),
            is_unreachable: AtomicBool::new(false),
        });
        let agent = LocalAgent {
            node: node(2, "dc1"),
            is_server: false,
            acl_status: watch::channel(acl_status).1,
        };
        let api = ConsulApi::new(&Env::sim(1), servers.clone(), servers.clone(), agent);
        let api = Arc::new(api);
        let running = api.clone();
        tokio::spawn(async move { running.run(CancellationToken::new()).await });
        Self { api, servers }
    }

    /// `token`: 0 for none.
    pub async fn send(&self, method: &str, path: &str, token: u128) -> Response<Bytes> {
        let caller = match token {
            0 => Caller::Anonymous,
            number => Caller::Token(Secret(Uuid::from_u128(number))),
        };
        let request = Request::builder().method(method).uri(format!("/v1/{path}"));
        let request = request.body(()).unwrap();
        let respond = self.api.clone().answer(request, caller).await;
        respond()
    }

    pub async fn json(&self, path: &str, token: u128) -> Value {
        let response = self.send("GET", path, token).await;
        assert_eq!(response.status(), 200, "{path}: {:?}", response.body());
        serde_json::from_slice(response.body()).unwrap()
    }

    /// One field of each item of a list, with spaces between them.
    pub async fn each(&self, path: &str, token: u128, pointer: &str) -> String {
        let list = self.json(path, token).await;
        let items = list.as_array().unwrap().iter();
        let fields = items.map(|item| item.pointer(pointer).unwrap().as_str().unwrap());
        Vec::from_iter(fields).join(" ")
    }

    /// Starts a query that waits for a change of what `path` has now, and lets it begin to wait.
    pub async fn watch(&self, path: &str, token: u128) -> tokio::task::JoinHandle<Response<Bytes>> {
        let seen = index(&self.send("GET", path, token).await);
        let (agent, path) = (self.clone(), format!("{path}?index={seen}&wait=1m"));
        let query = tokio::spawn(async move { agent.send("GET", &path, token).await });
        settle().await;
        query
    }
}

pub fn index(response: &Response<Bytes>) -> Index {
    let index = response.headers()["x-consul-index"].to_str().unwrap();
    index.parse().unwrap()
}

/// Lets simulated time pass until the agent has the servers' catalog.
pub async fn settle() {
    tokio::time::sleep(Duration::from_millis(200)).await;
}
