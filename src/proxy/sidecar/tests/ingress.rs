//! The ingress as a caller.

use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::watch;

use super::*;
use crate::catalog::testing::instance;
use crate::routes::{Routes, Target};
use crate::sidecar::ingress::Mesh;
use tumen_model::job::connect::ProxyCertificate;
use tumen_model::service::Sidecar;
use tumen_rpc::api::{Api, ApiError, Body, Call, CallResponse, Query, QueryResponse, Read};

const RENEW_AFTER: Duration = Duration::from_secs(600);

struct Servers {
    env: Env,
    /// That of the authority.
    seed: AtomicU8,
    are_down: AtomicBool,
    sources: watch::Sender<(u64, Option<Vec<String>>)>,
}

impl Api for Servers {
    fn read(&self, query: Query) -> BoxFuture<'_, Result<QueryResponse, ApiError>> {
        async move {
            if self.are_down.load(Ordering::Relaxed) {
                return Err(ApiError::Unavailable("no server".to_string()));
            }
            let mut sources = self.sources.subscribe();
            let changed = sources.wait_for(|(index, _)| *index > query.min_index);
            let (index, sources) = changed.await.unwrap().clone();
            let body = match query.read {
                Read::Sources(_) => Body::Sources(sources),
                Read::IngressCertificate(request) => {
                    let (authority, authorities) = authority(self.seed.load(Ordering::Relaxed));
                    let names = Names {
                        uris: vec![MeshService::ingress().spiffe_id("global")],
                        ..Names::default()
                    };
                    let lifetime = Lifetime::days(Timestamp::now(), 1);
                    Body::ProxyCertificate(Some(ProxyCertificate {
                        certificate: authority.sign(&request, &names, lifetime).unwrap(),
                        authorities,
                        renew_at: tumen_model::Timestamp(self.env.clock.wall()).plus(RENEW_AFTER),
                    }))
                }
                other => panic!("unexpected read: {other:?}"),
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
        panic!("it only reads")
    }
}

/// An ingress with a route to `web`, whose proxy is on another machine.
struct Caller {
    servers: Arc<Servers>,
    mesh: Arc<Mesh>,
    target: Target,
}

impl Caller {
    fn new(world: &World) -> Self {
        let mut web = instance("10.0.0.1", 1, "dc1");
        web.tags = vec!["traefik.enable=true".to_string()];
        web.sidecar = Some(Box::new(Sidecar {
            service: "web".to_string(),
            address: "10.0.0.1".to_string(),
            port: 20000,
            service_ports: vec![8080],
            published_ports: Vec::new(),
            has_node_address: true,
        }));
        let routes = Arc::new(Routes::new(&[web]));
        let target = routes.list[0].backend.targets[0].clone();
        let servers = Arc::new(Servers {
            env: world.sim.env("10.0.0.9"),
            seed: 1.into(),
            are_down: false.into(),
            sources: watch::Sender::new((1, None)),
        });
        let api: Arc<dyn Api> = servers.clone();
        let mesh = Mesh::start(&servers.env, &api, watch::channel(routes).1, &world.tasks);
        Self {
            servers,
            mesh,
            target,
        }
    }

    /// The answer of the service, or the error.
    async fn ask(&self) -> String {
        let mut conn = match self.mesh.connect(&self.target).await {
            Ok(conn) => conn,
            Err(error) => return error.to_string(),
        };
        let mut answer = String::new();
        drop(conn.write_all(b"hello").await);
        drop(conn.shutdown().await);
        drop(conn.read_to_string(&mut answer).await);
        answer
    }
}

#[tokio::test(start_paused = true)]
async fn intentions_name_the_ingress_and_it_says_when_they_deny() {
    let world = World::new();
    let caller = Caller::new(&world);
    let admitted = Some(vec!["_tumen/ingress".to_string()]);
    let web = ProxySettings {
        sources: admitted.clone(),
        ..settings("web")
    };
    world.serve_with("10.0.0.1", web).await;
    caller.servers.sources.send_replace((2, admitted));
    assert_eq!(caller.ask().await, "10.0.0.1 got hello");

    // All services of the namespace, of which the ingress is none.
    caller
        .servers
        .sources
        .send_replace((3, Some(vec!["*".to_string()])));
    caller.servers.env.clock.sleep(LIMIT).await;
    assert_eq!(
        caller.ask().await,
        "no intention lets the ingress connect to web in namespace default: its sources need \
         \"_tumen/ingress\""
    );
}

#[tokio::test(start_paused = true)]
async fn the_proxy_of_another_service_gets_nothing() {
    let world = World::new();
    world.serve("10.0.0.1", "db").await;
    let answer = Caller::new(&world).ask().await;
    assert!(
        answer.ends_with("it is an instance of db in namespace default"),
        "{answer}"
    );
}

#[tokio::test(start_paused = true)]
async fn the_certificate_is_renewed_and_outlasts_the_servers() {
    let world = World::new();
    let caller = Caller::new(&world);
    let (servers, clock) = (&caller.servers, &caller.servers.env.clock);
    servers.are_down.store(true, Ordering::Relaxed);
    let answer = caller.ask().await;
    assert!(
        answer.starts_with("the ingress has no certificate of the mesh: "),
        "{answer}"
    );

    servers.are_down.store(false, Ordering::Relaxed);
    let web = ProxySettings {
        identity: identity("web", 2),
        ..settings("web")
    };
    world.serve_with("10.0.0.1", web).await;
    clock.sleep(RENEW_AFTER / 2).await;
    servers.seed.store(2, Ordering::Relaxed);
    let answer = caller.ask().await;
    assert!(
        answer.starts_with("its sidecar proxy does not lead"),
        "{answer}"
    );
    clock.sleep(RENEW_AFTER).await;
    assert_eq!(caller.ask().await, "10.0.0.1 got hello");

    servers.are_down.store(true, Ordering::Relaxed);
    clock.sleep(2 * RENEW_AFTER).await;
    assert_eq!(caller.ask().await, "10.0.0.1 got hello");
}
