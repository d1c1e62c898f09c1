//! The operator's TLS options. Where nothing else is said, Traefik 3.7 has given the same results.

use tokio_rustls::rustls::{ClientConfig, ProtocolVersion};

use super::*;
use tumen_env::tls::testing::TestAuthority;
use tumen_env::tls::{self, Identity, Secured};

/// `options`: each is `NAME.OPTION=VALUE`, where the value `CA` is the certificate of `authority`.
fn file(authority: &TestAuthority, options: &[&str]) -> Definitions {
    let value = |option: &&str| {
        let (keys, value) = option.split_once('=').unwrap();
        let keys = ["tls", "options"].into_iter().chain(keys.split('.'));
        let value = match value {
            "CA" => std::fs::read_to_string(authority.file()).unwrap(),
            value => value.to_string(),
        };
        (keys.map(String::from).collect(), value)
    };
    Definitions::new(options.iter().map(value).collect(), &[]).unwrap()
}

/// `routers`: their rules, and the names of their options.
async fn start(file: Definitions, routers: &[(&str, &str)]) -> (World, watch::Sender<Definitions>) {
    let mut service = instance("10.0.0.1", 1, "dc1");
    for (index, (rule, options)) in routers.iter().enumerate() {
        let kind = if rule.contains("HostSNI") {
            "tcp"
        } else {
            "http"
        };
        let tags = [
            format!("rule={rule}"),
            format!("tls.options={options}@file"),
        ];
        let tags = tags.map(|tag| format!("traefik.{kind}.routers.r{index}.{tag}"));
        service.tags.extend(tags);
    }
    let cluster = Arc::new(FakeServers::default());
    cluster.set(vec![service]);
    let settings = Settings::default();
    let sender = settings.file.clone();
    sender.send_replace(file);
    let proxied = Entrance {
        trusted_proxies: vec!["0.0.0.0/0".parse().unwrap()],
        ..Entrance::new("proxied", addr("10.0.0.9:81"))
    };
    let world = World::start_at(cluster, settings, vec![proxied]).await;
    world.serve("10.0.0.1").await;
    (world, sender)
}

fn client(identity: Option<&Identity>) -> Arc<ClientConfig> {
    Arc::new(tls::trusting(identity))
}

async fn connect(world: &World, client: &Arc<ClientConfig>, name: &str) -> Option<Secured> {
    let name = name.to_string().try_into().unwrap();
    tls::connect(world.connect(8443).await, name, client.clone())
        .await
        .ok()
}

/// 0: the connection has failed.
async fn status_on(conn: &mut Conn, host: &str, path: &str) -> u16 {
    let request =
        format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nX-Forwarded-Proto: https\r\n\r\n");
    drop(conn.write_all(request.as_bytes()).await);
    drop(conn.flush().await);
    let Some(head) = read_head(conn).await else {
        return 0;
    };
    let status = head[9..12].parse().unwrap();
    if status == 200 {
        read_head(conn).await.unwrap();
    }
    status
}

async fn status(
    world: &World,
    client: &Arc<ClientConfig>,
    name: &str,
    host: &str,
    path: &str,
) -> u16 {
    match connect(world, client, name).await {
        Some(mut secured) => status_on(&mut secured.conn, host, path).await,
        None => 0,
    }
}

/// Threat: client-certificate
#[tokio::test(start_paused = true)]
async fn clients_need_the_certificate_that_the_options_ask_for() {
    let (authority, other) = (TestAuthority::new(), TestAuthority::new());
    let [known, unknown] = [&authority, &other].map(|one| one.identity_for(&["eva"]));
    for (kind, expected) in [
        ("", [0, 200, 0]),
        ("NoClientCert", [200, 200, 200]),
        ("RequestClientCert", [200, 200, 200]),
        ("RequireAnyClientCert", [0, 200, 200]),
        ("VerifyClientCertIfGiven", [200, 200, 0]),
        ("RequireAndVerifyClientCert", [0, 200, 0]),
    ] {
        let option = format!("m.clientAuth.clientAuthType={kind}");
        let file = file(&authority, &["m.clientAuth.caFiles[0]=CA", &option]);
        let routers = [("Host(`http.test`)", "m"), ("HostSNI(`tcp.test`)", "m")];
        let (world, _) = start(file, &routers).await;
        for host in ["http.test", "tcp.test"] {
            for (identity, expected) in [None, Some(&known), Some(&unknown)]
                .into_iter()
                .zip(expected)
            {
                let got = status(&world, &client(identity), host, host, "/").await;
                assert_eq!(got, expected, "{kind} at {host}");
            }
        }
    }
}

/// Threat: client-certificate
#[tokio::test(start_paused = true)]
async fn no_other_handshake_leads_to_a_route_with_options() {
    let authority = TestAuthority::new();
    let options = ["m.clientAuth.caFiles[0]=CA", "new.minVersion=VersionTLS13"];
    let routers = [
        ("Host(`m.test`)", "m"),
        ("Host(`open.test`)", "default"),
        ("Host(`new.test`)", "new"),
        // Traefik serves these to everybody.
        ("Host(`*.w.test`)", "m"),
        ("HostRegexp(`^re[0-9].test$`)", "m"),
        ("Host(`both.test`)", "default"),
        ("Host(`both.test`) && Path(`/m`)", "m"),
        ("PathPrefix(`/hostless`)", "m"),
    ];
    let (world, _) = start(file(&authority, &options), &routers).await;
    let (nobody, eva) = (
        client(None),
        client(Some(&authority.identity_for(&["eva"]))),
    );
    for (client, name, host, path, expected) in [
        (&nobody, "open.test", "open.test", "/", 200),
        (&nobody, "open.test", "m.test", "/", 421),
        (&nobody, "new.test", "m.test", "/", 421),
        (&nobody, "10.0.0.9", "m.test", "/", 421),
        (&eva, "m.test", "open.test", "/", 421),
        (&eva, "M.test", "m.test", "/", 200),
        (&nobody, "open.test", "a.w.test", "/", 421),
        (&eva, "a.w.test", "a.w.test", "/", 200),
        (&nobody, "re1.test", "re1.test", "/", 0),
        (&eva, "re1.test", "re1.test", "/", 200),
        (&nobody, "both.test", "both.test", "/", 200),
        (&nobody, "both.test", "both.test", "/m", 421),
        (&nobody, "both.test", "both.test", "/%2Fm", 400),
        (&nobody, "x.test", "x.test", "/hostless", 421),
    ] {
        let got = status(&world, client, name, host, path).await;
        assert_eq!(got, expected, "{name} {host}{path}");
    }
    for (host, expected) in [("m.test", 421), ("new.test", 200)] {
        let got = status_on(&mut world.connect(81).await, host, "/").await;
        assert_eq!(got, expected, "{host} behind a proxy");
    }
}

/// Threat: client-certificate
#[tokio::test(start_paused = true)]
async fn connections_and_sessions_do_not_outlast_their_options() {
    let authority = TestAuthority::new();
    let before = file(&authority, &["m.sniStrict=false"]);
    let (world, current) = start(before, &[("Host(`m.test`)", "m")]).await;
    let nobody = client(None);
    let mut open = connect(&world, &nobody, "m.test").await.unwrap().conn;
    assert_eq!(status_on(&mut open, "m.test", "/").await, 200);
    current.send_replace(file(&authority, &["m.clientAuth.caFiles[0]=CA"]));
    world.env.clock.sleep(Duration::from_secs(1)).await;
    assert_eq!(status_on(&mut open, "m.test", "/").await, 421);
    assert_eq!(status(&world, &nobody, "m.test", "m.test", "/").await, 0);
}

#[tokio::test(start_paused = true)]
async fn options_choose_the_version_the_suite_and_the_protocol() {
    let suite = "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256";
    let options = [
        "old.maxVersion=VersionTLS12",
        &format!("old.cipherSuites=TLS_RSA_WITH_AES_128_CBC_SHA,{suite}"),
        "old.alpnProtocols[0]=http/1.1",
        "default.sniStrict=true",
    ];
    let file = file(&TestAuthority::new(), &options);
    let (world, _) = start(file, &[("Host(`old.test`)", "old")]).await;
    let mut config = tls::trusting(None);
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    let config = Arc::new(config);
    let secured = connect(&world, &config, "old.test").await.unwrap();
    assert_eq!(secured.version, Some(ProtocolVersion::TLSv1_2));
    assert_eq!(secured.cipher_suite.unwrap().as_str(), Some(suite));
    assert_eq!(secured.protocol.unwrap(), b"http/1.1");
    assert!(connect(&world, &config, "other.test").await.is_none());
}
