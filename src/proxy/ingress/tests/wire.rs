//! What instances and clients get, byte by byte. Expected values are those of Traefik 3.7.

use super::connections::{ALL, OK, respond};
use super::*;

/// Sends a text on a new connection.
pub(super) async fn sent(world: &World, request: &str) -> Conn {
    let mut conn = world.connect(80).await;
    conn.write_all(request.as_bytes()).await.unwrap();
    conn
}

/// All that arrives until nothing more does.
pub(super) async fn received(world: &World, conn: &mut Conn) -> String {
    let mut bytes = Vec::new();
    let pause = Duration::from_millis(100);
    while let Ok(Ok(1..)) = timeout(&*world.env.clock, pause, conn.read_buf(&mut bytes)).await {}
    String::from_utf8(bytes).unwrap()
}

/// What the instance gets of a request, and the client of the response.
async fn exchange(tags: &[&str], request: &str, response: &str) -> (String, String) {
    let (world, listener) = World::with_instance(&[&[ALL], tags].concat()).await;
    let mut client = sent(&world, request).await;
    let mut forwarded = String::new();
    let accepted = timeout(&*world.env.clock, Duration::from_secs(1), listener.accept());
    if let Ok(Ok((mut conn, _))) = accepted.await {
        forwarded = received(&world, &mut conn).await;
        conn.write_all(response.as_bytes()).await.unwrap();
    }
    (forwarded, received(&world, &mut client).await)
}

/// `|` stands for the end of a line. A part that begins with `!` must not be there.
#[track_caller]
fn assert_has(message: &str, parts: &[&str]) {
    let text = message.replace("\r\n", "|");
    for part in parts {
        let is_right = part
            .strip_prefix('!')
            .map_or(text.contains(part), |part| !text.contains(part));
        assert!(is_right, "{part} in {text}");
    }
}

fn lines(text: &str) -> String {
    text.replace('|', "\r\n")
}

fn many_headers() -> String {
    (0..110).map(|n| format!("h{n}: 1|")).collect()
}

#[tokio::test(start_paused = true)]
async fn requests_are_forwarded_as_by_traefik() {
    let many = format!("GET / HTTP/1.1|Host: a|{}|", many_headers());
    let cases: &[(&str, &[&str])] = &[
        (
            "GET / HTTP/1.1|Host: A.test:|Cookie: a=1|Cookie: b=2|TE: gzip, trailers|Proxy-Authorization: x||",
            &[
                "|host: A.test:|",
                "-host: A.test:|",
                "-port: 80|",
                "-server: ingress|",
                "a=1|cookie: b=2",
                "|te: trailers|",
                "!proxy-",
            ],
        ),
        (
            "GET / HTTP/1.0||",
            &["GET / HTTP/1.1|", "|host: 10.0.0.1:8080|", "!-host"],
        ),
        (
            "GET http://u:p@b/x HTTP/1.1|Host: a||",
            &["GET /x ", "|host: b|"],
        ),
        ("GET /?a=\"<\" HTTP/1.1|Host: a||", &["GET /?a=%22%3C%22 "]),
        ("POST / HTTP/1.1|Host: a||", &["content-length: 0|"]),
        (
            "DELETE / HTTP/1.1|Host: a|Content-Length: 0||",
            &["DELETE", "!content-length"],
        ),
        (
            "GET / HTTP/1.1|Host: a|Transfer-Encoding: chunked||1|x|0||",
            &["||1|x|0||"],
        ),
        (
            "GET / HTTP/1.1|Host: a|Connection: upgrade|Upgrade: websocket||",
            &["-proto: ws|"],
        ),
        (&many, &["h109: 1|"]),
    ];
    for (request, parts) in cases {
        assert_has(&exchange(&[], &lines(request), OK).await.0, parts);
    }
}

/// Threat: smuggled-request
#[tokio::test(start_paused = true)]
async fn requests_that_an_instance_could_read_otherwise_do_not_reach_it() {
    for (request, status) in [
        ("GET / HTTP/1.1|Host: a|Host: b||", "400"),
        ("GET / HTTP/1.1|Host: a@b||", "400"),
        ("GET / HTTP/1.1||", "400"),
        (
            "PUT / HTTP/1.1|Host: a|Transfer-Encoding: gzip, chunked||0||",
            "501",
        ),
        ("PUT / HTTP/1.1|Host: a|Expect: more||", "417"),
        ("CONNECT a:443 HTTP/1.1|Host: a||", "405"),
        ("OPTIONS * HTTP/1.1|Host: a||", "200"),
    ] {
        let (forwarded, response) = exchange(&[], &lines(request), OK).await;
        assert_eq!((&*forwarded, &response[9..12]), ("", status), "{request}");
    }
    let tunnel = lines("HTTP/1.1 101 Switching Protocols|Connection: upgrade|Upgrade: h2c||");
    for protocol in ["h2c", "websocket"] {
        let request = format!("GET / HTTP/1.1|Host: a|Connection: upgrade|Upgrade: {protocol}||");
        let (forwarded, response) = exchange(&[], &lines(&request), &tunnel).await;
        assert_has(&forwarded, &["GET", "!h2c"]);
        assert_has(&response, &["HTTP/1.1 502 "]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_middleware_has_the_last_word_except_on_the_length() {
    let set = |header| format!("traefik.http.middlewares.m.headers.customrequestheaders.{header}");
    let set = [
        "Host=inner",
        "X-Forwarded-Proto=https",
        "X-Forwarded-For=192.0.2.1",
        "Content-Length=1",
    ]
    .map(set);
    let mut tags = vec!["traefik.http.routers.web.middlewares=m"];
    tags.extend(set.iter().map(String::as_str));
    let request = lines("PUT / HTTP/1.1|Host: a|Content-Length: 2||ab");
    let parts = [
        "|host: inner|",
        "-host: a|",
        "-proto: https|",
        "-for: 192.0.2.1, 10.",
        "length: 2|",
        "||ab",
    ];
    assert_has(&exchange(&tags, &request, OK).await.0, &parts);
}

#[tokio::test(start_paused = true)]
async fn responses_are_passed_on_as_by_traefik() {
    let many = format!("HTTP/1.1 200 OK|{}|", many_headers());
    let cases: &[(&str, &[&str])] = &[
        (
            "HTTP/1.0 200 Fine||old",
            &["HTTP/1.1 200 OK|", "||3|old|0||", "!close"],
        ),
        ("HTTP/1.1 200 OK|A: b| c|Name : x||", &["|a: b c|", "!name"]),
        (
            "HTTP/1.1 200 OK|Content-Length: 1|Transfer-Encoding: chunked||4|data|0||",
            &["|data|", "!length"],
        ),
        (&many, &["h109: 1|"]),
    ];
    for (response, parts) in cases {
        let request = lines("GET / HTTP/1.1|Host: a||");
        assert_has(&exchange(&[], &request, &lines(response)).await.1, parts);
    }
}

#[tokio::test(start_paused = true)]
async fn a_sticky_cookie_has_its_options() {
    let options = [
        "name=at",
        "secure=true",
        "httpOnly=true",
        "sameSite=none",
        "maxAge=60",
        "path=/x",
        "domain=a.test",
    ];
    let tags =
        options.map(|one| format!("traefik.http.services.web.loadbalancer.sticky.cookie.{one}"));
    let (request, response) = (
        lines("GET / HTTP/1.1|Host: a||"),
        lines("HTTP/1.1 200 OK|Set-Cookie: own=1||"),
    );
    let (_, response) = exchange(&tags.each_ref().map(String::as_str), &request, &response).await;
    let attributes =
        "; Path=/x; Domain=a.test; Max-Age=60; HttpOnly; Secure; SameSite=None|set-cookie: own=1|";
    assert_has(&response, &["set-cookie: at=", attributes]);
}

/// Threat: smuggled-request
#[tokio::test(start_paused = true)]
async fn the_target_of_each_request_is_escaped_and_never_a_body() {
    let (world, listener) = World::with_instance(&[ALL]).await;
    // As long as the header before it.
    let body = &format!("GET /?{} HTTP/1.1\r\n\r\n", "<".repeat(28));
    let head = lines(&format!(
        "PUT / HTTP/1.1|Host: a|Content-Length: {}||",
        body.len()
    ));
    let get = lines("GET /?< HTTP/1.1|Host: a||");
    assert_eq!(head.len(), body.len());
    let mut client = sent(&world, &head).await;
    let (mut conn, _) = listener.accept().await.unwrap();
    for (bytes, expected) in [
        (body, &**body),
        (&(get + &head), "GET /?%3C "),
        (body, body),
    ] {
        client.write_all(bytes.as_bytes()).await.unwrap();
        let forwarded = received(&world, &mut conn).await;
        assert!(forwarded.contains(expected), "{forwarded}");
        conn.write_all(OK.as_bytes()).await.unwrap();
        received(&world, &mut client).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_instance_decides_whether_a_client_continues() {
    for (answer, expected) in [
        (
            "HTTP/1.1 403 Forbidden|Content-Length: 0||",
            "HTTP/1.1 403 ",
        ),
        ("HTTP/1.1 100 Continue||", "HTTP/1.1 100 "),
    ] {
        let request = lines("PUT / HTTP/1.1|Host: a|Expect: 100-continue|Content-Length: 1||");
        let (world, listener) = World::with_instance(&[ALL]).await;
        let mut client = sent(&world, &request).await;
        let (mut conn, _) = listener.accept().await.unwrap();
        assert_eq!(received(&world, &mut client).await, "");
        respond(&mut conn, &lines(answer)).await;
        assert_has(&received(&world, &mut client).await, &[expected]);
        // One that says nothing gets the body all the same.
        let head = read_head(&mut sent(&world, &request).await).await.unwrap();
        assert_has(&head, &["http/1.1 100 "]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_closes_its_side_gets_a_response() {
    let (world, _listener) = World::with_instance(&[ALL]).await;
    for (request, status) in [
        ("GET / HTTP/1.1|Host: a||", "499"),
        ("GET / HTTP/1.1||", "400"),
    ] {
        let mut client = sent(&world, &lines(request)).await;
        client.shutdown().await.unwrap();
        let mut response = String::new();
        let ended = timeout(
            &*world.env.clock,
            IDLE_MAX / 2,
            client.read_to_string(&mut response),
        );
        ended.await.unwrap().unwrap();
        assert_has(&response, &[&format!("HTTP/1.1 {status} ")]);
    }
}

#[tokio::test(start_paused = true)]
async fn large_cookies_pass_with_http2() {
    use hyper_util::rt::{TokioExecutor, TokioIo};
    let (world, listener) = World::with_instance(&[ALL]).await;
    drop(listener);
    world.serve("10.0.0.1").await;
    let io = TokioIo::new(world.connect(80).await);
    let opened = hyper::client::conn::http2::handshake(TokioExecutor::new(), io);
    let (mut sender, conn) = opened.await.unwrap();
    tokio::spawn(conn);
    let request = hyper::Request::get("http://a/").header("cookie", "a".repeat(20_000));
    let response = sender
        .send_request(request.body(String::new()).unwrap())
        .await;
    assert_eq!(response.unwrap().status(), 200);
}
