//! Instances of one service with different tags, and services that change.

use std::time::Duration;

use tokio::time::Instant;

use super::*;

const SITE: &str = "traefik.http.routers.site.rule=Host(`site`)";

/// The instance `10.0.0.N` of `web`. A higher number is newer.
fn web(number: u64, tags: &[&str]) -> ServiceRegistration {
    ServiceRegistration {
        create_index: number,
        ..tagged("web", &format!("10.0.0.{number}"), tags)
    }
}

fn starting(instance: ServiceRegistration) -> ServiceRegistration {
    ServiceRegistration {
        health: ServiceHealth::Critical,
        ..instance
    }
}

/// How many of a hundred requests take a route whose description has this part.
fn percent(routes: &Routes, url: &str, part: &str) -> usize {
    (0..100)
        .filter(|_| find(routes, url).contains(part))
        .count()
}

#[test]
fn a_canary_is_only_in_the_routes_of_its_own_tags() {
    let own_host = "traefik.http.routers.site.rule=Host(`canary`)";
    for (tags, at_own_host) in [
        (&["canary"][..], "none"),
        (&[own_host], "site:10.0.0.2:8080"),
        (
            &[own_host, "traefik.nomad.canary=true"],
            "site:10.0.0.2:8080",
        ),
        (
            &[SITE, "traefik.http.routers.site.middlewares=misspelled"],
            "none",
        ),
    ] {
        let routes = Routes::new(&[web(1, &[SITE]), web(2, tags)]);
        assert_eq!(
            percent(&routes, "http://site/", "site:10.0.0.1:8080"),
            100,
            "{tags:?}"
        );
        assert_eq!(find(&routes, "http://canary/"), at_own_host);
    }
}

#[test]
fn instances_with_their_own_ports_take_turns_at_one_route() {
    let port = |port| format!("traefik.http.services.web.loadbalancer.server.port={port}");
    let routes = Routes::new(&[web(1, &[SITE, &port(1001)]), web(2, &[SITE, &port(1002)])]);
    assert_eq!(
        find(&routes, "http://site/"),
        "site:10.0.0.2:1002,10.0.0.1:1001"
    );
}

#[test]
fn during_a_rollout_each_instance_gets_its_share_with_its_own_middlewares() {
    let new = [
        SITE,
        "traefik.http.routers.site.middlewares=v2",
        "traefik.http.middlewares.v2.addprefix.prefix=/v2",
    ];
    let old = [1, 2, 3].map(|number| web(number, &[SITE]));
    let routes = Routes::new(&[&old[..], &[web(4, &new)]].concat());
    assert!((22..=28).contains(&percent(&routes, "http://site/", "site:10.0.0.4:8080")));
    for route in &routes.list {
        assert_eq!(
            route.middlewares.len(),
            usize::from(route.backend.targets.len() == 1)
        );
    }
    let routes = Routes::new(&[&old[..], &[starting(web(4, &new))]].concat());
    assert_eq!(percent(&routes, "http://site/", "10.0.0.1"), 100);
}

#[test]
fn a_longer_rule_takes_no_requests_before_its_instance_works() {
    let longer = "traefik.http.routers.new.rule=Host(`site`) || Host(`www.site`)";
    let routes = Routes::new(&[web(1, &[SITE]), starting(web(2, &[longer]))]);
    assert_eq!(find(&routes, "http://site/"), "site:10.0.0.1:8080");
    assert_eq!(find(&routes, "http://www.site/"), "new:");
}

#[test]
fn only_the_routes_of_a_changed_service_are_made_anew() {
    let shared = |prefix: &str| {
        let tag = format!("traefik.http.middlewares.shared.addprefix.prefix={prefix}");
        tagged("shared", "10.0.0.7", &[&tag])
    };
    let user = tagged(
        "user",
        "10.0.0.8",
        &["traefik.http.routers.user.middlewares=shared"],
    );
    let mut table = RouteTable::new(Vec::new());
    let mut before: Vec<Arc<Route>> = Vec::new();
    for (instances, expected) in [
        ([shared("/a"), web(1, &[SITE])], vec!["site", "user"]),
        ([shared("/a"), web(2, &[SITE])], vec!["site"]),
        ([starting(shared("/a")), web(2, &[SITE])], vec![]),
        ([shared("/b"), web(2, &[SITE])], vec!["user"]),
    ] {
        table.set_instances(
            &[&instances[..], std::slice::from_ref(&user)].concat(),
            None,
        );
        let list = table.routes().list;
        let new = list
            .iter()
            .filter(|one| !before.iter().any(|old| Arc::ptr_eq(old, one)));
        assert_eq!(
            new.map(|one| one.name.as_str()).collect::<Vec<_>>(),
            expected
        );
        before = list;
    }
}

#[test]
fn a_host_stays_known_while_its_service_has_no_instances() {
    let start = Instant::now();
    let fallback = tagged(
        "sorry",
        "10.0.0.9",
        &["traefik.http.routers.sorry.rule=Path(`/x`)"],
    );
    let renamed = web(2, &["traefik.http.routers.site.rule=Host(`other`)"]);
    for (left, seconds) in [(vec![fallback.clone()], 3600), (vec![fallback, renamed], 3)] {
        let mut table = RouteTable::new(Vec::new());
        table.set_instances(&[web(1, &[SITE])], Some(start));
        table.set_instances(&left, Some(start));
        assert_eq!(find(&table.routes(), "http://site/"), "site:");
        assert_eq!(
            find(&table.routes(), "http://site/x"),
            "sorry:10.0.0.9:8080"
        );
        let end = start + Duration::from_secs(seconds);
        assert_eq!(table.next_expiry(), Some(end));
        table.expire(end);
        assert_eq!(find(&table.routes(), "http://site/"), "none");
    }
}

#[test]
fn a_weight_of_fabio_is_the_share_of_an_instance() {
    let plain = "urlprefix-site/";
    let routes = Routes::new(&[web(1, &[plain]), web(2, &["urlprefix-site/ weight=0.1"])]);
    assert!((8..=12).contains(&percent(&routes, "http://site/", "10.0.0.2")));
    let routes = Routes::new(&[web(1, &[plain]), tagged("other", "10.0.0.2", &[plain])]);
    assert!((47..=53).contains(&percent(&routes, "http://site/", "10.0.0.2")));
}

#[test]
fn a_router_may_lead_to_the_service_of_other_tags_in_its_namespace() {
    let router = web(1, &[SITE, "traefik.http.routers.site.service=shop@nomad"]);
    let shop = |address| {
        let tag = "traefik.http.services.shop.loadbalancer.server.port=9000";
        tagged("backend", address, &[tag])
    };
    let foreign = ServiceRegistration {
        namespace: "other".into(),
        ..shop("10.0.0.4")
    };
    let mut table = RouteTable::new(Vec::new());
    for (other, expected) in [
        (shop("10.0.0.2"), "site:10.0.0.2:9000"),
        (shop("10.0.0.3"), "site:10.0.0.3:9000"),
        (foreign, "refused"),
    ] {
        table.set_instances(&[router.clone(), other], None);
        assert_eq!(find(&table.routes(), "http://site/"), expected);
    }
}
