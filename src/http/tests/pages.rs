//! Tests of the web UI: pages, escaping, search and live updates.

use std::sync::Arc;

use tumen_model::ids::*;
use tumen_model::scheduling::why::*;
use tumen_model::{
    AllocClientStatus, AllocMetric, Allocation, DeploymentStatus, EvalStatus, Evaluation, Node,
    NodeStatus, Timestamp,
};
use tumen_rpc::Op;

use super::fake::{ALLOC, DEPLOYMENT, EVAL, NODE, Server, State, cluster, job};

/// A name with characters that must be escaped.
const HOSTILE: &str = "<b>x&\"y";

/// An explanation with all fields set, and `text` in every string.
fn explanation(text: &str) -> Why {
    let text = text.to_string();
    let near = NearMiss {
        node: NODE.parse().unwrap(),
        name: text.clone(),
        rules: vec![Rule::Memory],
        lacks: vec![text.clone()],
        holders: vec![Holder {
            id: ALLOC.parse().unwrap(),
            name: text.clone(),
            holds: text.clone(),
        }],
    };
    let removed = Removed {
        rule: Rule::Memory,
        text: text.clone(),
        count: 2,
        names: vec![text.clone()],
    };
    let task = TaskWhy {
        name: text.clone(),
        troubled: true,
        events: vec![EventWhy {
            time: Timestamp(1),
            kind: text.clone(),
            message: text.clone(),
        }],
        ..TaskWhy::default()
    };
    let alloc = AllocWhy {
        id: ALLOC.parse().unwrap(),
        name: text.clone(),
        node: NODE.parse().unwrap(),
        node_name: text.clone(),
        client_status: "running".into(),
        verdict: Verdict::Broken,
        summary: text.clone(),
        reasons: vec![text.clone()],
        tasks: vec![task],
        checks: Vec::new(),
        unreachable: text.clone(),
    };
    Why {
        verdict: Verdict::Broken,
        summary: text.clone(),
        reasons: vec![text.clone()],
        groups: vec![GroupWhy {
            name: text.clone(),
            wanted: 2,
            unplaced: 2,
            placement: Some(Placement {
                nodes: 2,
                fitting: 0,
                removed: vec![removed],
                nearest: vec![near],
            }),
            ..GroupWhy::default()
        }],
        allocs: vec![alloc],
        next: vec![Step {
            command: text.clone(),
            purpose: text,
        }],
        ..Why::default()
    }
}

/// The paths of all pages, with a text that each contains for [`cluster`].
fn pages() -> Vec<(String, &'static str)> {
    vec![
        ("/ui/".to_string(), "jobs running"),
        ("/ui/jobs".into(), "web"),
        ("/ui/jobs/web@default".into(), "web.app[0]"),
        ("/ui/jobs/web".into(), "Latest deployment"),
        ("/ui/jobs/web/deployments".into(), "Latest deployment"),
        ("/ui/logs/web".into(), "Log files store none"),
        ("/ui/allocations".into(), "web.app[0]"),
        (format!("/ui/allocations/{ALLOC}"), "Task started by client"),
        (
            format!("/ui/allocations/{ALLOC}/server?log=stderr"),
            "hello from 1",
        ),
        ("/ui/clients".into(), "dev1"),
        (format!("/ui/clients/{NODE}"), "mock_driver"),
        ("/ui/servers".into(), "dev1.global"),
        ("/ui/services".into(), "Services"),
        ("/ui/variables".into(), "app/db"),
        ("/ui/evaluations".into(), "job-register"),
        (
            format!("/ui/evaluations?currentEval={EVAL}"),
            "job-register",
        ),
        (format!("/ui/evaluations/{EVAL}"), "job-register"),
        ("/ui/deployments".into(), "completed successfully"),
        (
            format!("/ui/deployments/{DEPLOYMENT}"),
            "completed successfully",
        ),
        ("/ui/search?q=e".into(), "matches for"),
    ]
}

/// Checks the headers, the security and the structure of a page.
fn assert_valid_page(path: &str, page: &super::wire::Response) {
    let text = page.text();
    let kind = page.header("Content-Type");
    assert_eq!(kind, Some("text/html; charset=utf-8"), "{path}");
    assert_eq!(page.header("Cache-Control"), Some("no-store"));
    let policy = page.header("Content-Security-Policy").unwrap();
    assert!(policy.starts_with("default-src 'self'"), "{policy}");
    assert!(text.ends_with("</html>"), "{path}");
    assert_eq!(
        text.matches("<h1>").count(),
        1,
        "{path}: number of first-level headings"
    );
    for inline in [" style=", "<style", "javascript:", " onclick=", " onload="] {
        assert!(!text.contains(inline), "{path} has `{inline}`");
    }
    for script in text.split("<script").skip(1) {
        assert!(script.starts_with(" src=\"/ui/tumen.js?v="), "{path}");
        assert!(script.contains("\"></script>"), "{path}");
    }
    let ids: Vec<&str> = text
        .split(" id=\"")
        .skip(1)
        .filter_map(|rest| rest.split('"').next())
        .collect();
    let mut unique = ids.clone();
    unique.sort_unstable();
    unique.dedup();
    assert_eq!(ids.len(), unique.len(), "{path} has duplicate ids");
}

#[tokio::test]
async fn all_pages_are_rendered() {
    let server = Server::start(cluster()).await;
    for (path, text) in pages() {
        let page = server.get(&path).await;
        assert_eq!(page.status, 200, "{path}: {}", page.text());
        assert!(
            page.text().contains(text),
            "{path} lacks `{text}`: {}",
            page.text()
        );
        assert_valid_page(&path, &page);
    }
}

#[tokio::test]
async fn pages_of_an_empty_cluster_are_rendered() {
    let server = Server::start(State::default()).await;
    for (path, text) in [
        ("/ui/", "No leader"),
        ("/ui/jobs", "tumen job init -short"),
        ("/ui/jobs?q=x", "No jobs match."),
        ("/ui/allocations", "No allocations."),
        ("/ui/clients", "No client has registered."),
        ("/ui/servers", "No servers yet."),
        ("/ui/services", "No services."),
        ("/ui/variables", "No variables."),
        ("/ui/evaluations", "No evaluations."),
        ("/ui/deployments", "No deployments."),
        ("/ui/search", "paste the beginning of an id"),
        ("/ui/search?q=nothing", "No name or id matches."),
    ] {
        let page = server.get(path).await;
        assert_eq!(page.status, 200, "{path}");
        assert!(page.text().contains(text), "{path}: {}", page.text());
        assert_valid_page(path, &page);
    }
}

#[tokio::test]
async fn static_files_are_cacheable() {
    let server = Server::start(cluster()).await;
    let page = server.get("/ui/").await;
    for (name, kind, text) in [
        (
            "style.css",
            "text/css; charset=utf-8",
            "prefers-color-scheme",
        ),
        ("tumen.js", "text/javascript; charset=utf-8", "EventSource"),
        ("icon.svg", "image/svg+xml", "<svg"),
    ] {
        let at = page.text().find(&format!("/ui/{name}?v=")).unwrap();
        let address = page.text()[at..].split('"').next().unwrap();
        let file = server.get(address).await;
        assert_eq!(file.header("Content-Type"), Some(kind));
        assert!(file.header("Cache-Control").unwrap().contains("immutable"));
        assert!(file.text().contains(text));
        let bare = server.get(&format!("/ui/{name}")).await;
        assert_eq!(bare.header("Cache-Control"), Some("no-store"));
    }
}

#[tokio::test]
async fn missing_objects_have_an_error_page() {
    let server = Server::start(cluster()).await;
    for path in [
        "/ui/jobs/nope@default",
        "/ui/jobs/nope/deployments",
        "/ui/allocations/nope",
        "/ui/nope",
    ] {
        let page = server.get(path).await;
        assert_eq!(page.status, 404, "{path}");
        assert!(page.text().contains("Not found"));
        assert_valid_page(path, &page);
    }
    assert_eq!(server.put("/ui/jobs", "x").await.status, 405);
}

#[tokio::test]
async fn names_are_escaped() {
    let mut state = cluster();
    state.jobs = vec![Arc::new(job(HOSTILE, 3))];
    let alloc = Arc::make_mut(&mut state.allocs[0]);
    (alloc.name, alloc.node_name) = (HOSTILE.into(), HOSTILE.into());
    alloc.client_status = AllocClientStatus::Failed;
    alloc.client_description = HOSTILE.into();
    alloc.job_id = HOSTILE.into();
    let task = alloc.task_states.get_mut("server").unwrap();
    task.failed = true;
    task.events[0].message = HOSTILE.into();
    let node = Arc::make_mut(&mut state.nodes[0]);
    node.name = HOSTILE.into();
    node.status = NodeStatus::Down;
    node.status_description = HOSTILE.into();
    node.meta.insert(HOSTILE.into(), HOSTILE.into());
    let eval = Arc::make_mut(&mut state.evals[0]);
    eval.job_id = HOSTILE.into();
    let mut metric = AllocMetric::default();
    metric.constraint_filtered.insert(HOSTILE.into(), 1);
    eval.failed_groups.insert(HOSTILE.into(), metric);
    state.why = Some(explanation(HOSTILE));
    let server = Server::start(state).await;
    let hostile = "/ui/jobs/%3Cb%3Ex%26%22y@default";
    for path in [
        "/ui/",
        "/ui/jobs",
        "/ui/jobs?q=%3Cb%3Ex%26%22y&page=1",
        hostile,
        "/ui/logs/%3Cb%3Ex%26%22y@default?since=%3Cb%3Ex%26",
        "/ui/allocations",
        &format!("/ui/allocations/{ALLOC}"),
        "/ui/clients",
        &format!("/ui/clients/{NODE}"),
        "/ui/evaluations",
        &format!("/ui/evaluations/{EVAL}"),
        "/ui/search?q=%3Cb%3Ex%26%22",
    ] {
        let page = server.get(path).await;
        // A search with a single match redirects to it.
        if page.status == 307 {
            assert_eq!(page.header("Location"), Some(hostile));
            continue;
        }
        assert_eq!(page.status, 200, "{path}");
        assert!(!page.text().contains("<b>x"), "{path}: {}", page.text());
        assert!(page.text().contains("&lt;b&gt;x&amp;"), "{path}");
        assert_valid_page(path, &page);
    }
}

#[tokio::test]
async fn the_overview_lists_problems() {
    let mut state = cluster();
    let healthy = Server::start(cluster()).await;
    healthy.fake.change(|state| state.no_leader = false);
    let alloc = Arc::make_mut(&mut state.allocs[0]);
    alloc.client_status = AllocClientStatus::Lost;
    let node = Arc::make_mut(&mut state.nodes[0]);
    node.status = NodeStatus::Down;
    node.status_description = "the machine does not respond".into();
    let eval = Arc::make_mut(&mut state.evals[0]);
    eval.status = EvalStatus::Blocked;
    let mut metric = AllocMetric {
        nodes_evaluated: 1,
        ..AllocMetric::default()
    };
    metric.dimension_exhausted.insert("memory".into(), 1);
    eval.failed_groups.insert("app".into(), metric);
    state.queued = 2;
    let deployment = Arc::make_mut(&mut state.deployments[0]);
    deployment.status = DeploymentStatus::Failed;
    deployment.status_description = "Failed due to progress deadline".into();
    let server = Server::start(state).await;
    let page = server.get("/ui/").await;
    for text in [
        "the machine does not respond",
        "2 of app not placed",
        "1 client without enough memory",
        "Failed due to progress deadline",
        "<span class=\"badge bad\">lost</span>",
    ] {
        assert!(
            page.text().contains(text),
            "lacks `{text}`: {}",
            page.text()
        );
        assert!(!healthy.get("/ui/").await.text().contains(text), "{text}");
    }
    // The page of the evaluation shows its placement failures too.
    let page = server.get(&format!("/ui/evaluations/{EVAL}")).await;
    let reason = "<li>1 client without enough memory</li>";
    assert!(page.text().contains(reason), "{}", page.text());
}

#[tokio::test]
async fn pages_show_the_explanation_of_their_object() {
    let server = Server::start(cluster()).await;
    let assert_contains = |page: &super::wire::Response, text: &str| {
        assert!(page.text().contains(text), "`{text}`: {}", page.text());
    };
    let job = "/ui/jobs/web@default".to_string();
    assert_contains(&server.get(&job).await, "<p class=\"calm\">Job runs.</p>");
    let stream = server.open_stream(&job.replace("/ui/", "/ui/live/")).await;
    let stream = stream.until("Job runs.").await;
    server
        .fake
        .change(|state| state.why = Some(explanation("port 80 is taken")));
    stream.until("port 80 is taken").await;
    for path in [
        job,
        format!("/ui/allocations/{ALLOC}"),
        format!("/ui/evaluations/{EVAL}"),
        format!("/ui/clients/{NODE}"),
    ] {
        let page = server.get(&path).await;
        assert_valid_page(&path, &page);
        assert_contains(
            &page,
            "<div class=\"why bad\"><p><b>port 80 is taken</b></p>",
        );
        assert_contains(&page, "None of 2 nodes can take another instance:");
        assert_contains(&page, "2 nodes (port 80 is taken, …): port 80 is taken");
        assert_contains(&page, "port 80 is taken is held by port 80 is taken");
        assert_contains(&page, "<code>port 80 is taken</code>");
    }
}

/// An unresponsive client does not block the page, which names it.
#[tokio::test]
async fn an_unresponsive_client_is_reported() {
    let mut state = cluster();
    let mut why = explanation("port 80 is taken");
    (why.allocs[0].unreachable, why.allocs[0].node_name) = (String::new(), "n7".into());
    (state.why, state.clients_hang) = (Some(why), true);
    let server = Server::start(state).await;
    let no_response = "the client on node n7 did not respond within 3 s";
    let page = server.get("/ui/jobs/web@default").await;
    assert!(page.text().contains(no_response), "{}", page.text());
    assert!(page.text().contains("<b>port 80 is taken</b>"));
    let response = server.get("/v1/job/web/why").await.json();
    assert_eq!(response["Allocs"][0]["Unreachable"], no_response);
    let page = server.get(&format!("/ui/allocations/{ALLOC}")).await;
    assert!(page.text().contains("no response from the client in 2 s"));
}

/// With 1000 jobs, 5000 allocations and 200 nodes, a compressed page with its files is smaller than
/// 25 KB, and a live update contains only the changed row.
#[tokio::test]
async fn pages_and_updates_of_a_large_cluster_are_small() {
    let mut state = cluster();
    let id = |n: usize| uuid::Uuid::from_u128(0x1234_5678_9abc_def0_u128.pow(2) + n as u128);
    let node = state.nodes.remove(0);
    state.nodes = (0..200)
        .map(|n| {
            let mut node = Node::clone(&node);
            (node.id, node.name) = (NodeId(id(n)), format!("client-{n:03}"));
            Arc::new(node)
        })
        .collect();
    let (alloc, eval) = (state.allocs.remove(0), state.evals.remove(0));
    state.jobs = (0..1000)
        .map(|n| Arc::new(job(&format!("service-{n:04}"), n)))
        .collect();
    for n in 0..5000 {
        let mut alloc = Allocation::clone(&alloc);
        (alloc.id, alloc.job) = (AllocId(id(n)), state.jobs[n / 5].clone());
        alloc.name = format!("{}.app[{}]", alloc.job.spec.id, n % 5);
        (alloc.job_id, alloc.node_id) = (alloc.job.spec.id.clone(), NodeId(id(n % 200)));
        state.allocs.push(Arc::new(alloc));
        let mut eval = Evaluation::clone(&eval);
        (eval.id, eval.job_id) = (EvalId(id(n)), state.jobs[n / 5].spec.id.clone());
        state.evals.push(Arc::new(eval));
    }
    let server = Server::start(state).await;
    let gzip = [("Accept-Encoding", "gzip")];
    let mut files = 0;
    for file in ["/ui/style.css", "/ui/tumen.js", "/ui/icon.svg"] {
        files += server.send("GET", file, &gzip, "").await.body.len();
    }
    for path in [
        "/ui/",
        "/ui/jobs",
        "/ui/allocations",
        "/ui/evaluations",
        "/ui/clients",
        "/ui/servers",
        "/ui/search?q=e",
        "/ui/jobs/service-0007",
    ] {
        let page = server.send("GET", path, &gzip, "").await;
        let size = files + page.body.len();
        assert_eq!(page.header("Content-Encoding"), Some("gzip"));
        assert!(size < 25_000, "{path} has {size} bytes");
    }

    // The stream does not send the page that the browser has loaded.
    let page = server.get("/ui/allocations?q=service-0").await;
    let live = page.text().split("data-live=\"").nth(1).unwrap();
    let live = live.split('"').next().unwrap().replace("&amp;", "&");
    let stream = server.open_stream(&live).await.until("event: fresh").await;
    assert!(stream.received.len() < 1000, "{}", stream.received);
    let shown = page.text().split("<tr id=\"alloc-").nth(3).unwrap()[..36].to_string();
    server.fake.change(|state| {
        let mut allocs = state.allocs.iter_mut();
        let alloc = allocs.find(|a| a.id.to_string() == shown).unwrap();
        Arc::make_mut(alloc).client_description = "not shown in the list".into();
        Arc::make_mut(alloc).deployment_health = None;
    });
    let seen = stream.received.len();
    let stream = stream.until("\"title\"").await.until("\n\n").await;
    let patch = &stream.received[seen..];
    assert!(patch.contains(&shown) && patch.len() < 2000, "{patch}");
}

#[tokio::test]
async fn search_redirects_to_a_single_match() {
    let server = Server::start(cluster()).await;
    let search = async |words: &str| {
        let response = server.get(&format!("/ui/search?q={words}")).await;
        let to = response.header("Location").map(str::to_string);
        (response.status, to.unwrap_or_default())
    };
    let to = |path: String| (307, path);
    assert_eq!(search("web").await, to("/ui/jobs/web@default".into()));
    assert_eq!(search("WE").await, to("/ui/jobs/web@default".into()));
    assert_eq!(search("dev1").await, to(format!("/ui/clients/{NODE}")));
    assert_eq!(search(ALLOC).await, to(format!("/ui/allocations/{ALLOC}")));
    assert_eq!(
        search("%22a1420baf%22+").await,
        to(format!("/ui/allocations/{ALLOC}"))
    );
    assert_eq!(
        search(&EVAL[..8]).await,
        to(format!("/ui/evaluations/{EVAL}"))
    );
    assert_eq!(
        search(&DEPLOYMENT[..9]).await,
        to(format!("/ui/deployments/{DEPLOYMENT}"))
    );
    let upper = NODE[..6].to_uppercase();
    assert_eq!(search(&upper).await, to(format!("/ui/clients/{NODE}")));
    // Several matches are listed, unless one is exact.
    server
        .fake
        .change(|state| state.jobs.push(Arc::new(job("web-2", 30))));
    assert_eq!(search("web").await, to("/ui/jobs/web@default".into()));
    let listed = server.get("/ui/search?q=we").await;
    assert_eq!(listed.status, 200);
    assert!(listed.text().contains("/ui/jobs/web-2@default"));
}

#[tokio::test]
async fn a_live_search_keeps_its_results() {
    let mut state = cluster();
    state.jobs.push(Arc::new(job("web-2", 30)));
    let server = Server::start(state).await;
    let stream = server.open_stream("/ui/live/search?q=we").await;
    let stream = stream.until("event: patch").await.until("web-2").await;
    server.fake.change(|state| state.unavailable = true);
    let stream = stream.until("event: stale").await;
    let seen = stream.received.len();
    // A new search would redirect to the remaining match.
    server.fake.change(|state| {
        state.unavailable = false;
        state.jobs.truncate(1);
    });
    let stream = stream.until("event: fresh").await;
    let events = &stream.received[seen..];
    assert!(!events.contains("event: patch"), "{events}");
}

#[tokio::test]
async fn lists_are_filtered_and_paginated() {
    let mut state = cluster();
    state.jobs = (0..130)
        .map(|n| Arc::new(job(&format!("job-{n:03}"), n)))
        .collect();
    let server = Server::start(state).await;
    let shown = async |query: &str| {
        let page = server.get(&format!("/ui/jobs?{query}")).await;
        page.text().matches("<tr id=\"job-").count()
    };
    assert_eq!(shown("").await, 100);
    assert_eq!(shown("page=2").await, 30);
    assert_eq!(shown("q=job-01&status=running").await, 10);
    assert_eq!(shown("status=dead").await, 0);
    assert_eq!(shown("status=degraded").await, 0);
    server.fake.change(|state| state.queued = 1);
    assert_eq!(shown("q=job-01&status=degraded").await, 10);
}

#[tokio::test]
async fn lists_have_a_choice_of_the_namespace() {
    let mut state = cluster();
    let mut job = job("shop", 13);
    job.spec.namespace = "team".into();
    state.jobs.push(Arc::new(job));
    let server = Server::start(state).await;
    let page = server.get("/ui/jobs").await;
    let both = page.text();
    assert!(
        both.contains("<option value=\"team\">team</option>"),
        "{both}"
    );
    assert!(both.contains("/ui/jobs/shop@team") && both.contains("/ui/jobs/web@default"));
    let page = server.get("/ui/jobs?namespace=team").await;
    let chosen = page.text();
    assert!(chosen.contains("/ui/jobs/shop@team") && !chosen.contains("/ui/jobs/web@default"));
    server.fake.change(|state| drop(state.jobs.pop()));
    let page = server.get("/ui/jobs").await;
    let one = page.text();
    assert!(!one.contains("name=\"namespace\""), "{one}");
}

#[tokio::test]
async fn a_live_page_receives_changes() {
    let server = Server::start(cluster()).await;
    let first = server.read_until("/ui/live/jobs", "event: patch").await;
    assert!(first.contains("Content-Type: text/event-stream; charset=utf-8"));
    assert!(!first.contains("Content-Encoding"), "{first}");
    let (fake, stream) = (
        server.fake.clone(),
        server.open_stream("/ui/live/jobs").await,
    );
    let mut stream = stream.until("\"order\":[\"head\",\"jobs\"]").await;
    stream = stream.until("\n\n").await;
    let seen = stream.received.len();
    fake.change(|state| state.jobs.push(Arc::new(job("later", 23))));
    stream = stream.until("\"title\"").await.until("later").await;
    stream = stream.until("\n\n").await;
    let patch = &stream.received[seen..];
    assert!(patch.contains("<tr id=\\\"job-later\\\""), "{patch}");
    // A change that is not visible on the page sends no event.
    let seen = stream.received.len();
    fake.change(|state| {
        let eval = Arc::make_mut(&mut state.evals[0]);
        eval.id = EvalId(uuid::Uuid::from_u128(9));
    });
    fake.change(|state| state.jobs.truncate(1));
    stream = stream
        .until("Jobs <span class=\\\"count\\\">1</span>")
        .await;
    let events = stream.received[seen..].matches("event: ").count();
    assert_eq!(events, 1, "{}", &stream.received[seen..]);
}

#[tokio::test]
async fn a_live_page_reports_an_unavailable_cluster() {
    let server = Server::start(cluster()).await;
    let stream = server.open_stream("/ui/live/clients").await;
    let stream = stream.until("event: patch").await.until("dev1").await;
    server.fake.change(|state| state.unavailable = true);
    let stream = stream
        .until("event: stale")
        .await
        .until("down for a test")
        .await;
    server.fake.change(|state| state.unavailable = false);
    stream.until("event: fresh").await;
}

#[tokio::test]
async fn a_live_page_reports_a_removed_object() {
    let server = Server::start(cluster()).await;
    let path = format!("/ui/live/allocations/{ALLOC}");
    let stream = server.open_stream(&path).await.until("\"placement\"").await;
    server.fake.change(|state| state.allocs.clear());
    stream
        .until("\"order\":[\"note\"]")
        .await
        .until("Not found")
        .await;
}

#[tokio::test]
async fn logs_are_sent_over_the_live_stream() {
    let server = Server::start(cluster()).await;
    let path = format!("/ui/live/allocations/{ALLOC}");
    let stream = server
        .open_stream(&path)
        .await
        .until("\"reset\":true")
        .await;
    stream.until("\"text\":\"hello from 1\\n\"").await;
}

#[tokio::test]
async fn live_streams_are_limited_and_end_on_shutdown() {
    let server = Server::with_limit(cluster(), 0).await;
    let mut open = Vec::new();
    for _ in 0..128 {
        open.push(
            server
                .open_stream("/ui/live/jobs")
                .await
                .until("event: patch")
                .await,
        );
    }
    let refused = server.get("/ui/live/jobs").await;
    assert_eq!(refused.status, 503);
    assert!(refused.text().contains("128 live pages"));
    server.token.cancel();
    for stream in open {
        stream.read_to_end().await;
    }
    server.task.join().await.unwrap();
}

#[tokio::test]
async fn pages_without_a_leader_have_a_warning() {
    let server = Server::start(cluster()).await;
    let warning = "No leader is known";
    assert!(!server.get("/ui/jobs").await.text().contains(warning));
    let stream = server
        .open_stream("/ui/live/jobs")
        .await
        .until("event: patch")
        .await;
    server.fake.change(|state| state.no_leader = true);
    stream.until(warning).await;
    let page = server.get("/ui/jobs").await;
    assert_eq!(page.status, 200);
    assert!(page.text().contains(warning));
}

#[tokio::test]
async fn ages_have_the_exact_time_as_title() {
    let server = Server::start(cluster()).await;
    let page = server.get(&format!("/ui/allocations/{ALLOC}")).await;
    let exact =
        jiff::Timestamp::from_nanosecond(i128::from(Timestamp(1_795_373_509_552_044_555).0))
            .unwrap();
    let exact = exact.strftime("%Y-%m-%dT%H:%M:%SZ").to_string();
    let title = format!("<time datetime=\"{exact}\" title=\"{exact}\">");
    assert!(page.text().contains(&title), "{}", page.text());
}

/// An encoded `@` or slash belongs to the name of the job.
#[tokio::test]
async fn jobs_are_found_by_their_encoded_names() {
    let mut state = cluster();
    state.jobs = vec![Arc::new(job("team@web", 3)), Arc::new(job("team/", 3))];
    let server = Server::start(state).await;
    for path in [
        "team%40web",
        "team%40web@default",
        "team%2F",
        "team%2F@default",
    ] {
        let response = server.get(&format!("/ui/jobs/{path}")).await;
        assert_eq!(response.status, 200, "{path}");
    }
    assert_eq!(server.get("/ui/jobs/team@web").await.status, 404);
}

/// Buttons of the pages are requests to the API.
#[tokio::test]
async fn a_form_stands_for_a_request() {
    let server = Server::start(cluster()).await;
    let page = server.get("/ui/jobs/web@default").await.text().to_string();
    assert!(page.contains("action=\"/ui/act\""), "{page}");
    assert!(page.contains("tumen job stop web"), "{page}");
    let send = async |fields: &str| {
        let headers = [("Sec-Fetch-Site", "same-origin")];
        server.send("POST", "/ui/act", &headers, fields).await
    };
    let back = "back=/ui/jobs/web%40default";
    let stopped = send(&format!(
        "method=DELETE&target=/v1/job/web&body=%7B%7D&{back}"
    ))
    .await;
    assert_eq!(
        (stopped.status, stopped.header("Location")),
        (303, Some("/ui/jobs/web@default"))
    );
    assert!(matches!(
        server.fake.state.lock().calls.last(),
        Some(Op::DeregisterJob { .. })
    ));
    let refused = send(&format!("method=DELETE&target=/v1/nothing&{back}")).await;
    assert_eq!(refused.status, 400);
    assert!(refused.text().contains("This was not done"));
    // The same kind of page shows the secret of a new token.
    assert_eq!(refused.header("Cache-Control"), Some("no-store"));
    for fields in [
        "method=GET&target=/v1/jobs",
        "method=PUT&target=/ui/act",
        "method=PUT&target=/v1/system/gc&each=/ui/jobs",
        "method=PUT&target=/v1/system/gc&body=x",
        "method=PUT&target=https://example.com/v1/",
    ] {
        assert_eq!(send(fields).await.status, 400, "{fields}");
    }
    let elsewhere = send("method=PUT&target=/v1/system/gc&back=//example.com").await;
    assert_eq!(
        (elsewhere.status, elsewhere.header("Location")),
        (303, Some("/ui/"))
    );
    let headers = [("Sec-Fetch-Site", "cross-site")];
    let foreign = server
        .send(
            "POST",
            "/ui/act",
            &headers,
            "method=PUT&target=/v1/system/gc",
        )
        .await;
    assert_eq!(foreign.status, 403);
}

#[tokio::test]
async fn a_job_file_with_mistakes_stays_on_the_page() {
    let server = Server::start(cluster()).await;
    let text = "text=job+%22a%22+%7B%0A++tsak+%22b%22+%7B%7D%0A%7D&action=plan";
    let page = server.send("POST", "/ui/run", &[], text).await;
    assert_eq!(page.status, 400);
    let page = page.text();
    assert!(
        page.contains("tsak &quot;b&quot;") || page.contains("tsak \"b\""),
        "{page}"
    );
    assert!(page.contains("role=\"alert\""), "{page}");
}
