//! Entry points, the operator's file, and the tags of Traefik 1 and Fabio.

use super::*;

fn routes_with(entries: Vec<Entry>, file: &[&str], tags: &[&str]) -> Routes {
    let value = |line: &&str| {
        let (keys, value) = line.split_once('=').unwrap();
        (
            keys.splitn(4, '.').map(String::from).collect(),
            value.to_string(),
        )
    };
    let file = Definitions::new(file.iter().map(value).collect(), &entries).unwrap();
    let mut table = RouteTable::new(entries);
    table.set_file(file);
    table.set_instances(&[tagged("web", "10.0.0.1", tags)], None);
    table.routes()
}

/// The name of the route, and the types of its middlewares.
fn steps(found: Found<'_>) -> String {
    let Found::Route(route) = found else {
        return describe(found);
    };
    let kind = |one| {
        let text = format!("{one:?}");
        format!(
            " {}",
            text.split(|c: char| !c.is_alphabetic()).next().unwrap()
        )
    };
    route.name.clone() + &route.middlewares.iter().map(kind).collect::<String>()
}

#[test]
fn a_router_is_only_at_its_entry_points() {
    let tags = [
        "traefik.http.routers.wiki.rule=Host(`wiki`)",
        "traefik.http.routers.wiki.entrypoints=LAN",
        "traefik.http.routers.safe.rule=Host(`safe`)",
        "traefik.http.routers.safe.entrypoints=lan",
        "traefik.http.routers.safe.tls=true",
        "traefik.http.routers.any.rule=Host(`any`)",
    ];
    let lan = entry("lan", 8080);
    let routes = routes_with(vec![lan.clone()], &[], &tags);
    for (entry, url, expected) in [
        (Some(&lan), "http://wiki/", "wiki"),
        (Some(&lan), "https://wiki/", "none"),
        (Some(&lan), "http://safe/", "only https"),
        (Some(&lan), "https://safe/", "safe"),
        (Some(&lan), "http://any/", "none"),
        (None, "http://wiki/", "none"),
        (None, "http://safe/", "none"),
        (None, "https://safe/", "none"),
    ] {
        assert_eq!(
            with_found(&routes, entry, url, steps),
            expected,
            "{entry:?} {url}"
        );
    }
    let problems = routes.without_entry_point(&[Entry::standard(false)], &[]);
    let reason = |name| format!("router {name}: the ingress has no TCP entry point lan");
    let reasons: Vec<_> = problems.into_iter().map(|one| one.reason).collect();
    assert_eq!(reasons, ["safe", "wiki"].map(reason));
}

/// Threat: unknown-guard
#[test]
fn no_tag_replaces_a_middleware_of_the_operator() {
    let file = [
        "http.middlewares.staff.chain.middlewares[0]=Lan",
        "http.middlewares.lan.ipAllowList.sourceRange[0]=10.0.0.0/8",
        "http.middlewares.first.addPrefix.prefix=/a",
    ];
    let tags = [
        "traefik.http.routers.web.middlewares=staff@file",
        "traefik.http.middlewares.lan.compress=true",
        "traefik.http.middlewares.staff.compress=true",
    ];
    let guarded = Entry {
        middlewares: vec!["first@file".to_string()],
        ..Entry::standard(true)
    };
    let routes = routes_with(vec![guarded], &file, &tags);
    assert_eq!(
        with_found(&routes, None, "http://web/", steps),
        "web IpAllowList"
    );
    assert_eq!(
        with_found(&routes, None, "https://web/", steps),
        "web AddPrefix IpAllowList"
    );
    assert_eq!(
        find(&routes_with(Vec::new(), &[], &tags), "http://web/"),
        "refused"
    );
}

#[test]
fn a_router_may_name_the_service_that_traefik_makes() {
    for protocol in ["http", "tcp", "udp"] {
        let option = |text: &str| format!("traefik.{protocol}.routers.a.{text}");
        let mut tags = vec![option("service=my-web"), option("entrypoints=web")];
        tags.extend((protocol == "tcp").then(|| option("rule=HostSNI(`*`)")));
        let routes = Routes::new(&[ServiceRegistration {
            tags,
            ..tagged("My_Web", "10.0.0.1", &[])
        }]);
        assert_eq!(routes.problems, []);
        assert_eq!(routes.list.len() + routes.tcp.len() + routes.udp.len(), 1);
    }
}

#[test]
fn frontends_of_traefik_1_are_routers() {
    let tags = [
        "traefik.enable=true",
        "traefik.port=80",
        "traefik.frontend.rule=Host:a.example, b.example;PathPrefixStrip:/app",
        "traefik.frontend.entryPoints=http,https",
        "traefik.frontend.redirect.entryPoint=https",
        "traefik.frontend.whiteList.sourceRange=10.0.0.0/8",
        "traefik.frontends.admin.rule=HostRegexp:{any:[a-z]+}.admin.example",
        "traefik.frontends.admin.auth.basic.users=eva:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=",
        "traefik.frontends.other.rule=Host:other.example",
        "traefik.frontends.other.auth.digest.users=eva:x:y",
    ];
    let routes = routes_with(Vec::new(), &[], &tags);
    for (url, expected) in [
        (
            "http://b.example/app/x",
            "frontend RedirectScheme IpAllowList StripPrefix",
        ),
        ("http://b.example/", "none"),
        ("https://x.admin.example/", "frontend-admin BasicAuth"),
        ("http://other.example/", "refused"),
        ("http://web/", "none"),
    ] {
        assert_eq!(with_found(&routes, None, url, steps), expected, "{url}");
    }
    assert_eq!(
        find(&routes, "http://a.example/app"),
        "frontend:10.0.0.1:8080"
    );

    let both = [tags[2], "traefik.http.routers.web.rule=Host(`new`)"];
    let routes = routes_with(Vec::new(), &[], &both);
    assert_eq!((routes.list.len(), routes.problems.len()), (1, 1));
}

#[test]
fn fabio_orders_routes_by_host_and_then_by_path() {
    let tags = [
        "urlprefix-/a/long/path/without/any/host/at/all/in/front/of/it",
        "urlprefix-*.shop.example/",
        "urlprefix-*.eu.shop.example/",
        "urlprefix-api.shop.example",
        "urlprefix-api.shop.example/v2 prepend=/new strip=/v2 allow=ip:10.0.0.0/8",
        "urlprefix-api.shop.example:80/ redirect=301,https://$host$path",
        "urlprefix-api.shop.example:9999/",
    ];
    let routes = routes_with(Vec::new(), &[], &tags);
    assert_eq!(routes.problems, []);
    let long = &tags[0][fabio::PREFIX.len()..];
    for (url, expected) in [
        (
            &*format!("https://api.shop.example{long}"),
            "api.shop.example",
        ),
        (&*format!("https://other{long}"), long),
        ("https://a.eu.shop.example/", "*.eu.shop.example/"),
        ("https://eu.shop.example/", "*.shop.example/"),
        (
            "https://api.shop.example/v2",
            "api.shop.example/v2 IpAllowList StripPrefixToSlash AddPrefix",
        ),
        (
            "http://api.shop.example/v2",
            "api.shop.example:80/ RedirectRegex",
        ),
        ("http://api.shop.example:9999/", "api.shop.example:9999/"),
    ] {
        assert_eq!(with_found(&routes, None, url, steps), expected, "{url}");
    }
}

/// Threat: unknown-guard
#[test]
fn a_middleware_that_services_define_differently_is_not_borrowed() {
    let list = |name, range: &str| {
        let tag = format!("traefik.http.middlewares.lan.ipallowlist.sourcerange={range}");
        tagged(name, "10.0.0.2", &[&tag])
    };
    let user = tagged(
        "web",
        "10.0.0.1",
        &["traefik.http.routers.web.middlewares=lan"],
    );
    for (range, expected) in [
        ("10.0.0.0/8", "web:10.0.0.1:8080"),
        ("0.0.0.0/0", "refused"),
    ] {
        let routes = Routes::new(&[user.clone(), list("a", "10.0.0.0/8"), list("b", range)]);
        assert_eq!(find(&routes, "http://web/"), expected);
    }
}

#[test]
fn likely_slips_are_named() {
    let file = ["http.middlewares.small.compress=true"];
    for (tag, reason) in [
        (
            "http.routers.a.middlewares=small",
            "router a: no tags have the middleware small: the operator's is small@file",
        ),
        (
            "http.routers.aa.middlewares=small@file",
            "router aa: it has no rule, so its host is the name of the service",
        ),
        (
            "http.routers.a.entrypoints=web,lann",
            "router a: the ingress has no TCP entry point lann",
        ),
        (
            "udp.routers.b.entrypoints=web",
            "UDP router b: the ingress has no UDP entry point web",
        ),
    ] {
        let tags = [
            "traefik.http.routers.a.rule=Host(`a`)",
            &format!("traefik.{tag}"),
        ];
        let routes = routes_with(Vec::new(), &file, &tags);
        let unserved = routes.without_entry_point(&[Entry::standard(false)], &[]);
        let reasons = routes
            .problems
            .iter()
            .chain(&unserved)
            .map(|one| &one.reason);
        assert_eq!(reasons.collect::<Vec<_>>(), [reason]);
    }
}
