mod instances;
mod languages;

use std::net::IpAddr;

use hyper::HeaderMap;

use super::rule::Request;
use super::*;
use crate::catalog::testing::instance;
use tumen_model::service::ServiceHealth;

/// An instance of `name` with these tags.
fn tagged(name: &str, address: &str, tags: &[&str]) -> ServiceRegistration {
    ServiceRegistration {
        name: name.to_string(),
        tags: tags.iter().map(|tag| (*tag).to_string()).collect(),
        ..instance(address, 1, "dc1")
    }
}

/// Gives `read` what is found for a request.
fn with_found<T>(
    routes: &Routes,
    entry: Option<&Entry>,
    url: &str,
    read: impl Fn(Found<'_>) -> T,
) -> T {
    let (scheme, rest) = url.split_once("://").unwrap();
    let (host, path) = rest.split_at(rest.find('/').unwrap());
    let is_secure = scheme == "https";
    let (host, port) = host
        .split_once(':')
        .unwrap_or((host, if is_secure { "443" } else { "80" }));
    let headers = HeaderMap::new();
    let request = Request {
        host,
        port: port.parse().unwrap(),
        method: "GET",
        path: &path::NormalPath::parse(path).unwrap(),
        query: "",
        headers: &headers,
        client: IpAddr::from([10, 0, 0, 9]),
    };
    let standard = Entry::standard(is_secure);
    read(routes.find_at(entry.unwrap_or(&standard), &request, is_secure))
}

/// `name:targets`, or what is wrong.
fn describe(found: Found<'_>) -> String {
    match found {
        Found::Route(route) => {
            let targets = route.backend.targets.iter().map(|t| t.address.as_str());
            format!("{}:{}", route.name, targets.collect::<Vec<_>>().join(","))
        }
        Found::OnlySecure => "only https".to_string(),
        Found::Refused => "refused".to_string(),
        Found::Ambiguous => "ambiguous".to_string(),
        Found::Nothing => "none".to_string(),
    }
}

/// Where a request to `web` or `websecure` goes.
fn find(routes: &Routes, url: &str) -> String {
    with_found(routes, None, url, describe)
}

/// An entry point of `ingress.tcp`, `web` or `websecure`.
fn entry(name: &str, port: u16) -> Entry {
    Entry::from(&EntryPoint {
        name: name.to_string(),
        port,
        is_udp: false,
    })
}

#[test]
fn routers_lead_to_the_working_instances_of_their_service() {
    let web = [
        "traefik.enable=true",
        "traefik.http.routers.shop.rule=Host(`shop.example`)",
        "traefik.http.routers.shop.tls.certresolver=le",
        "traefik.http.routers.old.rule=Host(`shop.example`) && PathPrefix(`/old`)",
        "traefik.http.routers.old.entrypoints=web",
    ];
    let mut sick = tagged("web", "10.0.0.3", &web);
    sick.health = ServiceHealth::Critical;
    let routes = Routes::new(&[
        tagged("web", "10.0.0.1", &web),
        tagged("web", "10.0.0.2", &web),
        sick,
        tagged("API", "10.0.0.4", &["traefik.enable=true"]),
        tagged("db", "10.0.0.5", &["primary"]),
        tagged("off", "10.0.0.6", &["traefik.enable=false", web[1]]),
    ]);
    assert_eq!(routes.problems, []);
    let both = "10.0.0.2:8080,10.0.0.1:8080";
    assert_eq!(
        find(&routes, "https://shop.example/"),
        format!("shop:{both}")
    );
    assert_eq!(find(&routes, "http://shop.example/"), "only https");
    assert_eq!(
        find(&routes, "http://shop.example/old/x"),
        format!("old:{both}")
    );
    assert_eq!(find(&routes, "http://api/"), "api:10.0.0.4:8080");
    assert_eq!(find(&routes, "http://db/"), "none");
    assert_eq!(
        Vec::from_iter(routes.secure_hosts()),
        ["api", "shop.example"]
    );
}

#[test]
fn the_highest_priority_wins_and_by_default_the_longest_rule() {
    let routes = Routes::new(&[tagged(
        "web",
        "10.0.0.1",
        &[
            "traefik.http.routers.all.rule=PathPrefix(`/`)",
            "traefik.http.routers.api.rule=PathPrefix(`/api`)",
            "traefik.http.routers.first.rule=Path(`/api`)",
            "traefik.http.routers.first.priority=100",
            "urlprefix-/api/v2/ strip=/api",
        ],
    )]);
    for (path, route) in [
        ("/x", "all"),
        ("/api/x", "api"),
        ("/api", "first"),
        ("/api/v2/x", "/api/v2/"),
    ] {
        let found = find(&routes, &format!("http://a{path}"));
        assert_eq!(found, format!("{route}:10.0.0.1:8080"));
    }
}

#[test]
fn services_may_describe_their_instances() {
    let option = |text: &str| format!("traefik.http.services.web.loadbalancer.{text}");
    let options = [
        "server.port=9000",
        "server.scheme=h2c",
        "sticky.cookie.name=at",
        "sticky.cookie.secure=true",
        "passhostheader=false",
    ];
    let mut service = tagged(
        "web",
        "2001:db8::1",
        &["traefik.http.routers.a.service=web@consulcatalog"],
    );
    service.tags.extend(options.map(option));
    let routes = Routes::new(&[service]);
    assert_eq!(routes.problems, []);
    let backend = &routes.list[0].backend;
    assert_eq!(backend.targets[0].address, "[2001:db8::1]:9000");
    assert_eq!(backend.protocol, Protocol::H2c);
    assert_eq!(backend.cookie.as_ref().unwrap().name, "at");
    assert!(!backend.passes_host);
}

/// Without its middleware, a route might show the world what needs a password.
#[test]
fn what_is_not_understood_has_no_route_and_is_named() {
    let problem = |tags: &[&str]| {
        let routes = Routes::new(&[tagged("web", "10.0.0.1", tags)]);
        assert_eq!(routes.list.len(), 0);
        routes.problems[0].reason.clone()
    };
    for (tag, reason) in [
        (
            "middlewares=auth@file",
            "router a: middleware auth@file is not in the file that ingress.file names",
        ),
        ("middlewares=auth", "router a: there is no middleware auth"),
        ("rule=Hots(`a`)", "router a: the matcher Hots is unknown"),
        (
            "service=api@internal",
            "router a: api@internal is neither in the tags of a service nor in the file that ingress.file names",
        ),
        (
            "service=other",
            "router a: no tags of its namespace have the service other",
        ),
        (
            "observability=x",
            "router a: the option observability is not supported",
        ),
    ] {
        let tag = format!("traefik.http.routers.a.{tag}");
        assert_eq!(problem(&[&tag]), reason);
    }
    for tag in [
        "traefik.sctp.routers.a.entrypoints=dns",
        "traefik.enable=yes",
    ] {
        assert_eq!(problem(&[tag]), format!("{tag}: the tag is not supported"));
    }
    for (rule, reason) in [
        ("HostSNI(`*`)", "a rule for all hosts needs entrypoints"),
        (
            "HostSNI(`a`)",
            "without tls, clients name no host: use HostSNI(`*`)",
        ),
        ("Path(`/`)", "the matcher Path is not supported for TCP"),
    ] {
        let tag = format!("traefik.tcp.routers.a.rule={rule}");
        assert_eq!(problem(&[&tag]), format!("TCP router a: {reason}"));
    }
}

#[test]
fn middlewares_may_be_in_the_tags_of_another_service_and_in_chains() {
    let shared = tagged(
        "shared",
        "10.0.0.1",
        &[
            "traefik.http.middlewares.all.chain.middlewares=strip,plain@consulcatalog",
            "traefik.http.middlewares.strip.stripprefix.prefixes=/a",
            "traefik.http.middlewares.plain.compress=true",
            "traefik.http.middlewares.loop.chain.middlewares=loop",
        ],
    );
    let user = |name: &str, middleware: &str| {
        let tag = format!("traefik.http.routers.{name}.middlewares={middleware}");
        tagged(name, "10.0.0.2", &[&tag])
    };
    let mut foreign = user("foreign", "all");
    foreign.namespace = "other".into();
    let routes = Routes::new(&[shared, user("web", "all"), user("endless", "loop"), foreign]);
    let found: Vec<_> = routes
        .list
        .iter()
        .map(|r| (r.name.as_str(), r.middlewares.len()))
        .collect();
    assert_eq!(found, [("web", 2)]);
    assert_eq!(routes.problems.len(), 2);
}

/// The open part of a website must not show the one behind a password.
#[test]
fn refused_requests_take_no_other_route_to_their_service() {
    let website = [
        "traefik.http.routers.all.rule=PathPrefix(`/`)",
        "traefik.http.routers.admin.rule=PathPrefix(`/admin`)",
        "traefik.http.routers.admin.middlewares=auth@file",
        "urlprefix-/inside auth=staff",
    ];
    let routes = Routes::new(&[tagged("web", "10.0.0.1", &website)]);
    assert_eq!(find(&routes, "http://a/"), "all:10.0.0.1:8080");
    assert_eq!(find(&routes, "http://a/admin/users"), "refused");
    assert_eq!(find(&routes, "http://a/inside"), "refused");
}

#[test]
fn chains_that_contain_each_other_often_end_soon() {
    let chain = ["a"; 50].join(",");
    let chain = format!("traefik.http.middlewares.a.chain.middlewares={chain}");
    let router = "traefik.http.routers.web.middlewares=a";
    let routes = Routes::new(&[tagged("web", "10.0.0.1", &[&chain, router])]);
    assert_eq!(
        routes.problems[0].reason,
        "router web: it has too many middlewares"
    );
}

#[test]
fn connections_are_routed_by_port_and_host() {
    let tags = [
        "traefik.tcp.routers.db.rule=HostSNI(`*`)",
        "traefik.tcp.routers.db.entrypoints=Postgres",
        "traefik.tcp.routers.named.rule=HostSNI(`db.example`)",
        "traefik.tcp.routers.named.tls.domains[0].main=example.org",
        "traefik.tcp.routers.named.tls.domains[0].sans=*.example.org",
        "traefik.tcp.routers.rest.rule=HostSNI(`*`)",
        "traefik.tcp.routers.rest.entrypoints=https",
        "traefik.tcp.routers.rest.tls.passthrough=true",
        "traefik.http.routers.web.rule=Host(`web.example`)",
        "urlprefix-:6379 proto=tcp",
        "urlprefix-own.example/ proto=tcp",
    ];
    let routes = Routes::new(&[tagged("db", "10.0.0.1", &tags)]);
    assert_eq!(routes.problems, []);
    for (name, port, host, route) in [
        ("postgres", 5432, None, Some("db")),
        ("postgres", 5432, Some("db.example"), Some("named")),
        ("postgres", 5432, Some("other.example"), Some("db")),
        ("redis", 6379, None, Some(":6379")),
        ("ssh", 22, None, None),
        ("websecure", 443, Some("own.example"), Some("own.example/")),
        ("websecure", 443, Some("other.example"), Some("rest")),
        ("websecure", 443, Some("web.example"), None),
        ("websecure", 6379, None, Some(":6379")),
        ("web", 6379, None, None),
    ] {
        let entry = entry(name, port);
        let found = routes.find_tcp(&entry, host, IpAddr::from([10, 0, 0, 9]));
        assert_eq!(
            found.map(|found| found.name.as_str()),
            route,
            "{name} {host:?}"
        );
    }
    assert_eq!(
        Vec::from_iter(routes.certified_hosts()),
        ["*.example.org", "db.example", "example.org"]
    );
}

/// Threat: unknown-guard
#[test]
fn a_guard_that_is_not_understood_closes_its_requests() {
    let all = "traefik.http.routers.all.rule=Host(`a`) || Host(`b`)";
    let admin = "rule=Host(`a`) && PathPrefix(`/admin`)";
    let (open, closed) = ("all:10.0.0.1:8080", "refused");
    // What happens to a/admin, a/ and b/.
    for (options, expected) in [
        ([admin, "tls.options=clientcert@file"], [closed, open, open]),
        ([admin, "tls.clientauth=true"], [closed, open, open]),
        ([admin, "middleware=auth"], [closed, open, open]),
        (
            ["rule=Host(`a`) && PathPrefx(`/admin`)", "middlewares=auth"],
            [closed, closed, open],
        ),
        (
            ["rule=Host(a) && Path(`/admin`)", "middlewares=auth"],
            [closed, open, open],
        ),
        (
            ["rule=Host(`a`) && Path(`/admin`", "middlewares=auth"],
            [closed, closed, open],
        ),
        (
            [
                "rule=!(Hots(`b`) && Path(`/x`) && Path(`/`))",
                "middlewares=auth",
            ],
            [closed; 3],
        ),
        (["rule=Hots(`a`)", "tls=true"], [open; 3]),
    ] {
        let tags = options.map(|option| format!("traefik.http.routers.admin.{option}"));
        // The same server under another name.
        let guarded = tagged("admin", "10.0.0.1", &[&tags[0], &tags[1]]);
        let routes = Routes::new(&[tagged("web", "10.0.0.1", &[all]), guarded]);
        let found = ["a/admin", "a/", "b/"].map(|url| find(&routes, &format!("https://{url}")));
        assert_eq!(found, expected, "{options:?}");
        assert_eq!(routes.problems.len(), 1);
    }
    let misspelled = "traefik.http.router.all.middlewares=auth";
    let routes = Routes::new(&[tagged("web", "10.0.0.1", &[all, misspelled])]);
    assert_eq!(find(&routes, "http://a/"), "refused");
}

#[test]
fn a_refused_router_closes_other_services_only_at_its_own_hosts() {
    let all = tagged(
        "web",
        "10.0.0.1",
        &["traefik.http.routers.all.rule=Path(`/`)"],
    );
    for (rule, namespace, expected) in [
        ("Host(`shop`)", "default", "refused"),
        ("Host(`shop`)", "other", "all:10.0.0.1:8080"),
        ("HostRegexp(`.+`)", "default", "all:10.0.0.1:8080"),
    ] {
        let rule = format!("traefik.http.routers.a.rule={rule}");
        let mut guarded = tagged(
            "admin",
            "10.0.0.2",
            &[&rule, "traefik.http.routers.a.middlewares=auth@file"],
        );
        guarded.namespace = namespace.into();
        let routes = Routes::new(&[all.clone(), guarded]);
        assert_eq!(
            find(&routes, "http://shop/"),
            expected,
            "{rule} {namespace}"
        );
    }
}

/// The name of the route for a connection with TLS.
fn find_tcp<'r>(routes: &'r Routes, name: &str, host: &str) -> Option<&'r str> {
    let entry = entry(name, 1);
    let found = routes.find_tcp(&entry, Some(host), IpAddr::from([10, 0, 0, 9]));
    found.map(|route| route.name.as_str())
}

#[test]
fn refused_connections_take_no_other_route_to_their_service() {
    let tags = [
        "traefik.tcp.routers.all.rule=HostSNI(`*`)",
        "traefik.tcp.routers.all.entrypoints=db",
        "traefik.tcp.routers.staff.rule=HostSNI(`staff`)",
        "traefik.tcp.routers.staff.tls.options=clientcert@file",
        "urlprefix-inside/ proto=tcp deny=ip:10.0.0.0/8",
    ];
    let routes = Routes::new(&[tagged("db", "10.0.0.1", &tags)]);
    let found = ["staff", "inside", "other"].map(|host| find_tcp(&routes, "db", host));
    assert_eq!(found, [None, None, Some("all")]);
}

/// Threat: foreign-host
#[test]
fn no_other_namespace_gets_the_hosts_of_a_namespace() {
    let owners = HostOwners::new([&tumen_model::namespace::NamespaceSpec {
        name: "shop".into(),
        ingress_hosts: vec!["*.shop.example".to_string()],
        ..Default::default()
    }]);
    let own = [
        "traefik.http.routers.own.rule=HostRegexp(`^www`)",
        "urlprefix-db.shop.example/ proto=tcp",
    ];
    let own = ServiceRegistration {
        namespace: "shop".into(),
        ..tagged("web", "10.0.0.1", &own)
    };
    let other = [
        "traefik.http.routers.named.rule=Host(`www.shop.example`, `db.shop.example`, `blog.example`)",
        "traefik.http.routers.named.priority=9999",
        "traefik.http.routers.named.tls.domains[0].main=*.example",
        "traefik.http.routers.pattern.rule=HostRegexp(`shop.example$`)",
        "traefik.http.routers.all.rule=PathPrefix(`/`)",
        "urlprefix-*.shop.example/",
        "traefik.tcp.routers.any.rule=HostSNIRegexp(`.*`)",
        "traefik.tcp.routers.any.priority=9999",
        "traefik.tcp.routers.any.tls.passthrough=true",
    ];
    let routes = Routes::with_owners(&[own, tagged("web", "10.0.0.2", &other)], owners);
    for (url, expected) in [
        ("https://www.shop.example/", "own:10.0.0.1:8080"),
        ("http://www.shop.example/", "own:10.0.0.1:8080"),
        ("http://unused.shop.example/", "none"),
        ("https://blog.example/", "named:10.0.0.2:8080"),
    ] {
        assert_eq!(find(&routes, url), expected, "{url}");
    }
    for (host, expected) in [
        ("www.shop.example", None),
        ("www.shop.example.", None),
        ("db.shop.example", Some("db.shop.example/")),
        ("free.example", Some("any")),
    ] {
        assert_eq!(find_tcp(&routes, "websecure", host), expected, "{host}");
    }
    assert_eq!(Vec::from_iter(routes.certified_hosts()), ["blog.example"]);
    let reasons: Vec<_> = routes
        .problems
        .iter()
        .map(|one| one.reason.clone())
        .collect();
    let hosts = ["*.example", "db.shop.example", "www.shop.example"];
    let reason = |host| format!("router named: {}", ingress_hosts::foreign(host));
    assert_eq!(reasons, hosts.map(reason));
}
