mod access_log;
mod connections;
mod entry_points;
mod guards;
mod handover;
mod instances;
mod middlewares;
mod tcp;
mod tls_options;
mod wire;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_util::sync::CancellationToken;

use super::*;
use crate::catalog::testing::{FakeServers, instance};
use crate::http_server::IDLE_MAX;
use tumen_env::sim::SimWorld;
use tumen_env::{Conn, timeout};
use tumen_model::ServiceRegistration;

const HTTP: &str = "10.0.0.9:80";

struct World {
    sim: SimWorld,
    env: Env,
    cluster: Arc<FakeServers>,
    tasks: TaskSet,
}

fn addr(text: &str) -> SocketAddr {
    text.parse().unwrap()
}

/// An instance of `web` at `address:8080` with these options of Traefik.
fn tagged(address: &str, options: &[&str]) -> ServiceRegistration {
    let tags = options
        .iter()
        .map(|option| format!("traefik.http.{option}"));
    ServiceRegistration {
        tags: tags.collect(),
        ..instance(address, 1, "dc1")
    }
}

impl World {
    async fn start(services: Vec<ServiceRegistration>) -> Self {
        let cluster = Arc::new(FakeServers::default());
        cluster.set(services);
        Self::start_with(cluster, Settings::default()).await
    }

    async fn start_with(cluster: Arc<FakeServers>, settings: Settings) -> Self {
        Self::start_at(cluster, settings, Vec::new()).await
    }

    /// `entrances`: besides the usual ones, or in their place.
    async fn start_at(
        cluster: Arc<FakeServers>,
        mut settings: Settings,
        mut entrances: Vec<Entrance>,
    ) -> Self {
        let sim = SimWorld::new(1);
        let env = sim.env("ingress");
        let tasks = TaskSet::new(CancellationToken::new());
        for (name, port) in [("web", 80), ("websecure", 8443), ("db", 5432)] {
            if entrances.iter().all(|one| one.name != name) {
                entrances.push(Entrance {
                    is_default: name != "db",
                    trusted_proxies: settings.limits.trusted_proxies.clone(),
                    ..Entrance::new(name, SocketAddr::new(addr(HTTP).ip(), port))
                });
            }
        }
        for entrance in entrances {
            if entrance.is_udp {
                let socket = env.net.bind_udp(entrance.addr).await.unwrap();
                settings.sockets.push((entrance, socket));
            } else {
                let listener = env.net.listen(entrance.addr).await.unwrap();
                settings.listeners.push((entrance, listener));
            }
        }
        let run = run(env.clone(), cluster.clone(), settings, tasks.clone());
        TaskSet::new(CancellationToken::new()).spawn("entry", run);
        // With a paused clock, this returns once the ingress has nothing left to do.
        env.clock.sleep(Duration::from_millis(1)).await;
        Self {
            sim,
            env,
            cluster,
            tasks,
        }
    }

    async fn connect(&self, port: u16) -> Conn {
        let at = SocketAddr::new(addr(HTTP).ip(), port);
        self.env
            .net
            .connect(at, Duration::from_secs(1))
            .await
            .unwrap()
    }

    /// An ingress for one instance with these tags, and the port of that instance.
    async fn with_instance(tags: &[&str]) -> (Self, Box<dyn Listener>) {
        let mut service = instance("10.0.0.1", 1, "dc1");
        service.tags = tags.iter().map(ToString::to_string).collect();
        let world = Self::start(vec![service]).await;
        let listener = world.env.net.listen(addr("10.0.0.1:8080")).await.unwrap();
        (world, listener)
    }

    /// A server whose responses say who it is and what it was asked. Returns the number of requests.
    async fn serve(&self, address: &str) -> Arc<AtomicUsize> {
        let at = addr(&format!("{address}:8080"));
        let listener = self.env.net.listen(at).await.unwrap();
        let (count, tasks) = (Arc::new(AtomicUsize::new(0)), self.tasks.clone());
        let requests = count.clone();
        self.tasks.spawn("server", async move {
            let stop = tasks.token().clone();
            while let Some(Ok((mut conn, _))) = stop.run_until_cancelled(listener.accept()).await {
                let (count, token) = (count.clone(), stop.clone());
                tasks.spawn("connection", async move {
                    let serving = async {
                        while let Some(head) = read_head(&mut conn).await {
                            count.fetch_add(1, Ordering::Relaxed);
                            let body = format!("from {at}\n{head}");
                            let length = body.len();
                            let response = format!(
                                "HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n{body}"
                            );
                            conn.write_all(response.as_bytes()).await.unwrap();
                        }
                    };
                    token.run_until_cancelled(serving).await;
                });
            }
        });
        requests
    }

    /// Sends a request until its route is known, and returns the response.
    async fn get(&self, path: &str, headers: &str) -> String {
        let request = format!(
            "GET {path} HTTP/1.1\r\nHost: Shop.Example\r\nConnection: close\r\n{headers}\r\n"
        );
        for _ in 0..100 {
            let limit = Duration::from_secs(1);
            let mut conn = self.env.net.connect(addr(HTTP), limit).await.unwrap();
            conn.write_all(request.as_bytes()).await.unwrap();
            let mut response = String::new();
            conn.read_to_string(&mut response).await.unwrap();
            if !response.contains("404 page not found") {
                return response;
            }
            self.env.clock.sleep(Duration::from_millis(10)).await;
        }
        "there is no route".to_string()
    }
}

/// The header of the next request; `None` at the end of the connection.
async fn read_head(conn: &mut Conn) -> Option<String> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(conn.read_u8().await.ok()?);
    }
    Some(String::from_utf8(head).unwrap().to_ascii_lowercase())
}

#[tokio::test(start_paused = true)]
async fn requests_reach_a_service_with_their_origin() {
    let world = World::start(vec![tagged(
        "10.0.0.1",
        &[
            "routers.web.rule=Host(`shop.example`) && PathPrefix(`/api`)",
            "routers.web.middlewares=strip,secure",
            "middlewares.strip.stripprefix.prefixes=/api",
            "middlewares.secure.headers.framedeny=true",
        ],
    )])
    .await;
    world.serve("10.0.0.1").await;
    let headers = "X-Forwarded-For: 1.2.3.4\r\nCookie: a=b\r\nConnection: x-own\r\nX-Own: 1\r\n";
    let response = world.get("/api/items?q=1", headers).await;
    for part in [
        "HTTP/1.1 200 OK",
        "x-frame-options: DENY",
        "from 10.0.0.1:8080",
        "get /items?q=1 http/1.1",
        "host: shop.example",
        "x-forwarded-host: shop.example",
        "x-forwarded-proto: http\r",
        "x-forwarded-port: 80",
        "x-forwarded-prefix: /api",
        "cookie: a=b",
    ] {
        assert!(response.contains(part), "{part} in {response}");
    }
    for part in ["1.2.3.4", "x-own"] {
        assert!(!response.contains(part), "{part} in {response}");
    }
    world.tasks.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn another_instance_responds_if_one_cannot_be_reached() {
    let rule = ["routers.web.rule=Host(`shop.example`)"];
    let services = ["10.0.0.1", "10.0.0.2"].map(|address| tagged(address, &rule));
    let world = World::start(services.to_vec()).await;
    let requests = world.serve("10.0.0.2").await;
    for _ in 0..10 {
        let response = world.get("/", "").await;
        assert!(response.contains("from 10.0.0.2"), "{response}");
    }
    assert_eq!(requests.load(Ordering::Relaxed), 10);
    world.cluster.set(vec![tagged("10.0.0.1", &rule)]);
    while world.get("/", "").await.contains("from 10.0.0.2") {}
    let response = world.get("/", "").await;
    assert!(response.starts_with("HTTP/1.1 502 "), "{response}");
    world.tasks.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn some_requests_are_answered_by_the_ingress_itself() {
    let password = "middlewares.auth.basicauth.users=eva:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=";
    let world = World::start(vec![tagged(
        "10.0.0.1",
        &[
            "routers.tls.rule=Path(`/tls`)",
            "routers.tls.tls=true",
            "routers.auth.rule=Path(`/auth`)",
            "routers.auth.middlewares=auth",
            password,
            "routers.few.rule=Path(`/few`)",
            "routers.few.middlewares=few",
            "middlewares.few.ratelimit.average=1",
            "routers.moved.rule=Path(`/moved`)",
            "routers.moved.middlewares=moved",
            "middlewares.moved.redirectregex.regex=^http://([^/]+)/moved",
            "middlewares.moved.redirectregex.replacement=https://$1/new",
            "routers.inside.rule=Path(`/inside`)",
            "routers.inside.middlewares=inside",
            "middlewares.inside.ipallowlist.sourcerange=192.0.2.0/24",
        ],
    )])
    .await;
    world.serve("10.0.0.1").await;
    let right = "Authorization: Basic ZXZhOnBhc3N3b3Jk\r\n"; // eva:password
    let wrong = "Authorization: Basic ZXZhOnBhc3N3b3Jl\r\n";
    for (path, headers, status, part) in [
        ("/tls", "", 308, "location: https://shop.example:8443/tls"),
        (
            "/auth",
            "",
            401,
            "www-authenticate: Basic realm=\"traefik\"",
        ),
        ("/auth", wrong, 401, ""),
        ("/auth", right, 200, "from 10.0.0.1"),
        ("/few", "", 200, ""),
        ("/few", "", 429, "retry-after: 1"),
        ("/moved", "", 302, "location: https://Shop.Example/new"),
        ("/inside", "", 403, ""),
    ] {
        let response = world.get(path, headers).await;
        let expected = format!("HTTP/1.1 {status} ");
        assert!(response.starts_with(&expected), "{path}: {response}");
        assert!(response.contains(part), "{path}: {response}");
    }
    world.tasks.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_connection_may_change_its_protocol() {
    let rule = "routers.web.rule=PathPrefix(`/`)";
    let world = World::start(vec![tagged("10.0.0.1", &[rule])]).await;
    let listener = world.env.net.listen(addr("10.0.0.1:8080")).await.unwrap();
    let server = async {
        let (mut conn, _) = listener.accept().await.unwrap();
        let head = read_head(&mut conn).await.unwrap();
        assert!(head.contains("upgrade: echo"), "{head}");
        let accepted =
            "HTTP/1.1 101 Switching Protocols\r\nUpgrade: echo\r\nConnection: Upgrade\r\n\r\n";
        conn.write_all(accepted.as_bytes()).await.unwrap();
        let word = conn.read_u32().await.unwrap();
        conn.write_u32(word + 1).await.unwrap();
    };
    let client = async {
        let limit = Duration::from_secs(1);
        let request =
            "GET / HTTP/1.1\r\nHost: a\r\nUpgrade: echo\r\nConnection: keep-alive, Upgrade\r\n\r\n";
        loop {
            let mut conn = world.env.net.connect(addr(HTTP), limit).await.unwrap();
            conn.write_all(request.as_bytes()).await.unwrap();
            let head = read_head(&mut conn).await.unwrap();
            if head.starts_with("http/1.1 101 ") {
                conn.write_u32(7).await.unwrap();
                break assert_eq!(conn.read_u32().await.unwrap(), 8);
            }
            assert!(head.starts_with("http/1.1 404 "), "{head}");
        }
    };
    tokio::join!(server, client);
    world.tasks.shutdown().await;
}

/// Threat: slow-peer
#[tokio::test(start_paused = true)]
async fn silent_clients_are_disconnected() {
    let world = World::start(Vec::new()).await;
    let http2 = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    for sent in ["", "P", http2, "GET / HTTP/1.1\r\nHost: a\r\n"] {
        let limit = Duration::from_secs(1);
        let mut conn = world.env.net.connect(addr(HTTP), limit).await.unwrap();
        conn.write_all(sent.as_bytes()).await.unwrap();
        let mut rest = Vec::new();
        let closed = timeout(&*world.env.clock, 2 * IDLE_MAX, conn.read_to_end(&mut rest));
        closed.await.unwrap().ok();
    }
    // Nobody waits for them when the agent ends.
    let mut silent = Vec::new();
    for port in [HTTP, "10.0.0.9:8443"] {
        let limit = Duration::from_secs(1);
        silent.push(world.env.net.connect(addr(port), limit).await.unwrap());
    }
    world.env.clock.sleep(Duration::from_secs(1)).await;
    let ended = timeout(
        &*world.env.clock,
        Duration::from_secs(1),
        world.tasks.shutdown(),
    );
    ended.await.unwrap();
}
