//! The access log. Its fields are those that Traefik 3.7 writes.

use futures_util::FutureExt;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::*;

const HEADERS: &str = "User-Agent: a\" 200 \\\té\r\nX-Forwarded-For: 1.1.1.1, 192.0.2.7\r\n";

async fn start(format: LogFormat, output: LogOutput) -> World {
    let cluster = Arc::new(FakeServers::default());
    let tags = [
        "routers.all.rule=PathPrefix(`/`)",
        "routers.auth.rule=PathPrefix(`/auth`)",
        "routers.auth.middlewares=auth",
        "middlewares.auth.basicauth.users=eva:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=",
    ];
    cluster.set(vec![tagged("10.0.0.1", &tags)]);
    let settings = Settings {
        access_log: Some((output, format)),
        ..Settings::default()
    };
    let web = Entrance {
        trusted_proxies: vec!["10.0.0.0/8".parse().unwrap()],
        ..Entrance::new("web", addr(HTTP))
    };
    let world = World::start_at(cluster, settings, vec![web]).await;
    world.serve("10.0.0.1").await;
    world
}

/// The lines for a request that succeeds and one with a wrong password, and the size of the first body.
async fn lines(format: LogFormat) -> (Vec<String>, usize) {
    let written = Arc::new(Mutex::new(Vec::new()));
    let file = written.clone();
    let output: LogOutput = Box::new(move |lines| {
        file.lock().extend(lines);
        std::future::ready(Ok(())).boxed()
    });
    let world = start(format, output).await;
    let response = world.get("/a%20b?q=1", HEADERS).await;
    // The user is `e v`, a line feed and `a`.
    world
        .get("/auth", "Authorization: Basic ZSB2CmE6eA==\r\n")
        .await;
    world.tasks.shutdown().await;
    world.env.clock.sleep(Duration::from_millis(1)).await;
    let text = String::from_utf8(written.lock().clone()).unwrap();
    let size = response.split_once("\r\n\r\n").unwrap().1.len();
    (text.lines().map(String::from).collect(), size)
}

/// Threat: forged-log-line
#[tokio::test(start_paused = true)]
async fn the_common_format_keeps_the_text_of_clients_in_its_field() {
    let (lines, size) = lines(LogFormat::Common).await;
    let (client, rest) = lines[0].split_once(" [").unwrap();
    assert_eq!(client, "192.0.2.7 - -");
    let expected = format!(
        r#" +0000] "GET /a%20b?q=1 HTTP/1.1" 200 {size} "-" "a\x22 200 \x5C\x09\xC3\xA9" 1 "all@nomad" "http://10.0.0.1:8080" "#
    );
    let rest = rest
        .strip_suffix("ms")
        .unwrap()
        .trim_end_matches(char::is_numeric);
    assert_eq!(&rest["26/Dec/2026:13:20:49".len()..], expected);
    assert!(lines[1].contains(r" - e\x20v\x0Aa ["), "{lines:?}");
    assert!(
        lines[1].contains(r#""GET /auth HTTP/1.1" 401 "#),
        "{lines:?}"
    );
    assert_eq!(lines.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn json_has_the_fields_of_traefik() {
    let (lines, size) = lines(LogFormat::Json).await;
    let line: Value = serde_json::from_str(&lines[0]).unwrap();
    let expected = json!({
        "ClientHost": "192.0.2.7", "ClientUsername": "-", "DownstreamContentSize": size,
        "DownstreamStatus": 200, "RequestMethod": "GET", "RequestPath": "/a%20b?q=1",
        "RequestPort": "-", "RequestProtocol": "HTTP/1.1", "RequestScheme": "http",
        "RouterName": "all@nomad", "ServiceAddr": "10.0.0.1:8080", "entryPointName": "web",
        "request_User-Agent": "a\" 200 \\\té",
    });
    for (name, value) in expected.as_object().unwrap() {
        assert_eq!(line[name], *value, "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn requests_do_not_wait_for_the_disk() {
    let full: LogOutput =
        Box::new(|_| async { Err(std::io::ErrorKind::StorageFull.into()) }.boxed());
    let stuck: LogOutput = Box::new(|_| std::future::pending().boxed());
    // Each of these bytes takes four in the log.
    let long = "\"".repeat(4096);
    let headers = format!("User-Agent: {long}\r\nReferer: {long}\r\n");
    for (output, requests) in [(full, 1), (stuck, 300)] {
        let world = start(LogFormat::Common, output).await;
        for _ in 0..requests {
            let response = world.get("/auth", &headers).await;
            assert!(response.starts_with("HTTP/1.1 401 "), "{response}");
        }
        world.env.clock.sleep(Duration::from_secs(1)).await;
        let counted = format!("{:?}", world.env.metrics.snapshot());
        assert!(counted.contains(crate::ingress::access_log::DROPPED));
    }
}
