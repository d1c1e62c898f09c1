//! The shapes of responses and the texts of errors are those of Consul 1.7.3.

mod fake;

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use serde_json::json;

use self::fake::{Agent, OPERATOR, TEAM, index, service, settle};
use tumen_model::ServiceHealth;
use tumen_rpc::AclStatus;

#[tokio::test(start_paused = true)]
async fn parameters_select_instances_nodes_and_checks() {
    let agent = Agent::start(AclStatus::Disabled);
    for (query, expected) in [
        ("", "web1 web2 web3"),
        ("?tag=A", "web1 web2"),
        ("?tag=a&tag=b", "web1"),
        ("?passing", "web1 web3"),
        ("?passing=false&stale=&cached=", "web1 web2 web3"),
        ("?dc=dc2", "web3"),
        ("?ns=team", "web3"),
        ("?near=_agent", "web2 web1 web3"),
        ("?near=n3", "web3 web1 web2"),
        ("?filter=Node.Node+!%3D+n1", "web2 web3"),
        ("?filter=Checks.Status+%3D%3D+warning", "web2"),
    ] {
        let path = format!("health/service/WEB{query}");
        assert_eq!(
            agent.each(&path, 0, "/Service/ID").await,
            expected,
            "{path}"
        );
    }
    for (path, field, expected) in [
        ("catalog/service/web?filter=B+in+ServiceTags", "/Node", "n1"),
        ("catalog/service/none", "/Node", ""),
        ("catalog/connect/db", "/ServiceKind", "connect-proxy"),
        ("catalog/nodes", "/Address", "10.0.0.1 10.0.0.2 10.0.0.3"),
        ("catalog/datacenters", "", "dc1 dc2"),
        ("health/checks/web", "/Status", "passing warning passing"),
        ("health/state/warning", "/ServiceID", "web2"),
        ("health/state/any?dc=dc2", "/ServiceName", " Web"),
        ("health/node/n3", "/CheckID", "serfHealth service:web3"),
    ] {
        assert_eq!(agent.each(path, 0, field).await, expected, "{path}");
    }
    let services = json!({"db": [], "db-sidecar-proxy": [], "nomad-client": [], "web": ["B", "a"]});
    assert_eq!(agent.json("catalog/services", 0).await, services);
    let tagged = agent.json("catalog/services?filter=B+in+ServiceTags", 0);
    assert_eq!(tagged.await, json!({"web": ["B", "a"]}));
    let node = agent.json("catalog/node/n3", 0).await;
    assert_eq!(node["Services"]["web3"]["Port"], 8080);
    assert_eq!(agent.json("catalog/node/none", 0).await, json!(null));
    let local = agent.json("agent/services", 0).await;
    let ids = Vec::from_iter(local.as_object().unwrap().keys());
    assert_eq!(ids, ["agent", "web2"]);
}

#[tokio::test(start_paused = true)]
async fn what_is_not_served_says_so() {
    let agent = Agent::start(AclStatus::Disabled);
    for (request, status, text) in [
        ("GET kv/app/db", 501, "keep keys in variables"),
        ("PUT kv/fabio/config", 501, "keep keys in variables"),
        ("PUT agent/service/register", 501, "a service block"),
        ("GET agent/connect/ca/roots", 501, "connectAware"),
        ("GET query", 501, "GET /v1/query is not served"),
        ("PUT catalog/services", 405, "method PUT not allowed"),
        ("GET catalog/service/", 400, "Missing service name"),
        ("GET catalog/nodes?index=x", 400, "Invalid index"),
        ("GET catalog/nodes?wait=1", 400, "Invalid wait time"),
        ("GET catalog/nodes?stale&consistent", 400, "conflicting"),
        ("GET catalog/nodes?node-meta=a:b", 400, "no metadata"),
        ("GET catalog/nodes?filter=Nope+is+empty", 400, "Nope"),
        ("GET catalog/nodes?dc=dc9", 500, "No path to datacenter"),
        ("GET kv/fabio/config?consistent=&recurse=", 404, ""),
    ] {
        let (method, path) = request.split_once(' ').unwrap();
        let response = agent.send(method, path, 0).await;
        let body = String::from_utf8_lossy(response.body());
        assert_eq!(response.status(), status, "{request}: {body}");
        assert!(body.contains(text), "{request}: {body}");
    }
    let response = agent.send("GET", "catalog/nodes?hash=1", 0).await;
    let warning = &response.headers()["x-tumen-warning"];
    assert_eq!(warning, "the parameter \"hash\" has no effect");
}

/// Threat: consul-reader
#[tokio::test(start_paused = true)]
async fn what_a_token_may_not_read_is_left_out() {
    // An agent that has not heard whether ACLs are enabled asks, too.
    for status in [AclStatus::Enabled, AclStatus::Unknown] {
        let agent = Agent::start(status);
        for (path, field, of_team, all) in [
            ("catalog/service/web", "/ServiceID", "web3", 3),
            ("health/service/nomad-client", "/Service/ID", "", 1),
            ("health/state/any", "/CheckID", "service:web3", 9),
            ("health/node/n3", "/CheckID", "", 2),
            ("catalog/nodes", "/Node", "", 3),
        ] {
            assert_eq!(agent.each(path, 0, field).await, "", "{path}");
            assert_eq!(agent.each(path, TEAM, field).await, of_team, "{path}");
            let seen = agent.json(path, OPERATOR).await;
            assert_eq!(seen.as_array().unwrap().len(), all, "{path}");
            assert_eq!(agent.send("GET", path, 7).await.status(), 403, "{path}");
        }
        for (path, expected) in [
            ("catalog/services", json!({"Web": []})),
            ("catalog/datacenters", json!(["dc1"])),
            ("catalog/node/n3", json!(null)),
            ("agent/services", json!({})),
            ("agent/checks", json!({})),
        ] {
            assert_eq!(agent.json(path, TEAM).await, expected, "{path}");
        }
        let config = json!({"Datacenter": "dc1", "Version": "1.8.0"});
        assert_eq!(agent.json("agent/self", TEAM).await["Config"], config);
    }
}

/// Threat: consul-reader
#[tokio::test(start_paused = true)]
async fn a_waiting_query_learns_nothing_that_it_may_not_read() {
    let agent = Agent::start(AclStatus::Enabled);
    let hidden = agent.watch("health/service/db", TEAM).await;
    let own = agent.watch("health/service/web", TEAM).await;
    let change = |at: usize| {
        let fail = |all: &mut Vec<tumen_model::ServiceRegistration>| {
            all[at].health = ServiceHealth::Critical;
        };
        agent.servers.change(1, fail);
    };
    change(3);
    settle().await;
    change(0);
    settle().await;
    assert!(!hidden.is_finished() && !own.is_finished());
    let absent = agent.send("GET", "health/service/none", TEAM).await;
    let db = agent.send("GET", "health/service/db", TEAM).await;
    assert_eq!(index(&db), index(&absent));

    agent.servers.tokens.lock().remove(&TEAM);
    change(2);
    assert_eq!(own.await.unwrap().status(), 403);
}

#[tokio::test(start_paused = true)]
async fn all_watchers_share_one_read_and_wake_for_their_own_changes() {
    let agent = Agent::start(AclStatus::Enabled);
    let mut of_web = Vec::new();
    for _ in 0..50 {
        of_web.push(agent.watch("health/service/web", OPERATOR).await);
    }
    let of_db = agent.watch("catalog/service/db", OPERATOR).await;
    let of_new = agent.watch("catalog/service/new", OPERATOR).await;
    let of_names = agent.watch("catalog/services", OPERATOR).await;
    assert_eq!(agent.servers.scans.load(Relaxed), 2, "one of them waits");

    // The index of the servers stays when one of them fails.
    (agent.servers).change(0, |all| all[0].health = ServiceHealth::Critical);
    settle().await;
    for query in of_web {
        assert!(query.is_finished());
        assert_eq!(index(&query.await.unwrap()), 11);
    }
    assert_eq!(agent.servers.scans.load(Relaxed), 3);
    assert!(!of_new.is_finished() && !of_names.is_finished());

    (agent.servers).change(5, |all| all.push(service("new", "new", "other", 1)));
    settle().await;
    assert!(of_new.is_finished() && of_names.is_finished() && !of_db.is_finished());
    assert_eq!(index(&of_db.await.unwrap()), 10, "its wait has passed");

    let of_gone = agent.watch("catalog/service/new", OPERATOR).await;
    agent.servers.change(1, |all| drop(all.pop()));
    let gone = of_gone.await.unwrap();
    assert_eq!((index(&gone), &gone.body()[..]), (16, &b"[]"[..]));
    // The index of another agent must not make its caller wait for ever.
    let ahead = agent.send("GET", "catalog/services?index=999", OPERATOR);
    let at_once = tokio::time::timeout(Duration::from_secs(1), ahead);
    assert_eq!(index(&at_once.await.unwrap()), 16);
}

#[tokio::test(start_paused = true)]
async fn the_catalog_is_followed_only_while_it_is_asked_for() {
    let agent = Agent::start(AclStatus::Disabled);
    settle().await;
    assert_eq!(agent.servers.scans.load(Relaxed), 0);
    agent.json("catalog/services", 0).await;
    tokio::time::sleep(Duration::from_secs(3600)).await;
    let scans = agent.servers.scans.load(Relaxed);
    agent.servers.change(1, Vec::clear);
    settle().await;
    assert_eq!(agent.servers.scans.load(Relaxed), scans);
    assert_eq!(agent.json("catalog/services", 0).await, json!({}));
}

#[tokio::test(start_paused = true)]
async fn only_consistent_reads_wait_for_the_servers() {
    let agent = Agent::start(AclStatus::Disabled);
    for path in ["health/checks/web", "health/state/any"] {
        agent.json(path, 0).await;
        (agent.servers).change(1, |all| all.push(service(path, "web", "default", 1)));
        let consistent = format!("{path}?consistent");
        let seen = agent.each(&consistent, 0, "/ServiceID").await;
        assert!(seen.contains(path), "{seen}");
    }

    agent.servers.is_unreachable.store(true, Relaxed);
    agent.servers.change(1, Vec::clear);
    tokio::time::sleep(Duration::from_secs(5)).await;
    let last = agent.send("GET", "catalog/service/db", 0).await;
    assert!(last.body().len() > 2);
    assert_eq!(last.headers()["x-consul-knownleader"], "false");
    for query in ["consistent", "stale&max_stale=1s"] {
        let path = format!("catalog/service/db?{query}");
        assert_eq!(agent.send("GET", &path, 0).await.status(), 500, "{query}");
    }
}
