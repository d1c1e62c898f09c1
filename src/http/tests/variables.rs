//! Tests the routes of variables against the captures.

use serde_json::{Value, json};

use super::fake::{Server, State};
use super::wire::{assert_matches, captured};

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
