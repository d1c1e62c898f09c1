//! Who may pass, and how often.

use super::*;

/// Threat: forward-auth
#[tokio::test(start_paused = true)]
async fn only_the_auth_server_sets_its_headers() {
    let site = Site::start(&[&[
        AUTH,
        "forwardauth.authResponseHeaders=Remote-User,Remote-Groups,Content-Length",
        "forwardauth.authResponseHeadersRegex=^Remote-Extra-",
    ]])
    .await;
    let said = ["remote-user: eva", "remote-extra-a: 1", "remote-other: 1"];
    site.auth.replies(200, &said, "welcome");
    let claims = [
        "remote-user: x",
        "remote-groups: x",
        "remote_user: x",
        "remote_extra_b: x",
    ];
    for _ in 0..3 {
        site.send("POST /", &claims, "abc").await;
        let got = site.service.last();
        assert_eq!(
            lines(got.headers(), "remote"),
            ["remote-extra-a: 1", "remote-user: eva"]
        );
        assert_eq!(got.body(), "abc");
    }
    assert_eq!(site.auth.connections.load(Ordering::Relaxed), 1);
}

/// Threat: forward-auth
#[tokio::test(start_paused = true)]
async fn a_request_passes_only_if_the_auth_server_agrees() {
    let site = Site::start(&[&[AUTH]]).await;
    site.auth
        .replies(302, &["location: /login", "set-cookie: a=b"], "go");
    let response = site.get(&[]).await;
    assert_eq!(outcome(&response), "302 go");
    let expected = ["location: http://10.0.0.2:9091/login", "set-cookie: a=b"];
    assert_eq!(lines(response.headers(), ""), expected);
    site.auth.replies(200, &[], "");
    let _never_ends = site.auth.streams();
    assert_eq!(outcome(&site.get(&[]).await), "500 ");
    assert_eq!(site.service.count(), 0);

    let site = Site::start(&[&["forwardauth.address=http://10.0.0.2:1"]]).await;
    assert_eq!(outcome(&site.get(&[]).await), "500 ");
    let site = Site::start(&[&[AUTH, "forwardauth.authsigninurl=/in"]]).await;
    site.auth.replies(401, &["x-a: 1"], "no");
    assert_eq!(lines(site.get(&[]).await.headers(), ""), ["location: /in"]);
}

/// Threat: forward-auth
#[tokio::test(start_paused = true)]
async fn the_auth_server_learns_what_was_asked_for() {
    let claims = [
        "x-forwarded-uri: /u",
        "x-forwarded-host: h",
        "x-forwarded-method: PUT",
    ];
    let (own, claimed) = (["POST", "shop", "/p?q=1"], ["PUT", "h", "/u"]);
    for (trust, is_proxy, expected) in [
        ("true", false, own),
        ("false", true, own),
        ("true", true, claimed),
    ] {
        let options = [AUTH, &format!("forwardauth.trustforwardheader={trust}")];
        let site = if is_proxy {
            Site::behind_proxy(&[&options]).await
        } else {
            Site::start(&[&options]).await
        };
        site.send("POST /p?q=1", &claims, "abc").await;
        let got = site.auth.last();
        let said =
            ["method", "host", "uri"].map(|name| &got.headers()[format!("x-forwarded-{name}")]);
        assert_eq!(said, expected.each_ref());
        assert_eq!(format!("{} {}", got.method(), got.uri()), "GET /verify?x=1");
        assert_eq!(got.headers()["host"], "10.0.0.2:9091");
        assert_eq!(got.body(), "");
    }
}

#[tokio::test(start_paused = true)]
async fn the_auth_server_may_get_the_body_and_set_cookies() {
    let site = Site::start(&[&[
        "forwardauth.address=http://u:p%40+@10.0.0.2:9091",
        "forwardauth.forwardbody=true",
        "forwardauth.maxbodysize=5",
        "forwardauth.preserverequestmethod=true",
        "forwardauth.authrequestheaders=X-A",
        "forwardauth.addauthcookiestoresponse=s,t",
    ]])
    .await;
    site.auth
        .replies(200, &["set-cookie: s=1", "set-cookie: u=1"], "");
    site.service
        .replies(200, &["set-cookie: t=2", "set-cookie: w=2"], "");
    let response = site
        .send("PUT /", &["x-a: 1", "x-ab: 1"], chunked(&["ab", "c"]))
        .await;
    assert_eq!(
        lines(response.headers(), ""),
        ["set-cookie: w=2", "set-cookie: s=1"]
    );
    let got = site.auth.last();
    assert_eq!(
        (got.method().as_str(), &got.body()[..]),
        ("PUT", &b"abc"[..])
    );
    assert_eq!(lines(got.headers(), "x-a"), ["x-a: 1"]);
    assert_eq!(got.headers()["authorization"], "Basic dTpwQCs="); // u:p@+
    assert_eq!(site.service.last().body(), "abc");
    assert_eq!(outcome(&site.send("PUT /", &[], "abcdef").await), "401 ");
}

#[tokio::test(start_paused = true)]
async fn a_service_learns_the_user_of_a_password() {
    let user = "basicauth.users=eva:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=";
    let site = Site::start(&[&[user, "basicauth.headerfield=User-Name"]]).await;
    site.get(&["authorization: Basic ZXZhOnBhc3N3b3Jk", "user_name: root"])
        .await;
    assert_eq!(
        lines(site.service.last().headers(), "user"),
        ["user-name: eva"]
    );
    // Somebody else, with her password.
    let other = site.get(&["authorization: Basic Ym9iOnBhc3N3b3Jk"]).await;
    assert_eq!(outcome(&other), "401 401 Unauthorized\n");
}

/// Threat: forged-headers
#[tokio::test(start_paused = true)]
async fn only_a_trusted_proxy_names_the_address_for_an_allow_list() {
    let ranges = "ipallowlist.sourcerange=192.0.2.1,10.0.0.0/8,2001:db8::";
    for strategy in ["depth=2", "excludedips=198.51.100.0/24"] {
        let strategy = format!("ipallowlist.ipstrategy.{strategy}");
        let options = [ranges, &strategy, "ipallowlist.ipstrategy.ipv6subnet=64"];
        let (direct, proxied) = (
            Site::start(&[&options]).await,
            Site::behind_proxy(&[&options]).await,
        );
        for (hops, status) in [
            ("192.0.2.1, 198.51.100.1", 200),
            ("2001:db8::7,198.51.100.1", 200),
            ("192.0.2.1, 192.0.2.2, 198.51.100.1", 403),
            ("192.0.2.1, unknown, 198.51.100.1", 403),
            ("198.51.100.1", 403),
        ] {
            let header = format!("x-forwarded-for: {hops}");
            assert_eq!(proxied.get(&[&header]).await.status(), status, "{hops}");
            assert_eq!(direct.get(&[&header]).await.status(), 403, "{hops}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_may_wait_a_little_for_its_turn() {
    let site = Site::start(&[&["ratelimit.average=1"]]).await;
    let clock = &site.world.env.clock;
    let started = clock.now();
    assert_eq!(outcome(&site.get(&[]).await), "200 ");
    let early = site.get(&[]).await;
    assert_eq!(outcome(&early), "429 Too Many Requests");
    assert_eq!(early.headers()["retry-after"], "1");
    clock.sleep(Duration::from_millis(600)).await;
    assert_eq!(outcome(&site.get(&[]).await), "200 ");
    assert!(clock.now() - started >= Duration::from_secs(1));
}

/// Threat: forged-headers
#[tokio::test(start_paused = true)]
async fn each_source_has_its_own_rate() {
    for (criterion, name, is_proxy, other) in [
        ("requestheadername=X-Key", "x-key", false, 200),
        ("requesthost=true", "host", false, 200),
        ("ipstrategy.depth=1", "x-forwarded-for", true, 200),
        ("ipstrategy.depth=1", "x-forwarded-for", false, 429),
    ] {
        let criterion = format!("ratelimit.sourcecriterion.{criterion}");
        let options = ["ratelimit.average=1", "ratelimit.period=60", &criterion];
        let site = if is_proxy {
            Site::behind_proxy(&[&options]).await
        } else {
            Site::start(&[&options]).await
        };
        for (source, status) in [(1, 200), (1, 429), (2, other)] {
            let response = site.get(&[&format!("{name}: 192.0.2.{source}")]).await;
            assert_eq!(response.status(), status, "{criterion}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_is_in_flight_until_its_response_ends() {
    let site = Site::start(&[&["inflightreq.amount=1"]]).await;
    let stream = site.service.streams();
    let first = site.open("GET /", &[], Body::empty()).await;
    assert_eq!(
        outcome(&site.get(&[]).await),
        "429 max connections reached: 1"
    );
    assert_eq!(outcome(&site.get(&["host: other"]).await), "200 ");
    drop(stream);
    to_bytes(first.into_body(), 0).await.unwrap();
    assert_eq!(outcome(&site.get(&[]).await), "200 ");
}

#[tokio::test(start_paused = true)]
async fn an_address_has_only_so_many_tcp_connections() {
    let (world, listener) = World::with_instance(&[
        "traefik.tcp.routers.db.rule=HostSNI(`*`)",
        "traefik.tcp.routers.db.entrypoints=db",
        "traefik.tcp.routers.db.middlewares=one",
        "traefik.tcp.middlewares.one.inflightconn.amount=1",
    ])
    .await;
    let (clock, limit) = (&*world.env.clock, Duration::from_secs(5));
    for _ in 0..2 {
        let first = world.connect(5432).await;
        let accepted = timeout(clock, limit, listener.accept()).await.unwrap();
        let mut second = world.connect(5432).await;
        timeout(clock, limit, second.read_u8())
            .await
            .unwrap()
            .unwrap_err();
        drop((first, accepted));
        clock.sleep(limit).await;
    }
}
