//! Tests of the limits for clients.

use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::Limits;
use tumen_env as env;
use tumen_env::Conn;
use tumen_model::Secret;

use super::fake::{Server, cluster, job};

/// The timeout for all operations of these tests.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// A timeout of the server that is short enough to wait for.
const SHORT: Duration = Duration::from_millis(300);

pub async fn connect(server: &Server, text: &str) -> Conn {
    let mut conn = server.env.net.connect(server.addr, TIMEOUT).await.unwrap();
    conn.write_all(text.as_bytes()).await.unwrap();
    conn
}

/// Reads until the server closes the connection.
pub async fn read_to_end(server: &Server, conn: &mut Conn) -> String {
    let mut bytes = Vec::new();
    let reading = conn.read_to_end(&mut bytes);
    let read = env::timeout(&*server.env.clock, TIMEOUT, reading).await;
    read.expect("the server does not close the connection")
        .unwrap();
    String::from_utf8(bytes).unwrap()
}

/// Reads until `wanted` is received.
pub async fn read_until(server: &Server, conn: &mut Conn, wanted: &str) -> String {
    let mut seen = Vec::new();
    let reading = async {
        while !String::from_utf8_lossy(&seen).contains(wanted) {
            let read = conn.read_buf(&mut seen).await.unwrap();
            assert!(read > 0, "ended: {}", String::from_utf8_lossy(&seen));
        }
    };
    let read = env::timeout(&*server.env.clock, TIMEOUT, reading).await;
    let seen = String::from_utf8(seen).unwrap();
    assert!(read.is_ok(), "no `{wanted}`: {seen}");
    seen
}

#[tokio::test]
async fn a_slow_header_times_out() {
    let limits = Limits {
        header_timeout: SHORT,
        ..Limits::default()
    };
    let server = Server::with_limits(cluster(), limits).await;
    let mut slow = connect(&server, "GET /v1/jobs HTTP/1.1\r\nHo").await;
    let response = read_to_end(&server, &mut slow).await;
    assert!(response.starts_with("HTTP/1.1 408 "), "{response}");
    assert!(
        response.contains("limits.http_header_timeout"),
        "{response}"
    );
    let mut silent = connect(&server, "").await;
    assert_eq!(read_to_end(&server, &mut silent).await, "");
}

#[tokio::test]
async fn a_header_above_the_limit_is_rejected() {
    let server = Server::start(cluster()).await;
    let endless = format!("GET /v1/jobs HTTP/1.1\r\nX: {}", "x".repeat(64 << 10));
    let mut conn = connect(&server, &endless).await;
    let response = read_to_end(&server, &mut conn).await;
    assert!(response.starts_with("HTTP/1.1 431 "), "{response}");
}

#[tokio::test]
async fn a_header_has_at_most_100_lines_and_64_kib() {
    let server = Server::start(cluster()).await;
    let (fits, too_long) = ("x".repeat(63 << 10), "x".repeat(64 << 10));
    // With `Host` and `Connection`.
    for (lines, value, status) in [
        (98, "x", 200),
        (99, "x", 431),
        (1, &fits, 200),
        (1, &too_long, 431),
    ] {
        let response = server
            .send("GET", "/v1/regions", &vec![("X", value); lines], "")
            .await;
        assert_eq!(response.status, status, "{lines} of {}", value.len());
    }
}

#[tokio::test]
async fn a_slow_body_times_out() {
    let limits = Limits {
        body_timeout: SHORT,
        ..Limits::default()
    };
    let server = Server::with_limits(cluster(), limits).await;
    let slow = "PUT /v1/jobs HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100\r\n\r\n{";
    let mut conn = connect(&server, slow).await;
    let response = read_to_end(&server, &mut conn).await;
    assert!(response.starts_with("HTTP/1.1 408 "), "{response}");
    assert!(response.contains("limits.http_body_timeout"), "{response}");
}

/// The client receives the error although it never stops sending.
#[tokio::test]
async fn an_endless_body_is_rejected() {
    let limits = Limits {
        body_max: 1 << 20,
        ..Limits::default()
    };
    let server = Server::with_limits(cluster(), limits).await;
    let endless = "PUT /v1/jobs HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n";
    let conn = connect(&server, endless).await;
    let (mut read, mut write) = tokio::io::split(conn);
    let chunk = format!("10000\r\n{}\r\n", "x".repeat(0x10000));
    let sending = async { while write.write_all(chunk.as_bytes()).await.is_ok() {} };
    let mut response = Vec::new();
    let reading = async {
        while !response.ends_with(b"(limits.http_max_body_mb)") {
            assert!(read.read_buf(&mut response).await.unwrap() > 0);
        }
    };
    let both = async { tokio::join!(sending, reading) };
    let ended = env::timeout(&*server.env.clock, TIMEOUT, both).await;
    assert!(ended.is_ok(), "{}", String::from_utf8_lossy(&response));
    assert!(response.starts_with(b"HTTP/1.1 413 "));
}

/// The address may have one connection, so a second one is served only after the first is closed.
#[tokio::test]
async fn a_client_that_does_not_read_is_disconnected() {
    let limits = Limits {
        conns_per_client: 1,
        send_timeout: SHORT,
        ..Limits::default()
    };
    let mut state = cluster();
    let one = Arc::new(job("one-of-many", 13));
    state.jobs = vec![one; 40_000]; // a response that exceeds the socket buffers
    let server = Server::with_limits(state, limits).await;
    let mut greedy = connect(&server, "GET /v1/jobs HTTP/1.1\r\nHost: localhost\r\n\r\n").await;
    read_until(&server, &mut greedy, "HTTP/1.1 200 OK").await;
    let others = async { while server.get("/v1/regions").await.status != 200 {} };
    let served = env::timeout(&*server.env.clock, TIMEOUT, others).await;
    assert!(served.is_ok(), "the first connection is still open");
    drop(greedy);
}

const VALIDATE: &str = "/v1/validate/job";

/// Limits that a few bodies reach.
fn little_memory() -> Limits {
    Limits {
        body_max: 1 << 20,
        bodies_max: 1 << 20,
        queue_timeout: SHORT,
        body_timeout: 2 * TIMEOUT,
        ..Limits::default()
    }
}

/// A body that needs more than the share of an address in [`little_memory`].
fn large_body() -> String {
    " ".repeat(300 << 10)
}

/// Announces a body of 1 MiB, and sends `sent` of it once the server reads.
async fn unfinished(server: &Server, path: &str, header: &str, sent: &str) -> Conn {
    let head = format!(
        "PUT {path} HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\n{header}\
         Content-Length: 1048576\r\n\r\n"
    );
    let mut conn = connect(server, &head).await;
    read_until(server, &mut conn, "HTTP/1.1 100 Continue").await;
    conn.write_all(sent.as_bytes()).await.unwrap();
    conn
}

/// Holds all the memory that callers with these headers have at this address.
async fn use_up_memory(server: &Server, headers: &[(&str, &str)]) -> Conn {
    let lines = headers
        .iter()
        .map(|(name, value)| format!("{name}: {value}\r\n"));
    let holder = unfinished(server, VALIDATE, &lines.collect::<String>(), &large_body()).await;
    let refused = async {
        loop {
            let response = server.send("PUT", VALIDATE, headers, &large_body()).await;
            if response.status == 503 {
                return response;
            }
        }
    };
    let refused = env::timeout(&*server.env.clock, TIMEOUT, refused).await;
    let refused = refused.expect("the memory is not limited");
    assert_eq!(refused.header("Retry-After"), Some("1"));
    assert!(refused.text().contains("limits.http_max_bodies_mb"));
    holder
}

#[tokio::test]
async fn bodies_wait_for_memory_and_time_out_with_503() {
    let server = Server::with_limits(cluster(), little_memory()).await;
    let holder = use_up_memory(&server, &[]).await;
    assert_eq!(server.put(VALIDATE, "{}").await.status, 400);
    assert_eq!(server.get("/v1/regions").await.status, 200);
    drop(holder);
    while server.put(VALIDATE, &large_body()).await.status == 503 {}
}

/// Threat: held-bodies
#[tokio::test]
async fn announced_bodies_hold_no_memory() {
    let server = Server::with_limits(cluster(), little_memory()).await;
    let mut held = Vec::new();
    for path in [VALIDATE, "/v1/operator/snapshot"].repeat(8) {
        held.push(unfinished(&server, path, "", "").await);
    }
    let response = server.put(VALIDATE, &large_body()).await;
    assert_eq!(response.text(), "Request body is empty");
}

/// Threat: held-bodies
#[tokio::test]
async fn strangers_hold_none_of_the_memory_of_known_callers() {
    let [valid, unknown] = [1, 2].map(|n| uuid::Uuid::from_u128(n).to_string());
    for stranger in [&[][..], &[("X-Nomad-Token", unknown.as_str())]] {
        let mut state = cluster();
        state.token = Some(Secret(valid.parse().unwrap()));
        let server = Server::with_limits(state, little_memory()).await;
        let _holder = use_up_memory(&server, stranger).await;
        let known = [("X-Nomad-Token", valid.as_str())];
        let response = server.send("PUT", VALIDATE, &known, &large_body()).await;
        assert_eq!(response.text(), "Request body is empty");
    }
}

#[tokio::test]
async fn a_large_snapshot_is_refused_unread_without_the_right() {
    let mut state = cluster();
    state.token = Some(Secret(uuid::Uuid::from_u128(1)));
    let server = Server::start(state).await;
    let head = "PUT /v1/operator/snapshot HTTP/1.1\r\nHost: localhost\r\n\
                Content-Length: 200000000\r\n\r\n";
    let response = read_to_end(&server, &mut connect(&server, head).await).await;
    assert!(response.starts_with("HTTP/1.1 403 "), "{response}");
}

/// Responses that clients do not read stay in memory, which is limited.
#[tokio::test]
async fn unread_responses_delay_other_responses() {
    let limits = Limits {
        bodies_max: 1 << 20,
        queue_timeout: SHORT,
        ..Limits::default()
    };
    let mut state = cluster();
    let one = Arc::new(job("one-of-many", 13));
    state.jobs = vec![one; 40_000];
    let server = Server::with_limits(state, limits).await;
    let mut greedy = connect(&server, "GET /v1/jobs HTTP/1.1\r\nHost: localhost\r\n\r\n").await;
    read_until(&server, &mut greedy, "HTTP/1.1 200 OK").await;
    let refused = server.get("/v1/nodes").await;
    assert_eq!(refused.status, 503, "{}", refused.text());
    assert_eq!(refused.header("Retry-After"), Some("1"));
    assert!(refused.text().contains("limits.http_max_bodies_mb"));
    drop(greedy);
    while server.get("/v1/nodes").await.status == 503 {}
}

/// Requests that are rejected under load get an error that names the exceeded limit.
#[tokio::test]
async fn rejected_requests_name_the_limit() {
    let limits = Limits {
        conns_per_client: 250, // the server answers at most 64 rejected connections at once
        bodies_max: 1 << 20,
        queue_timeout: SHORT,
        ..Limits::default()
    };
    let mut state = cluster();
    let one = Arc::new(job("one-of-many", 13));
    state.jobs = vec![one; 300];
    let server = Server::with_limits(state, limits).await;
    let server = &server;
    let requests = (0..300).map(|n| async move {
        match n % 3 {
            0 => server.get("/v1/regions").await,
            1 => server.get("/v1/jobs").await,
            _ => server.put("/v1/validate/job", "{}").await,
        }
    });
    let responses = futures_util::future::join_all(requests.collect::<Vec<_>>());
    let responses = env::timeout(&*server.env.clock, TIMEOUT, responses).await;
    let mut served = 0;
    for response in responses.expect("some requests got no response") {
        match response.status {
            429 | 503 => assert!(
                response.text().contains("(limits.http_"),
                "{}",
                response.text()
            ),
            _ => served += 1,
        }
    }
    assert!(served > 0, "no request was served");
}

#[tokio::test]
async fn the_total_number_of_connections_is_limited() {
    let limits = Limits {
        conns: 1,
        ..Limits::default()
    };
    let server = Server::with_limits(cluster(), limits).await;
    let mut held = connect(
        &server,
        "GET /v1/regions HTTP/1.1\r\nHost: localhost\r\n\r\n",
    )
    .await;
    read_until(&server, &mut held, "200 OK").await;
    let refused = server.get("/v1/regions").await;
    assert_eq!(refused.status, 503);
    assert!(refused.text().contains("limits.http_max_conns"));
}
