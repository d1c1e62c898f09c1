//! HTTP requests over the simulated network.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1;
use hyper::header::{CONNECTION, HOST};
use hyper::{Method, Request};
use hyper_util::rt::TokioIo;
use serde_json::Value;

use tumen_env::{Env, timeout};

use crate::tokens::MANAGEMENT;

/// An agent's response.
#[derive(Clone, Debug)]
pub struct Response {
    pub status: u16,
    /// `X-Nomad-Index`, or 0.
    pub index: u64,
    pub body: Value,
}

/// Sends a request to an agent, with the management token. After an error it is unknown whether the
/// agent has handled the request.
pub async fn send_request(
    env: &Env,
    agent: SocketAddr,
    request: (Method, &str, Value),
    limit: Duration,
) -> Result<Response, String> {
    send_request_with(MANAGEMENT, env, agent, request, limit).await
}

/// The same with another token.
pub async fn send_request_with(
    token: &str,
    env: &Env,
    agent: SocketAddr,
    request: (Method, &str, Value),
    limit: Duration,
) -> Result<Response, String> {
    let response = exchange(token, env, agent, request, limit);
    let response = timeout(&*env.clock, limit, response).await;
    response.unwrap_or_else(|_| Err("timeout".to_owned()))
}

async fn exchange(
    token: &str,
    env: &Env,
    agent: SocketAddr,
    (method, path, body): (Method, &str, Value),
    limit: Duration,
) -> Result<Response, String> {
    let text = |error: &dyn std::error::Error| error.to_string();
    let conn = env.net.connect(agent, limit).await;
    let stream = TokioIo::new(conn.map_err(|e| text(&e))?);
    let (mut sender, connection) = http1::handshake(stream).await.map_err(|e| text(&e))?;
    let body = match body {
        Value::Null => Bytes::new(),
        body => Bytes::from(body.to_string()),
    };
    let request = Request::builder()
        .method(method)
        .uri(path)
        .header(HOST, agent.to_string())
        .header(CONNECTION, "close")
        .header("X-Nomad-Token", token)
        .body(Full::new(body))
        .map_err(|e| text(&e))?;
    let exchange = async move {
        let (head, body) = sender.send_request(request).await?.into_parts();
        Ok((head, body.collect().await?.to_bytes()))
    };
    // The connection closes after the response.
    let (response, _) = tokio::join!(exchange, connection);
    let (head, bytes) = response.map_err(|e: hyper::Error| text(&e))?;
    let index = head.headers.get("x-nomad-index");
    let index = index.and_then(|i| i.to_str().ok()?.parse().ok());
    let text_body = || Value::String(String::from_utf8_lossy(&bytes).into_owned());
    Ok(Response {
        status: head.status.as_u16(),
        index: index.unwrap_or(0),
        body: serde_json::from_slice(&bytes).unwrap_or_else(|_| text_body()),
    })
}
