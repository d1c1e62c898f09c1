//! Named entry points, the PROXY protocol and UDP.

use super::*;
use tumen_env::Datagram;

const LAN: &str = "10.0.0.9:81";
const DNS: &str = "10.0.0.9:53";
const SECOND: Duration = Duration::from_secs(1);

/// An ingress with one more entry point, and an instance at `10.0.0.1:8080` with these tags.
async fn start(entrance: Entrance, limits: ConnLimits, tags: &[&str]) -> World {
    let mut service = instance("10.0.0.1", 1, "dc1");
    service.tags = tags.iter().map(|tag| format!("traefik.{tag}")).collect();
    let cluster = Arc::new(FakeServers::default());
    cluster.set(vec![service]);
    let settings = Settings {
        limits,
        ..Settings::default()
    };
    World::start_at(cluster, settings, vec![entrance]).await
}

fn lan() -> Entrance {
    Entrance::new("lan", addr(LAN))
}

fn behind_balancer(range: &str) -> Entrance {
    Entrance {
        proxy_protocol: vec![range.parse().unwrap()],
        ..lan()
    }
}

/// The response to a request for `a.example`, after `before`.
async fn ask(world: &World, port: u16, before: &str, line: &str, headers: &str) -> String {
    let mut conn = world.connect(port).await;
    let request =
        format!("{before}{line} HTTP/1.1\r\nHost: a.example\r\nConnection: close\r\n{headers}\r\n");
    conn.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    drop(conn.read_to_string(&mut response).await);
    response
}

#[tokio::test(start_paused = true)]
async fn a_router_is_only_at_its_entry_points() {
    let tags = [
        "http.routers.all.rule=Path(`/all`)",
        "http.routers.own.rule=Path(`/own`)",
        "http.routers.own.entrypoints=lan,db",
    ];
    let world = start(lan(), ConnLimits::default(), &tags).await;
    world.serve("10.0.0.1").await;
    for (port, statuses) in [(80, [200, 404]), (81, [200, 200]), (5432, [404, 200])] {
        for (line, status) in ["GET /all", "GET /own"].into_iter().zip(statuses) {
            let response = ask(&world, port, "", line, "").await;
            let expected = format!("HTTP/1.1 {status} ");
            assert!(response.starts_with(&expected), "{port} {line}: {response}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_tcp_router_takes_a_named_port_from_http_but_not_port_80() {
    let tags = [
        "http.routers.all.rule=Path(`/`)",
        "tcp.routers.all.rule=HostSNI(`*`)",
        "tcp.routers.all.entrypoints=web,lan",
    ];
    let world = start(lan(), ConnLimits::default(), &tags).await;
    world.serve("10.0.0.1").await;
    for (port, is_http) in [(80, true), (81, false)] {
        let mut conn = world.connect(port).await;
        conn.write_all(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n")
            .await
            .unwrap();
        read_head(&mut conn).await.unwrap();
        let received = read_head(&mut conn).await.unwrap();
        assert_eq!(received.contains("x-forwarded-for"), is_http, "{received}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_entry_point_redirects_what_came_without_tls() {
    let entrance = Entrance {
        redirect_port: Some(8443),
        trusted_proxies: vec!["0.0.0.0/0".parse().unwrap()],
        ..lan()
    };
    let tags = ["http.routers.all.rule=PathPrefix(`/`)"];
    let world = start(entrance, ConnLimits::default(), &tags).await;
    world.serve("10.0.0.1").await;
    let location = "location: https://a.example:8443/a/b?x=1";
    for (line, headers, status, part) in [
        ("GET /a//b?x=1", "", 301, location),
        ("POST /a/b?x=1", "", 308, location),
        (
            "GET /",
            "X-Forwarded-Proto: https\r\n",
            200,
            "from 10.0.0.1",
        ),
    ] {
        let response = ask(&world, 81, "", line, headers).await;
        let has_status = response.starts_with(&format!("HTTP/1.1 {status} "));
        assert!(has_status && response.contains(part), "{response}");
    }
}

/// Threat: forged-client
#[tokio::test(start_paused = true)]
async fn only_named_addresses_may_name_a_client() {
    let header = "PROXY TCP4 192.0.2.1 192.0.2.2 1 2\r\n";
    let tags = ["http.routers.all.rule=PathPrefix(`/`)"];
    for (range, before, part) in [
        ("10.0.0.0/8", header, "x-forwarded-for: 192.0.2.1\r"),
        ("10.0.0.0/8", "", "x-forwarded-for: 198.51.100.1, "),
        ("203.0.113.0/24", header, "HTTP/1.1 400 "),
    ] {
        let ranges: Vec<_> = vec![range.parse().unwrap()];
        let entrance = Entrance {
            // What a balancer of connections passes on is its client's.
            trusted_proxies: ranges.clone(),
            proxy_protocol: ranges,
            ..lan()
        };
        let world = start(entrance, ConnLimits::default(), &tags).await;
        world.serve("10.0.0.1").await;
        let response = ask(
            &world,
            81,
            before,
            "GET /",
            "X-Forwarded-For: 198.51.100.1\r\n",
        )
        .await;
        assert!(response.contains(part), "{range} {before}: {response}");
    }
}

#[tokio::test(start_paused = true)]
async fn limits_count_the_client_of_a_balancer() {
    let limits = ConnLimits {
        per_address: Some(1),
        ..ConnLimits::default()
    };
    let world = start(behind_balancer("0.0.0.0/0"), limits, &[]).await;
    let mut open = Vec::new();
    for (client, is_served) in [(1, true), (2, true), (1, false)] {
        let mut conn = world.connect(81).await;
        let sent = format!(
            "PROXY TCP4 192.0.2.{client} 10.0.0.9 1 2\r\nGET / HTTP/1.1\r\nHost: a\r\n\r\n"
        );
        conn.write_all(sent.as_bytes()).await.unwrap();
        assert_eq!(read_head(&mut conn).await.is_some(), is_served);
        open.push(conn);
    }
}

#[tokio::test(start_paused = true)]
async fn an_instance_learns_the_client_before_it_speaks() {
    let tags = [
        "tcp.routers.mail.rule=HostSNI(`*`)",
        "tcp.routers.mail.entrypoints=lan",
        "tcp.services.mail.loadbalancer.proxyprotocol.version=1",
    ];
    let world = start(behind_balancer("0.0.0.0/0"), ConnLimits::default(), &tags).await;
    let listener = world.env.net.listen(addr("10.0.0.1:8080")).await.unwrap();
    let mut client = world.connect(81).await;
    let binary = b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c\xc0\0\x02\x01\xc0\0\x02\x02\0\x01\0\x19";
    client.write_all(binary).await.unwrap();
    let (mut instance, _) = listener.accept().await.unwrap();
    client.write_all(b"QUIT").await.unwrap();
    client.shutdown().await.unwrap();
    let mut received = String::new();
    instance.read_to_string(&mut received).await.unwrap();
    assert_eq!(received, "PROXY TCP4 192.0.2.1 192.0.2.2 1 25\r\nQUIT");
}

/// An ingress with a UDP route, and the socket of its instance.
async fn start_udp(limits: ConnLimits) -> (World, Box<dyn Datagram>) {
    let entrance = Entrance {
        is_udp: true,
        ..Entrance::new("dns", addr(DNS))
    };
    let world = start(entrance, limits, &["udp.routers.dns.entrypoints=dns"]).await;
    let instance = bind(&world, "10.0.0.1:8080").await;
    (world, instance)
}

async fn bind(world: &World, at: &str) -> Box<dyn Datagram> {
    world.env.net.bind_udp(addr(at)).await.unwrap()
}

/// The address from which the instance gets a datagram of the client.
async fn session(
    world: &World,
    client: &dyn Datagram,
    instance: &dyn Datagram,
) -> Option<SocketAddr> {
    client.send_to(b"ping", addr(DNS)).await.unwrap();
    let received = timeout(&*world.env.clock, SECOND, instance.receive()).await;
    let (bytes, ends) = received.ok()?.unwrap();
    assert_eq!(bytes, b"ping");
    Some(ends.peer)
}

#[tokio::test(start_paused = true)]
async fn a_udp_session_lasts_while_either_end_sends() {
    let (world, instance) = start_udp(ConnLimits::default()).await;
    let (client, stranger) = (
        bind(&world, "10.0.1.1:1").await,
        bind(&world, "10.0.1.2:1").await,
    );
    let first = session(&world, &*client, &*instance).await.unwrap();
    for _ in 0..3 {
        world.env.clock.sleep(2 * SECOND).await;
        stranger.send_to(b"forged", first).await.unwrap();
        instance.send_to(b"pong", first).await.unwrap();
        let (bytes, ends) = client.receive().await.unwrap();
        assert_eq!((&bytes[..], ends.peer), (&b"pong"[..], addr(DNS)));
    }
    assert_eq!(session(&world, &*client, &*instance).await, Some(first));
    world.env.clock.sleep(4 * SECOND).await;
    assert_ne!(session(&world, &*client, &*instance).await.unwrap(), first);
}

#[tokio::test(start_paused = true)]
async fn a_udp_session_ends_with_its_instance() {
    let (world, old) = start_udp(ConnLimits::default()).await;
    let (client, new) = (
        bind(&world, "10.0.1.1:1").await,
        bind(&world, "10.0.0.2:8080").await,
    );
    session(&world, &*client, &*old).await.unwrap();
    world.cluster.set(vec![ServiceRegistration {
        tags: vec!["traefik.udp.routers.dns.entrypoints=dns".to_string()],
        ..instance("10.0.0.2", 1, "dc1")
    }]);
    world.env.clock.sleep(2 * SECOND).await;
    session(&world, &*client, &*new).await.unwrap();
}

/// Threat: slow-peer
#[tokio::test(start_paused = true)]
async fn udp_sessions_are_limited() {
    let limits = ConnLimits {
        per_address: Some(1),
        ..ConnLimits::of(2)
    };
    let (world, instance) = start_udp(limits).await;
    for (from, is_served) in [
        ("10.0.1.1:1", true),
        ("10.0.1.1:2", false),
        ("10.0.1.2:1", true),
        ("10.0.1.3:1", false),
    ] {
        let client = bind(&world, from).await;
        let served = session(&world, &*client, &*instance).await;
        assert_eq!(served.is_some(), is_served, "{from}");
    }
    world.env.clock.sleep(4 * SECOND).await;
    let client = bind(&world, "10.0.1.3:1").await;
    session(&world, &*client, &*instance).await.unwrap();
}
