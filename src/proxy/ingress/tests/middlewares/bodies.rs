//! Middlewares that read, repeat or change bodies.

use std::io::Write;

use flate2::write::GzDecoder;
use http_body_util::BodyExt;

use super::*;

const GZIP: &str = "accept-encoding: br, gzip";

#[tokio::test(start_paused = true)]
async fn bodies_are_limited_also_beyond_what_is_held() {
    for held in [100, 1] {
        let site = Site::start(&[&[
            "buffering.maxrequestbodybytes=5",
            "buffering.maxresponsebodybytes=30",
            &format!("buffering.memrequestbodybytes={held}"),
        ]])
        .await;
        let large = "413 Request Entity Too Large";
        assert_eq!(outcome(&site.send("PUT /", &[], "abcdef").await), large);
        let streamed = site.send("PUT /", &[], chunked(&["ab", "cd", "ef"])).await;
        assert_eq!(streamed.status(), 413);
        assert_eq!(site.service.count(), 0);
        site.send("PUT /", &[], chunked(&["ab", "cd", "e"])).await;
        let got = site.service.last();
        assert_eq!(got.body(), "abcde");
        assert_eq!(got.headers().contains_key("content-length"), held == 100);
        for (size, status) in [(30, 200), (31, 500)] {
            site.service.replies(200, &[], &"a".repeat(size));
            assert_eq!(site.get(&[]).await.status(), status);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_is_repeated_for_some_statuses_and_methods() {
    let retry = &[
        "retry.attempts=3",
        "retry.status=500-502",
        "retry.maxrequestbodybytes=5",
    ][..];
    let site = Site::start(&[retry, retry]).await;
    for (line, status, attempts) in [("PUT /", 501, 3), ("POST /", 501, 1), ("PUT /", 503, 1)] {
        site.service.replies(status, &[], "");
        assert_eq!(site.send(line, &[], "abc").await.status(), status);
        assert_eq!(site.service.last().body(), "abc");
        assert_eq!(site.service.count() + 1, attempts, "{line} {status}");
    }
    let large = site.send("PUT /", &[], "abcdef").await;
    assert_eq!(outcome(&large), "413 Request body too large\n");
}

#[tokio::test(start_paused = true)]
async fn a_request_is_repeated_until_an_instance_listens() {
    let world = World::start(vec![tagged(
        "10.0.0.1",
        &[
            "routers.all.rule=PathPrefix(`/`)",
            "routers.all.middlewares=again",
            "middlewares.again.retry.attempts=3",
            "middlewares.again.retry.initialinterval=10s",
        ],
    )])
    .await;
    let (response, _) = tokio::join!(world.get("/", ""), async {
        world.env.clock.sleep(Duration::from_secs(20)).await;
        world.serve("10.0.0.1").await
    });
    assert!(response.starts_with("HTTP/1.1 200 "), "{response}");
}

#[tokio::test(start_paused = true)]
async fn some_responses_are_compressed() {
    let site = Site::start(&[&[
        "compress.minresponsebodybytes=10",
        "compress.excludedcontenttypes=text/x",
    ]])
    .await;
    let long = "0123456789";
    for (accepted, header, body, is_compressed) in [
        (GZIP, "content-type: image/png", long, true),
        (GZIP, "content-type: image/png", &long[1..], false),
        (GZIP, "content-type: TEXT/x; a=b", long, false),
        (GZIP, "content-type: application/grpc", long, false),
        (GZIP, "content-range: bytes 0-9/20", long, false),
        ("accept-encoding: gzip;q=0", "x: y", long, false),
        ("accept-encoding: identity, gzip;q=0.5", "x: y", long, false),
    ] {
        site.service.replies(200, &[header], body);
        let response = site.get(&[accepted]).await;
        let headers = response.headers();
        assert_eq!(
            headers.contains_key("content-encoding"),
            is_compressed,
            "{accepted} {header}"
        );
        assert_eq!(headers.contains_key("vary"), accepted == GZIP);
        let mut plain = response.body().to_vec();
        if is_compressed {
            let mut decoder = GzDecoder::new(Vec::new());
            decoder.write_all(&plain).unwrap();
            plain = decoder.finish().unwrap();
        }
        assert_eq!(plain, body.as_bytes());
    }
}

#[tokio::test(start_paused = true)]
async fn compression_does_not_hold_a_stream_back() {
    let site = Site::start(&[&["compress=true"]]).await;
    let mut events = site.service.streams();
    let mut body = site.open("GET /", &[GZIP], Body::empty()).await.into_body();
    events.write_all(b"first").await.unwrap();
    let mut decoder = GzDecoder::new(Vec::new());
    while decoder.get_ref() != b"first" {
        let next = timeout(&*site.world.env.clock, Duration::from_secs(1), body.frame());
        let frame = next.await.unwrap().unwrap().unwrap();
        decoder.write_all(frame.data_ref().unwrap()).unwrap();
        decoder.flush().unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_missing_type_is_guessed() {
    let site = Site::start(&[&["contenttype=true"]]).await;
    for (body, expected) in [
        (" <HTML>", Some("text/html; charset=utf-8")),
        ("{\"a\":1}", Some("text/plain; charset=utf-8")),
        ("GIF89a", Some("image/gif")),
        ("\x01", Some("application/octet-stream")),
        ("", None),
    ] {
        site.service.replies(200, &[], body);
        let response = site.get(&[]).await;
        let kind = response.headers().get("content-type");
        assert_eq!(kind.map(|kind| kind.to_str().unwrap()), expected);
        assert_eq!(response.body(), body);
    }
}

/// Threat: ingress-abuse
#[tokio::test(start_paused = true)]
async fn all_requests_together_hold_only_so_much() {
    let site = Site::start(&[&[AUTH, "forwardauth.forwardbody=true"]]).await;
    let clock = &site.world.env.clock;
    let mut uploads = Vec::new();
    for _ in 0..64 {
        let mut conn = site.world.connect(80).await;
        let head = b"PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 4194304\r\n\r\n";
        conn.write_all(head).await.unwrap();
        uploads.push(conn);
    }
    clock.sleep(Duration::from_secs(1)).await;
    assert_eq!(site.send("PUT /", &[], "a").await.status(), 503);
    assert_eq!(site.get(&[]).await.status(), 200);
    uploads.pop();
    clock.sleep(Duration::from_secs(1)).await;
    assert_eq!(site.send("PUT /", &[], "a").await.status(), 200);
}
