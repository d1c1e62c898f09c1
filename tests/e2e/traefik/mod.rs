//! Traefik and the ingress read the same tags from one agent, and get the same requests. What the
//! instances and the client see must be equal, except for `docs/reference/traefik-differences.md`.
//!
//! The requests are in `cases/`, whose `README.md` has their syntax, and in `generated.rs`.

mod cases;
mod client;
mod differences;
mod exchange;
mod generated;
mod http1;
mod http2;
mod instance;
mod proxies;
mod script;
mod tls;

use std::collections::BTreeSet;
use std::{env, fs};

use tumen_test_support::{require, root};

use cases::{Case, Cases};
use differences::{Facts, Listed, OUTCOME};
use proxies::Proxies;

fn read(name: &str) -> String {
    fs::read_to_string(root().join("tests/e2e/traefik").join(name)).unwrap()
}

#[test]
fn the_ingress_differs_from_traefik_only_as_listed() {
    require!(Traefik);
    let seed = env::var("TUMEN_SEED").map_or(1, |seed| seed.parse().unwrap());
    let only = env::var("TUMEN_CASES").ok();
    let mut cases = Cases::default();
    for file in [
        "routing",
        "messages",
        "middlewares",
        "guards",
        "entry-points",
    ] {
        cases.add(&format!("{file}.txt"), &read(&format!("cases/{file}.txt")));
    }
    cases.add("generated", &generated::cases(seed));
    let is_wanted = |case: &Case| only.as_ref().is_none_or(|only| case.place.contains(only));
    cases.requests.retain(is_wanted);

    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build().unwrap();
    let proxies = Proxies::start(&runtime, &cases.services);
    let mut listed = Listed::read();
    let (mut failures, mut outcomes) = (Vec::new(), Vec::new());
    for case in &cases.requests {
        let [traefik, tumen] = proxies::BOTH.map(|at| runtime.block_on(proxies.ask(at, case)));
        let mut wrong = listed.unlisted(&case.label, &traefik, &tumen);
        if let Some(expected) = case.outcome.as_ref().filter(|e| **e != traefik[OUTCOME]) {
            wrong.push(format!("Traefik: {}, not {expected}", traefik[OUTCOME]));
        }
        if !wrong.is_empty() {
            eprintln!("{}  ! {}\n", cases.describe(case), wrong.join("\n  ! "));
            failures.push(case.place.clone());
        }
        outcomes.extend(case.outcome.is_none().then_some(traefik));
    }
    if only.is_none() {
        failures.extend(listed.unused());
        failures.extend(lack_of_variety(&outcomes));
    }
    drop(proxies);
    assert!(failures.is_empty(), "{failures:#?}");
}

/// Generated requests have no expected outcome, and so might all end as 404.
fn lack_of_variety(results: &[Facts]) -> Option<String> {
    let all = |part| results.iter().filter_map(move |facts| facts.get(part));
    let forwarded = all("request line").count();
    let routers = BTreeSet::from_iter(all("request header x-router")).len();
    (forwarded < results.len() / 2 || routers < generated::ROUTERS / 3).then(|| {
        format!("only {forwarded} generated requests were forwarded, by {routers} routers")
    })
}
