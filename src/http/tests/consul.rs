//! The port of Consul's API, with an API that says who asks for what.

use std::sync::Arc;
use std::time::Duration;

use axum::response::Response;
use futures_util::FutureExt;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::fake::{Server, State};
use crate::{ConsulApi, ConsulResponse, Limits, identity};
use tumen_env::Env;
use tumen_model::Secret;

const TOKEN: &str = "2b778dd9-f5f1-6f29-b4b4-9a5fa948757a";

async fn start(limits: Limits) -> Server {
    let api: ConsulApi = Arc::new(|request, caller| {
        let seen = json!([request.uri().path(), identity::token_of(&caller)]);
        let respond: ConsulResponse = Box::new(move || Response::new(seen.to_string().into()));
        std::future::ready(respond).boxed()
    });
    let state = State {
        token: Some(Secret(TOKEN.parse().unwrap())),
        ..State::default()
    };
    Server::serving(Env::sim(1), state, limits, Some(api)).await
}

#[tokio::test(start_paused = true)]
async fn the_token_is_where_clients_of_consul_put_it() {
    let server = start(Limits::default()).await;
    let token = async |query: &str, headers: &[(&str, &str)]| {
        let path = format!("/v1/catalog/services{query}");
        server.send("GET", &path, headers, "").await.json()[1].clone()
    };
    assert_eq!(token("", &[("X-Consul-Token", TOKEN)]).await, TOKEN);
    let bearer = [("Authorization", "Bearer a.b.c")];
    assert_eq!(token("", &bearer).await, "a.b.c");
    assert_eq!(token(&format!("?token={TOKEN}"), &bearer).await, TOKEN);
    assert_eq!(token("?token=x", &[]).await, "invalid");
    let cookie = format!("tumen_token={TOKEN}");
    let page = server.send("GET", "/ui/", &[("Cookie", &cookie)], "").await;
    assert_eq!(page.json(), json!(["/ui/", null]));
    let pretty = server.get("/v1/x?pretty").await;
    assert_eq!(pretty.text(), "[\n    \"/v1/x\",\n    null\n]\n");
}

/// Threat: consul-port
#[tokio::test(start_paused = true)]
async fn the_port_has_the_guards_of_the_api_and_none_of_its_routes() {
    let server = start(Limits {
        sign_in_failures: 2,
        conns_per_client: 10,
        ..Limits::default()
    })
    .await;
    for path in ["/v1/jobs", "/ui/sign-in"] {
        assert_eq!(server.send("POST", path, &[], "").await.json()[0], path);
    }
    let foreign = [("Origin", "https://other.example")];
    let response = server.send("GET", "/v1/catalog/nodes", &foreign, "").await;
    assert_eq!(response.status, 403);

    let connect = || server.env.net.connect(server.addr, Duration::from_secs(1));
    let status_as = async |host: &str| {
        let mut conn = connect().await.unwrap();
        let request = format!("GET / HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
        conn.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        conn.read_to_string(&mut response).await.unwrap();
        response.split(' ').nth(1).unwrap().to_owned()
    };
    assert_eq!(status_as("consul.service.consul:8500").await, "200");
    assert_eq!(status_as("consul.other.example:8500").await, "403");

    for (guess, status) in [(1, 200), (2, 200), (3, 429)] {
        let path = format!("/v1/catalog/nodes?token={}", uuid::Uuid::from_u128(guess));
        assert_eq!(server.get(&path).await.status, status);
    }

    let mut open = Vec::new();
    for _ in 0..10 {
        open.push(connect().await.unwrap());
    }
    assert_eq!(status_as("localhost").await, "429");
}
