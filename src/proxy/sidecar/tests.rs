mod ingress;

use std::fs;

use jiff::Timestamp;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;
use tumen_env::sim::SimWorld;
use tumen_env::tls::{Authority, Lifetime, Names, signing_request};
use tumen_model::job::connect::{ExposedPath, ProxyIdentity, ProxySettings, UpstreamSettings};

const LIMIT: Duration = Duration::from_secs(1);

fn service(name: &str) -> MeshService {
    MeshService {
        namespace: "default".to_string(),
        name: name.to_string(),
    }
}

fn authority(seed: u8) -> (Authority, String) {
    let lifetime = Lifetime::days(Timestamp::now(), 1);
    Authority::from_seed(&[seed; 32], "test", lifetime).unwrap()
}

/// The certificate of a service from the authority with this seed.
fn identity(name: &str, seed: u8) -> ProxyIdentity {
    let (authority, authorities) = authority(seed);
    let (request, key) = signing_request().unwrap();
    let names = Names {
        uris: vec![service(name).spiffe_id("global")],
        ..Names::default()
    };
    let lifetime = Lifetime::days(Timestamp::now(), 1);
    ProxyIdentity {
        certificate: authority.sign(&request, &names, lifetime).unwrap(),
        key,
        authorities,
    }
}

fn settings(name: &str) -> ProxySettings {
    ProxySettings {
        service: service(name),
        port: 20000,
        local_service: String::new(),
        identity: identity(name, 1),
        upstreams: Vec::new(),
        sources: None,
        exposed: Vec::new(),
        metrics: String::new(),
        outbound_port: 0,
    }
}

/// Some machines with a proxy each.
struct World {
    sim: SimWorld,
    tasks: TaskSet,
    dir: tempfile::TempDir,
}

impl World {
    fn new() -> Self {
        Self {
            sim: SimWorld::new(1),
            tasks: TaskSet::new(CancellationToken::new()),
            dir: tempfile::tempdir().unwrap(),
        }
    }

    /// Replaces the settings of a machine's proxy.
    fn write(&self, machine: &str, settings: &ProxySettings) {
        let dir = self.dir.path().join(machine);
        fs::create_dir_all(&dir).unwrap();
        let new = dir.join("new");
        fs::write(&new, serde_json::to_vec(settings).unwrap()).unwrap();
        fs::rename(new, dir.join(ProxySettings::FILE)).unwrap();
    }

    async fn start(&self, machine: &str, settings: &ProxySettings) -> Env {
        self.write(machine, settings);
        let env = self.sim.env(machine);
        let file = SettingsFile::open(&self.dir.path().join(machine)).unwrap();
        let listeners = Listeners::open(&env, machine.parse().unwrap(), &file.current())
            .await
            .unwrap();
        start(&env, file, listeners, &self.tasks);
        env
    }

    /// Starts a proxy for `name`, and the service, which sends its answer and what it has read.
    async fn serve(&self, machine: &'static str, name: &str) {
        self.serve_with(machine, settings(name)).await;
    }

    async fn serve_with(&self, machine: &'static str, settings: ProxySettings) {
        let settings = ProxySettings {
            local_service: format!("{machine}:80"),
            ..settings
        };
        let env = self.start(machine, &settings).await;
        let addr = format!("{machine}:80").parse().unwrap();
        let listener = env.net.listen(addr).await.unwrap();
        let token = self.tasks.token().clone();
        self.tasks.spawn("service", async move {
            while let Some(Ok((mut conn, _))) = token.run_until_cancelled(listener.accept()).await {
                let mut text = String::new();
                let read = conn.read_to_string(&mut text).await;
                let answer = format!("{machine} got {text}");
                // Connections that the proxy refuses are closed at once.
                if read.is_ok() && conn.write_all(answer.as_bytes()).await.is_ok() {
                    drop(conn.shutdown().await);
                }
            }
        });
    }
}

/// What the service behind an upstream sends back; empty if the connection is closed.
async fn ask(env: &Env, port: u16) -> String {
    let addr = SocketAddr::new(env.net.resolve("10.0.0.1:1").await.unwrap()[0].ip(), port);
    let mut conn = env.net.connect(addr, LIMIT).await.unwrap();
    let mut answer = String::new();
    let sent = conn.write_all(b"hello").await;
    if sent.is_err() || conn.shutdown().await.is_err() {
        return answer;
    }
    drop(conn.read_to_string(&mut answer).await);
    answer
}

fn upstream(name: &str, at: u16, instances: &[&str]) -> UpstreamSettings {
    UpstreamSettings {
        service: service(name),
        bind: format!("10.0.0.1:{at}"),
        hosts: Vec::new(),
        http2: false,
        instances: instances.iter().map(|ip| format!("{ip}:20000")).collect(),
    }
}

#[tokio::test(start_paused = true)]
async fn tasks_reach_instances_that_answer() {
    let world = World::new();
    world.serve("10.0.0.2", "api").await;
    world.serve("10.0.0.3", "api").await;
    let mut web = settings("web");
    web.upstreams = vec![upstream("api", 9000, &["10.0.0.2", "10.0.0.3", "10.0.0.4"])];
    let env = world.start("10.0.0.1", &web).await;
    let mut answers = Vec::new();
    for _ in 0..6 {
        answers.push(ask(&env, 9000).await);
    }
    answers.sort();
    answers.dedup();
    assert_eq!(answers, ["10.0.0.2 got hello", "10.0.0.3 got hello"]);

    // New settings take effect without a restart, and damaged ones do not.
    web.upstreams = vec![upstream("api", 9000, &["10.0.0.3"])];
    world.write("10.0.0.1", &web);
    assert_eq!(ask(&env, 9000).await, "10.0.0.3 got hello");
    assert_eq!(ask(&env, 9000).await, "10.0.0.3 got hello");
    let file = world.dir.path().join("10.0.0.1").join(ProxySettings::FILE);
    fs::write(file, "{").unwrap();
    assert_eq!(ask(&env, 9000).await, "10.0.0.3 got hello");
    world.tasks.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn both_ends_verify_the_other_one() {
    let world = World::new();
    world.serve("10.0.0.2", "api").await;
    let mut web = settings("web");
    // The address belongs to another service now.
    web.upstreams = vec![
        upstream("api", 9000, &["10.0.0.2"]),
        upstream("db", 9001, &["10.0.0.2"]),
    ];
    let env = world.start("10.0.0.1", &web).await;
    assert_eq!(ask(&env, 9000).await, "10.0.0.2 got hello");
    assert_eq!(ask(&env, 9001).await, "");

    // It trusts the service, but the service does not trust it.
    let own = web.identity.clone();
    web.identity = identity("web", 2);
    web.identity.authorities = own.authorities;
    world.write("10.0.0.1", &web);
    assert_eq!(ask(&env, 9000).await, "");
    world.tasks.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn intentions_say_who_may_connect() {
    let world = World::new();
    let mut db = settings("db");
    db.sources = Some(vec!["api".to_string()]);
    db.metrics = "10.0.0.2:9102".to_string();
    world.serve_with("10.0.0.2", db).await;
    let mut own = settings("web");
    own.upstreams = vec![upstream("db", 9000, &["10.0.0.2"])];
    let env = world.start("10.0.0.1", &own).await;
    assert_eq!(ask(&env, 9000).await, "");
    own.identity = identity("api", 1);
    world.write("10.0.0.1", &own);
    assert_eq!(ask(&env, 9000).await, "10.0.0.2 got hello");
    let [called] = &traffic::summary(&env.metrics.snapshot())[..] else {
        panic!("one service was called")
    };
    assert_eq!(
        (called.direction, &called.peer),
        (Direction::Out, &service("db"))
    );
    assert_eq!(
        (called.counts.connections, called.counts.received_bytes),
        (2, 18)
    );

    let addr = "10.0.0.2:9102".parse().unwrap();
    let mut conn = env.net.connect(addr, LIMIT).await.unwrap();
    let request = b"GET /metrics HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n";
    conn.write_all(request).await.unwrap();
    let mut metrics = String::new();
    conn.read_to_string(&mut metrics).await.unwrap();
    for line in [
        "tumen_connect_connections{direction=\"in\",service=\"api\",service_namespace=\"default\"} 1",
        "tumen_connect_refused 1",
    ] {
        assert!(metrics.contains(line), "{line} in {metrics}");
    }
    world.tasks.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn exposed_paths_need_no_certificate() {
    let world = World::new();
    let mut web = settings("web");
    web.exposed = vec![ExposedPath {
        path: "/health".to_string(),
        port: 8000,
        local_port: 8001,
        http2: false,
    }];
    let env = world.start("10.0.0.1", &web).await;
    let listener = env
        .net
        .listen("127.0.0.1:8001".parse().unwrap())
        .await
        .unwrap();
    let token = world.tasks.token().clone();
    world.tasks.spawn("server", async move {
        while let Some(Ok((mut conn, _))) = token.run_until_cancelled(listener.accept()).await {
            let response = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\nup";
            conn.read_u8().await.unwrap();
            conn.write_all(response).await.unwrap();
        }
    });
    let get = async |path: &str| {
        let addr = "10.0.0.1:8000".parse().unwrap();
        let mut conn = env.net.connect(addr, LIMIT).await.unwrap();
        let request = format!("GET {path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n");
        conn.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        conn.read_to_string(&mut response).await.unwrap();
        response
    };
    assert!(get("/health").await.ends_with("\r\n\r\nup"));
    assert!(get("/").await.starts_with("HTTP/1.1 404"));
    assert!(get("/x/..//%68ealth").await.ends_with("\r\n\r\nup"));
    assert!(get("/health/../admin").await.starts_with("HTTP/1.1 404"));
    world.tasks.shutdown().await;
}
