//! Tests of connections: keep-alive, pipelining, timeouts and invalid requests.

use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::Limits;
use tumen_env as env;
use tumen_env::Env;

use super::fake::{ALLOC, Server, cluster};
use super::limits::{TIMEOUT, connect, read_to_end, read_until};

const REGIONS: &str = "GET /v1/regions HTTP/1.1\r\nHost: localhost\r\n\r\n";

/// A server in a simulated environment, where time passes immediately.
async fn simulated() -> Server {
    Server::start_in(Env::sim(1), cluster(), Limits::default()).await
}

/// Blocking queries, bodies and pipelined requests on a single connection.
#[tokio::test]
async fn a_connection_serves_many_requests() {
    let server = Server::start(cluster()).await;
    let mut conn = connect(&server, "").await;
    for round in 0..3 {
        let index = *server.fake.index.borrow();
        let wait =
            format!("GET /v1/jobs?index={index}&wait=60s HTTP/1.1\r\nHost: localhost\r\n\r\n");
        conn.write_all(wait.as_bytes()).await.unwrap();
        while server.fake.index.receiver_count() == 0 {
            tokio::task::yield_now().await;
        }
        server.fake.change(|state| state.queued = round);
        let response = read_until(&server, &mut conn, "}]").await;
        assert!(response.starts_with("HTTP/1.1 200 OK"), "{response}");
        assert!(!response.contains("Connection: close"), "{response}");

        let put = "PUT /v1/validate/job HTTP/1.1\r\nHost: localhost\r\nContent-Length: 2\r\n\r\n{}";
        conn.write_all(put.as_bytes()).await.unwrap();
        let response = read_until(&server, &mut conn, "\r\n\r\n").await;
        assert!(!response.contains("Connection: close"), "{response}");
        let length = response.split("Content-Length: ").nth(1).unwrap();
        let length: usize = length.split("\r\n").next().unwrap().parse().unwrap();
        let mut left = length - response.split("\r\n\r\n").nth(1).unwrap().len();
        while left > 0 {
            left -= conn.read(&mut vec![0; left]).await.unwrap();
        }

        // Two pipelined requests; the first response has no body.
        let two = "HEAD /ui/nothing HTTP/1.1\r\nHost: localhost\r\n\r\n\
                   GET /v1/regions HTTP/1.1\r\nHost: localhost\r\n\r\n";
        conn.write_all(two.as_bytes()).await.unwrap();
        let response = read_until(&server, &mut conn, "[\"global\"]").await;
        assert_eq!(response.matches("HTTP/1.1 ").count(), 2, "{response}");
    }
    let last = "GET /v1/regions HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    conn.write_all(last.as_bytes()).await.unwrap();
    let response = read_to_end(&server, &mut conn).await;
    assert!(response.ends_with("[\"global\"]"), "{response}");
}

#[tokio::test]
async fn a_blocking_query_ends_when_its_client_disconnects() {
    let server = Server::start(cluster()).await;
    let query = "GET /v1/jobs?index=22&wait=60s HTTP/1.1\r\nHost: localhost\r\n\r\n";
    let conn = connect(&server, query).await;
    let count = async |wanted| {
        while server.fake.index.receiver_count() != wanted {
            tokio::task::yield_now().await;
        }
    };
    let clock = &*server.env.clock;
    assert!(env::timeout(clock, TIMEOUT, count(1)).await.is_ok());
    drop(conn);
    let ended = env::timeout(clock, TIMEOUT, count(0)).await;
    assert!(ended.is_ok(), "the query still waits");
}

/// Otherwise requests could be smuggled through a proxy that uses the other length.
#[tokio::test]
async fn conflicting_content_lengths_are_rejected() {
    let server = Server::start(cluster()).await;
    for (first, second) in [(0, 5), (5, 0), (2, 5)] {
        let request = format!(
            "DELETE /v1/job/web HTTP/1.1\r\nHost: localhost\r\nContent-Length: {first}\r\n\
             Content-Length: {second}\r\n\r\nhello"
        );
        let mut conn = connect(&server, &request).await;
        let response = read_to_end(&server, &mut conn).await;
        assert!(response.starts_with("HTTP/1.1 400 "), "{response}");
        assert_eq!(response.matches("HTTP/1.1 ").count(), 1, "{response}");
    }
    let calls = &server.fake.state.lock().calls;
    assert!(calls.is_empty(), "{calls:?}");
}

#[tokio::test]
async fn invalid_http_is_rejected() {
    let server = Server::start(cluster()).await;
    for request in [
        "\x16\x03\x01\x02\x00\x01",
        "GET\r\n\r\n",
        "GET / HTTP/1.1\r\nx\r\n\r\n",
    ] {
        let mut conn = connect(&server, request).await;
        let response = read_to_end(&server, &mut conn).await;
        assert!(
            response.starts_with("HTTP/1.1 400 "),
            "{request:?}: {response}"
        );
    }
}

#[tokio::test]
async fn pipelined_requests_get_responses_in_order() {
    let server = Server::start(cluster()).await;
    let put = "PUT /v1/validate/job HTTP/1.1\r\nHost: localhost\r\nContent-Length: 2\r\n\r\n{}";
    let last = "GET /v1/nothing HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    let mut conn = connect(&server, &format!("{REGIONS}{put}{REGIONS}{last}")).await;
    let response = read_to_end(&server, &mut conn).await;
    let responses: Vec<&str> = response.split("HTTP/1.1 ").skip(1).collect();
    assert_eq!(responses.len(), 4, "{response}");
    for n in [0, 2] {
        assert!(responses[n].starts_with("200 OK"), "{response}");
        assert!(responses[n].ends_with("[\"global\"]"), "{response}");
    }
    assert!(!responses[1].ends_with("[\"global\"]"), "{response}");
    assert!(responses[3].starts_with("404 Not Found"), "{response}");
}

#[tokio::test]
async fn a_head_request_gets_no_body() {
    let server = Server::start(cluster()).await;
    let get = server.get("/ui/").await;
    let head = server.send("HEAD", "/ui/", &[], "").await;
    assert_eq!((head.status, head.body.len()), (200, 0));
    assert_eq!(head.header("Content-Type"), get.header("Content-Type"));
    assert_eq!(head.header("Content-Length"), get.header("Content-Length"));
}

#[tokio::test]
async fn expect_100_continue_is_supported() {
    let server = Server::start(cluster()).await;
    let request = "PUT /v1/validate/job HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\n\
                   Connection: close\r\nContent-Length: 2\r\n\r\n";
    let mut conn = connect(&server, request).await;
    let response = read_until(&server, &mut conn, "\r\n\r\n").await;
    assert_eq!(response, "HTTP/1.1 100 Continue\r\n\r\n");
    conn.write_all(b"{}").await.unwrap();
    let response = read_to_end(&server, &mut conn).await;
    assert!(response.starts_with("HTTP/1.1 "), "{response}");
    assert!(!response.contains("100 Continue"), "{response}");
}

#[tokio::test(start_paused = true)]
async fn an_idle_connection_is_closed_after_two_minutes() {
    let server = simulated().await;
    let clock = &server.env.clock;
    let mut conn = connect(&server, "").await;
    for _ in 0..3 {
        conn.write_all(REGIONS.as_bytes()).await.unwrap();
        read_until(&server, &mut conn, "[\"global\"]").await;
        clock.sleep(Duration::from_secs(100)).await;
    }
    let since = clock.now();
    assert_eq!(read_to_end(&server, &mut conn).await, "");
    let took = (clock.now() - since).as_secs_f64();
    assert!((19.0..21.0).contains(&took), "{took} s");
}

/// The timeout applies to each complete header, even if the client keeps sending.
#[tokio::test(start_paused = true)]
async fn a_header_times_out_after_ten_seconds() {
    let server = simulated().await;
    let clock = &server.env.clock;
    let mut conn = connect(&server, REGIONS).await;
    read_until(&server, &mut conn, "[\"global\"]").await;
    clock.sleep(Duration::from_secs(60)).await;
    let (mut read, mut write) = tokio::io::split(conn);
    let since = clock.now();
    let sending = async {
        for byte in REGIONS.as_bytes() {
            if write.write_all(&[*byte]).await.is_err() {
                return;
            }
            clock.sleep(Duration::from_secs(1)).await;
        }
    };
    let mut response = String::new();
    let reading = async {
        read.read_to_string(&mut response).await.unwrap();
        clock.now() - since
    };
    let ((), took) = tokio::join!(sending, reading);
    assert!(response.starts_with("HTTP/1.1 408 "), "{response}");
    assert!((9.0..13.0).contains(&took.as_secs_f64()), "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn blocking_queries_and_streams_are_not_idle() {
    let server = simulated().await;
    let clock = &server.env.clock;
    let wait = "GET /v1/jobs?index=22&wait=280s HTTP/1.1\r\nHost: localhost\r\n\r\n";
    let mut waiting = connect(&server, wait).await;
    let path = format!("/v1/client/fs/logs/{ALLOC}?task=server&type=stdout&follow=true&plain=true");
    let follow = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n");
    let mut following = connect(&server, &follow).await;
    read_until(&server, &mut following, "\r\n\r\n").await;
    clock.sleep(Duration::from_secs(270)).await;
    let response = read_until(&server, &mut waiting, "}]").await;
    assert!(response.starts_with("HTTP/1.1 200 OK"), "{response}");
    let reading = read_all(&mut following);
    let ended = env::timeout(&**clock, TIMEOUT, reading).await;
    assert!(ended.is_err(), "the stream ended: {ended:?}");
}

async fn read_all(conn: &mut env::Conn) -> String {
    let mut text = String::new();
    conn.read_to_string(&mut text).await.unwrap();
    text
}
