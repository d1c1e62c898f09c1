//! Headers, redirects and paths.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_response_passes_the_earlier_middlewares_backwards() {
    let outer = &[
        "headers.framedeny=true",
        "headers.customresponseheaders.X-A=outer",
    ][..];
    let inner = &[
        "headers.customframeoptionsvalue=inner",
        "headers.customresponseheaders.X-A=inner",
    ];
    let closed = &["ipallowlist.sourcerange=192.0.2.1"];
    let unreached = &["headers.customresponseheaders.X-B=1"];
    for (chain, expected) in [
        (&[outer, inner][..], "200 "),
        (&[outer, inner, closed, unreached], "403 Forbidden"),
    ] {
        let response = Site::start(chain).await.get(&[]).await;
        assert_eq!(outcome(&response), expected);
        assert_eq!(
            lines(response.headers(), ""),
            ["x-a: outer", "x-frame-options: DENY"]
        );
    }
}

#[tokio::test(start_paused = true)]
async fn custom_headers_have_the_last_word() {
    let site = Site::start(&[&[
        "headers.customrequestheaders.Host=inner",
        "headers.customrequestheaders.X-Forwarded-Proto=https",
    ]])
    .await;
    site.get(&[]).await;
    let got = site.service.last();
    assert_eq!(got.headers()["host"], "inner");
    assert_eq!(got.headers()["x-forwarded-proto"], "https");
    assert_eq!(got.headers()["x-forwarded-host"], "shop");
}

#[tokio::test(start_paused = true)]
async fn other_origins_get_what_cors_allows() {
    let site = Site::start(&[&[
        "headers.accessControlAllowOriginList=http://a,http://b",
        r"headers.accessControlAllowOriginListRegex=c\.d$",
        "headers.accessControlAllowMethods=GET, PUT",
        "headers.accessControlExposeHeaders=X-E",
        "headers.accessControlAllowCredentials=true",
        "headers.accessControlMaxAge=100",
        "headers.addVaryHeader=true",
    ]])
    .await;
    let asks = ["origin: http://b", "access-control-request-method: PUT"];
    let preflight = site.send("OPTIONS /", &asks, "").await;
    assert_eq!(
        lines(preflight.headers(), ""),
        [
            "access-control-allow-credentials: true",
            "access-control-allow-methods: GET,PUT",
            "access-control-allow-origin: http://b",
            "access-control-max-age: 100",
        ]
    );
    assert_eq!(site.service.count(), 0);
    site.service.replies(200, &["vary: X"], "");
    assert_eq!(
        lines(site.get(&["origin: http://c.d"]).await.headers(), ""),
        [
            "access-control-allow-credentials: true",
            "access-control-allow-origin: http://c.d",
            "access-control-expose-headers: X-E",
            "vary: X,Origin",
        ]
    );
    let foreign = site.get(&["origin: http://a.evil"]).await;
    assert!(
        !foreign
            .headers()
            .contains_key("access-control-allow-origin")
    );
}

#[tokio::test(start_paused = true)]
async fn strict_transport_security_needs_tls_or_force() {
    for (option, is_sent) in [
        ("headers.forcestsheader=false", false),
        ("headers.forcestsheader=true", true),
        ("headers.sslproxyheaders.X-S=y", true),
    ] {
        let site =
            Site::start(&[&["headers.stsseconds=5", "headers.stspreload=true", option]]).await;
        let sent = lines(site.get(&["x-s: y"]).await.headers(), "").pop();
        let expected = is_sent.then_some("strict-transport-security: max-age=5; preload");
        assert_eq!(sent.as_deref(), expected, "{option}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_allowed_hosts_are_served() {
    let site =
        Site::start(&[&["headers.allowedhosts=shop", "headers.hostsproxyheaders=X-H"]]).await;
    assert_eq!(outcome(&site.get(&[]).await), "200 ");
    for header in ["host: shop:80", "x-h: other"] {
        assert_eq!(outcome(&site.get(&[header]).await), "500 Bad Host\n");
    }
}

/// Unlike here, Traefik 3 ignores `sslredirect`, and its `redirectregex` never ends behind a proxy.
///
/// Threat: forged-headers
#[tokio::test(start_paused = true)]
async fn only_a_trusted_proxy_says_that_its_client_has_tls() {
    let by_regex = [
        "redirectregex.regex=^http://(.*)",
        "redirectregex.replacement=https://$1",
    ];
    for (options, expected) in [
        (&["redirectscheme.scheme=https"][..], "302 Found"),
        (&by_regex, "302 Found"),
        (&["headers.sslredirect=true"], "301 Moved Permanently"),
    ] {
        let secure = ["x-forwarded-proto: https"];
        let response = Site::start(&[options]).await.get(&secure).await;
        assert_eq!(outcome(&response), expected);
        assert_eq!(
            lines(response.headers(), ""),
            ["location: https://shop/p?q=1"]
        );
        let site = Site::behind_proxy(&[options]).await;
        assert_eq!(outcome(&site.get(&secure).await), "200 ");
        assert_eq!(
            outcome(&site.get(&["x-forwarded-proto: http"]).await),
            expected
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_redirect_also_changes_the_port() {
    let site = Site::start(&[&["redirectscheme.scheme=http", "redirectscheme.port=443"]]).await;
    let response = site.send("POST /p", &["host: shop:81"], "").await;
    assert_eq!(outcome(&response), "307 Temporary Redirect");
    assert_eq!(response.headers()["location"], "http://shop:443/p");
    assert_eq!(outcome(&site.get(&["host: shop:443"]).await), "200 ");
}

#[tokio::test(start_paused = true)]
async fn a_service_learns_how_its_path_was_changed() {
    let strip = &["stripprefix.prefixes=/p"][..];
    let replace = &["replacepathregex.regex=a", "replacepathregex.replacement=b"];
    let site = Site::start(&[strip, strip, replace]).await;
    site.send("GET /p/p/a/a%20?a", &["x-replaced-path: /invented"], "")
        .await;
    let got = site.service.last();
    assert_eq!(got.uri(), "/b/b%20?a");
    assert_eq!(lines(got.headers(), "x-rep"), ["x-replaced-path: /a/a%20"]);
    assert_eq!(
        lines(got.headers(), "x-forwarded-pre"),
        ["x-forwarded-prefix: /p"; 2]
    );
}
