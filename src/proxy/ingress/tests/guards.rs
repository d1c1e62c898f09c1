//! What clients and the jobs of other namespaces cannot do.

use axum::body::Body;
use hyper_util::rt::{TokioExecutor, TokioIo};

use super::*;
use crate::http_server::SEND_MAX;
use tumen_model::namespace::NamespaceSpec;
use tumen_rpc::api::ApiError;

const ALL: &str = "routers.all.rule=PathPrefix(`/`)";

async fn serving(options: &[&str]) -> World {
    let world = World::start(vec![tagged("10.0.0.1", options)]).await;
    world.serve("10.0.0.1").await;
    world
}

/// The status of a response, and the target that the service got.
fn outcome(response: &str) -> String {
    let target = response.lines().find_map(|line| line.strip_prefix("get "));
    let target = target.and_then(|rest| rest.split(' ').next());
    format!("{} {}", &response[9..12], target.unwrap_or("-"))
}

/// Threat: path-spelling
#[tokio::test(start_paused = true)]
async fn no_spelling_of_a_path_gets_around_a_password() {
    let world = serving(&[
        ALL,
        "routers.admin.rule=PathPrefix(`/admin`) || Path(`/café`) || Path(`/a%20b`) || Path(`/@me`) || Path(`/api/own`)",
        "routers.admin.middlewares=auth",
        "middlewares.auth.basicauth.users=eva:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=",
        "routers.api.rule=PathPrefix(`/api`)",
        "routers.api.middlewares=strip",
        "middlewares.strip.stripprefix.prefixes=/api",
        "routers.files.rule=PathPrefix(`/files`)",
        "routers.files.middlewares=files",
        "middlewares.files.replacepathregex.regex=^/files(.*)",
        "middlewares.files.replacepathregex.replacement=/public/$1",
    ])
    .await;
    for (path, expected) in [
        ("//admin", "401 -"),
        ("/./admin", "401 -"),
        ("/%61dmin", "401 -"),
        ("/x/%2e%2e/admin", "401 -"),
        ("http://shop.example/x/../admin", "401 -"),
        ("/caf%c3%a9", "401 -"),
        ("/a%20b", "401 -"),
        ("/%2Fadmin", "400 -"),
        ("/%5Cadmin", "400 -"),
        ("/;/admin", "400 -"),
        ("/%40me", "400 -"),
        ("/@me;x", "400 -"),
        ("/@me%00", "400 -"),
        ("/x/..%2Fadmin", "400 -"),
        ("/apiown", "400 -"),
        ("/api./own", "400 -"),
        ("/api../admin", "400 -"),
        ("/files../admin", "400 -"),
        ("/admin/../x//%79?q=/../%61", "200 /x/y?q=/../%61"),
        ("/a%2Fb;c", "200 /a%2fb;c"),
        ("/%61pi/a%2Fb%20c", "200 /a%2fb%20c"),
        ("/api./x", "200 /x"),
        ("/files-1", "200 /public/-1"),
    ] {
        assert_eq!(outcome(&world.get(path, "").await), expected, "{path}");
    }
}

/// Threat: forged-headers
#[tokio::test(start_paused = true)]
async fn a_client_cannot_set_or_remove_the_headers_of_the_ingress() {
    let world = serving(&[
        ALL,
        "routers.all.middlewares=role",
        "middlewares.role.headers.customrequestheaders.X-Role=guest",
        "routers.inside.rule=Header(`X-Forwarded-For`, `invented`)",
    ])
    .await;
    let names = [
        "X-Forwarded-For",
        "X-Forwarded-Prefix",
        "X-Forwarded-Tls-Client-Cert",
        "X_Forwarded_For",
        "X-Forwarded_Host",
        "X_Real_Ip",
        "Forwarded",
        "X_Role",
    ];
    let headers = names.map(|name| format!("{name}: invented\r\n")).concat();
    let headers = headers + "Connection: x-role, x-real-ip\r\n";
    let response = world.get("/", &headers).await;
    assert!(!response.contains("invented"), "{response}");
    assert!(response.contains("x-role: guest"), "{response}");
    assert!(response.contains("x-real-ip: "), "{response}");
}

#[tokio::test(start_paused = true)]
async fn a_trusted_proxy_says_who_its_client_is() {
    let cluster = Arc::new(FakeServers::default());
    cluster.set(vec![tagged("10.0.0.1", &[ALL])]);
    let mut settings = Settings::default();
    settings.limits.trusted_proxies = vec!["0.0.0.0/0".parse().unwrap()];
    let world = World::start_with(cluster, settings).await;
    world.serve("10.0.0.1").await;
    let headers =
        "X-Forwarded-For: 192.0.2.1\r\nX-Forwarded-Proto: https\r\nX_Real_Ip: invented\r\n";
    let response = world.get("/", headers).await;
    for part in ["x-forwarded-for: 192.0.2.1, ", "x-forwarded-proto: https"] {
        assert!(response.contains(part), "{part} in {response}");
    }
    assert!(!response.contains("invented"), "{response}");
}

/// Threat: ingress-abuse
#[tokio::test(start_paused = true)]
async fn routers_with_the_same_name_have_their_own_rate_limits() {
    let limited = |namespace: &str| ServiceRegistration {
        namespace: namespace.into(),
        ..tagged(
            "10.0.0.1",
            &[
                &format!("routers.web.rule=Path(`/{namespace}`)"),
                "routers.web.middlewares=few",
                "middlewares.few.ratelimit.average=1",
                "middlewares.few.ratelimit.period=1h",
            ],
        )
    };
    let world = World::start(vec![limited("a"), limited("b")]).await;
    world.serve("10.0.0.1").await;
    for (path, expected) in [("/a", "200 /a"), ("/a", "429 -"), ("/b", "200 /b")] {
        assert_eq!(outcome(&world.get(path, "").await), expected);
    }
}

fn shop_has_its_host() -> Result<Vec<NamespaceSpec>, ApiError> {
    Ok(vec![NamespaceSpec {
        name: "shop".into(),
        ingress_hosts: vec!["shop.example".to_string()],
        ..NamespaceSpec::default()
    }])
}

#[tokio::test(start_paused = true)]
async fn the_ingress_routes_nothing_until_it_knows_whose_hosts_they_are() {
    let cluster = Arc::new(FakeServers::default());
    cluster.set(vec![tagged("10.0.0.1", &[ALL])]);
    cluster.set_namespaces(Err(ApiError::NoLeader));
    let world = World::start_with(cluster, Settings::default()).await;
    world.serve("10.0.0.1").await;
    for (answer, is_routed) in [
        (Err(ApiError::NoLeader), false),
        // Older servers, which are then upgraded.
        (Err(ApiError::Denied), true),
        (shop_has_its_host(), false),
        (Err(ApiError::Denied), false),
        (Ok(Vec::new()), true),
    ] {
        let step = format!("{answer:?}");
        world.cluster.set_namespaces(answer);
        world.env.clock.sleep(Duration::from_secs(5)).await;
        let response = world.get("/", "").await;
        assert_eq!(response.contains("from 10.0.0.1"), is_routed, "{step}");
    }
}

/// Threat: slow-peer
#[tokio::test(start_paused = true)]
async fn a_body_must_not_trickle() {
    for (bytes, expected) in [(1, "http/1.1 408 "), (2000, "http/1.1 200 ")] {
        let (world, listener) = World::with_instance(&[&format!("traefik.http.{ALL}")]).await;
        let length = 20 * bytes;
        world.tasks.spawn_cancellable("server", async move {
            let (mut conn, _) = listener.accept().await.unwrap();
            drop(listener);
            read_head(&mut conn).await;
            conn.read_exact(&mut vec![0; length]).await?;
            conn.write_all(connections::OK.as_bytes()).await
        });
        let mut conn = world.connect(80).await;
        let head = format!("PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: {length}\r\n\r\n");
        conn.write_all(head.as_bytes()).await.unwrap();
        for _ in 0..20 {
            world.env.clock.sleep(Duration::from_secs(10)).await;
            conn.write_all(&vec![0; bytes]).await.ok();
        }
        let head = read_head(&mut conn).await.unwrap();
        assert!(head.starts_with(expected), "{head}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_reads_nothing_is_disconnected() {
    let (env, tasks) = (Env::sim(1), TaskSet::new(CancellationToken::new()));
    let (mut client, conn) = tokio::io::duplex(100);
    client.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
    let large = |_| async { hyper::Response::new(Body::from(vec![0; 1000])) };
    let serving = crate::http_server::serve(&env, Box::new(conn), &tasks, large);
    timeout(&*env.clock, 2 * SEND_MAX, serving)
        .await
        .unwrap()
        .unwrap_err();
}

/// It answers pings, so it is not silent.
#[tokio::test(start_paused = true)]
async fn a_connection_of_http2_lasts_as_long_as_it_has_requests() {
    let (world, listener) = World::with_instance(&[&format!("traefik.http.{ALL}")]).await;
    let clock = world.env.clock.clone();
    world.tasks.spawn_cancellable("server", async move {
        let (mut conn, _) = listener.accept().await.unwrap();
        drop(listener);
        connections::respond(&mut conn, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\no").await;
        clock.sleep(5 * IDLE_MAX).await;
        conn.write_all(b"k").await
    });
    let io = TokioIo::new(world.connect(80).await);
    let opened = hyper::client::conn::http2::handshake(TokioExecutor::new(), io);
    let (mut sender, conn) = opened.await.unwrap();
    let conn = tokio::spawn(conn);
    let request = hyper::Request::get("http://a/")
        .body(Body::empty())
        .unwrap();
    let response = sender.send_request(request).await.unwrap();
    let body = axum::body::to_bytes(Body::new(response.into_body()), 2).await;
    assert_eq!(body.unwrap(), "ok");
    let closed = timeout(&*world.env.clock, 2 * IDLE_MAX, conn).await;
    closed.unwrap().unwrap().unwrap();
}
