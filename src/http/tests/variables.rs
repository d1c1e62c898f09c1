//! Tests the routes of variables against the captures.

use serde_json::{Value, json};

use super::fake::{Server, State};
use super::wire::{assert_matches, captured};
use tumen_rpc::Op;

const FILE: &str = "namespaces-vars-services";

fn keys(value: &Value) -> Vec<&String> {
    value.as_object().unwrap().keys().collect()
}

#[tokio::test]
async fn variables_match_the_captures() {
    let server = Server::start(State::default()).await;
    let items = json!({"Items": {"user": "a", "password": "b"}}).to_string();
    for (request, body) in [
        ("GET /v1/vars", ""),
        ("GET /v1/var/app/db", ""),
        ("GET /v1/var/", ""),
        ("PATCH /v1/var/app/db", ""),
        ("PUT /v1/vars", "{\"Items\": {}}"),
        ("PUT /v1/var/app/db?cas=abc", "{\"Items\": {\"a\": \"b\"}}"),
        ("PUT /v1/var/app/db?cas=0", items.as_str()),
        ("GET /v1/vars?prefix=app", ""),
        ("DELETE /v1/var/app/lock", ""),
    ] {
        let (method, path) = request.split_once(' ').unwrap();
        let (wanted, response) = (
            captured(FILE, request),
            server.send(method, path, &[], body).await,
        );
        println!("{request}");
        assert_matches(&response, &wanted);
        if let Ok(Value::Object(wanted)) = serde_json::from_str(&wanted.body) {
            assert_eq!(keys(&Value::Object(wanted)), keys(&response.json()));
        }
    }
    let conflict = server
        .send("PUT", "/v1/var/app/db?cas=0", &[], &items)
        .await;
    assert_eq!(
        (conflict.status, &conflict.json()["Items"]["user"]),
        (409, &json!("a"))
    );
    let empty = server
        .send("PUT", "/v1/var/app/db", &[], "{\"Items\": {}}")
        .await;
    assert_eq!(
        (empty.status, empty.text()),
        (400, "variable missing required Items object")
    );
}

/// Threat: misfiled-secret
#[tokio::test]
async fn the_namespace_in_a_body_counts() {
    let server = Server::start(State::default()).await;
    let named = r#"{"Namespace": "body", "Items": {"a": "b"}, "JobID": "web",
        "Job": {"ID": "web", "TaskGroups": [{"Name": "g", "Tasks": [{"Name": "t", "Driver": "docker", "Config": {"image": "a"}}]}]}}"#;
    for (path, body, expected) in [
        ("/v1/var/a", named, "body"),
        ("/v1/var/a?namespace=query", named, "body"),
        (
            "/v1/var/a?namespace=query",
            r#"{"Items": {"a": "b"}}"#,
            "query",
        ),
        ("/v1/job/web/revert", named, "body"),
        ("/v1/job/web/revert?namespace=query", named, "query"),
        ("/v1/job/web/stable", named, "body"),
        ("/v1/job/web/evaluate", named, "body"),
        ("/v1/job/web/plan", named, "body"),
        ("/v1/job/web/dispatch", named, "body"),
        ("/v1/job/web/dispatch/payload", named, "default"),
    ] {
        let response = server.send("PUT", path, &[], body).await;
        let namespace = match server.fake.state.lock().calls.pop() {
            Some(Op::WriteVariable(op)) => op.namespace,
            Some(Op::RevertJob(op)) => op.key.namespace,
            Some(Op::SetJobStability(op)) => op.key.namespace,
            Some(Op::EvaluateJob(op)) => op.key.namespace,
            Some(Op::PlanJob(op)) => op.job.namespace,
            Some(Op::DispatchJob(op)) => op.key.namespace,
            other => panic!("{path}: {other:?}, {}", response.text()),
        };
        assert_eq!(namespace.as_str(), expected, "{path}");
    }
}
