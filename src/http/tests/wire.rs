//! An HTTP client that returns raw responses, and a parser for captured exchanges.

use std::time::Duration;

use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use tumen_env as env;
use tumen_env::{Conn, Env};

use super::fake::Server;

/// The timeout for a response.
const TIMEOUT: Duration = Duration::from_secs(20);

/// A response; the names of its headers are as sent.
#[derive(Debug)]
pub struct Response {
    pub status: u16,
    pub headers: Vec<(String, String)>,
    pub body: Vec<u8>,
}

impl Response {
    pub fn text(&self) -> &str {
        std::str::from_utf8(&self.body).unwrap()
    }

    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|e| panic!("{e}: {}", self.text()))
    }

    /// The first header with this case-sensitive name.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers
            .iter()
            .find(|(n, _)| n == name)
            .map(|(_, value)| value.as_str())
    }
}

impl Server {
    pub async fn get(&self, path: &str) -> Response {
        self.send("GET", path, &[], "").await
    }

    pub async fn put(&self, path: &str, body: &str) -> Response {
        self.send("PUT", path, &[], body).await
    }

    /// Sends a request and reads the complete response.
    pub async fn send(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &str,
    ) -> Response {
        let mut request =
            format!("{method} {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n");
        for (name, value) in headers {
            request.push_str(&format!("{name}: {value}\r\n"));
        }
        if !body.is_empty() {
            request.push_str(&format!("Content-Length: {}\r\n", body.len()));
        }
        request.push_str("\r\n");
        request.push_str(body);
        let exchange = async {
            let mut conn = self.env.net.connect(self.addr, TIMEOUT).await.unwrap();
            conn.write_all(request.as_bytes()).await.unwrap();
            let mut bytes = Vec::new();
            conn.read_to_end(&mut bytes).await.unwrap();
            parse(&bytes)
        };
        env::timeout(&*self.env.clock, TIMEOUT, exchange)
            .await
            .unwrap_or_else(|_| panic!("{method} {path}: no response"))
    }

    /// Sends a request, reads until `wanted` is received, and disconnects.
    pub async fn read_until(&self, path: &str, wanted: &str) -> String {
        self.open_stream(path).await.until(wanted).await.received
    }

    /// Sends a request for a streaming response.
    pub async fn open_stream(&self, path: &str) -> ResponseStream {
        let mut conn = self.env.net.connect(self.addr, TIMEOUT).await.unwrap();
        let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n");
        conn.write_all(request.as_bytes()).await.unwrap();
        ResponseStream {
            env: self.env.clone(),
            conn,
            received: String::new(),
            checked: 0,
        }
    }
}

/// A streaming response.
pub struct ResponseStream {
    env: Env,
    conn: Conn,
    /// All data received so far.
    pub received: String,
    /// The end of the last match of [`ResponseStream::until`].
    checked: usize,
}

impl ResponseStream {
    /// Reads until `wanted` is received after the previous match.
    pub async fn until(mut self, wanted: &str) -> Self {
        let clock = self.env.clock.clone();
        let reading = async {
            loop {
                if let Some(at) = self.received[self.checked..].find(wanted) {
                    self.checked += at + wanted.len();
                    return;
                }
                assert!(
                    self.read_more().await,
                    "the stream ended: {}",
                    self.received
                );
            }
        };
        let read = env::timeout(&*clock, TIMEOUT, reading).await;
        assert!(
            read.is_ok(),
            "`{wanted}` was not received: {}",
            self.received
        );
        self
    }

    /// Reads until the server ends the stream.
    pub async fn read_to_end(mut self) {
        let clock = self.env.clock.clone();
        let reading = async { while self.read_more().await {} };
        let read = env::timeout(&*clock, TIMEOUT, reading).await;
        assert!(read.is_ok(), "the stream does not end: {}", self.received);
    }

    async fn read_more(&mut self) -> bool {
        let mut bytes = [0; 4096];
        let n = self.conn.read(&mut bytes).await.unwrap();
        self.received
            .push_str(&String::from_utf8_lossy(&bytes[..n]));
        n > 0
    }
}

/// Parses a response.
pub fn parse(bytes: &[u8]) -> Response {
    let split = bytes
        .windows(4)
        .position(|w| w == b"\r\n\r\n")
        .unwrap_or_else(|| panic!("no response: {:?}", String::from_utf8_lossy(bytes)));
    let head = std::str::from_utf8(&bytes[..split]).unwrap();
    let mut lines = head.lines();
    let status = lines.next().unwrap().split(' ').nth(1).unwrap();
    let headers: Vec<(String, String)> = lines
        .map(|line| line.split_once(": ").unwrap())
        .map(|(name, value)| (name.to_string(), value.to_string()))
        .collect();
    let body = &bytes[split + 4..];
    let chunked = headers
        .iter()
        .any(|(n, v)| n == "Transfer-Encoding" && v == "chunked");
    Response {
        status: status.parse().unwrap(),
        body: if chunked {
            dechunk(body)
        } else {
            body.to_vec()
        },
        headers,
    }
}

/// Decodes a chunked body.
fn dechunk(mut body: &[u8]) -> Vec<u8> {
    let mut content = Vec::new();
    loop {
        let line = body.windows(2).position(|w| w == b"\r\n").unwrap();
        let size = std::str::from_utf8(&body[..line]).unwrap();
        let size = usize::from_str_radix(size, 16).unwrap();
        if size == 0 {
            return content;
        }
        content.extend_from_slice(&body[line + 2..line + 2 + size]);
        body = &body[line + 2 + size + 2..];
    }
}

/// A captured response, with the body as in the file.
pub struct Captured {
    pub status: u16,
    pub headers: Vec<(String, String)>,
    pub body: String,
}

/// The response to the first request with this request line in a capture file.
pub fn captured(file: &str, request: &str) -> Captured {
    let path = format!(
        "{}/tests/fixtures/http/{file}.http",
        tumen_test_support::root().display()
    );
    let text = std::fs::read_to_string(&path).unwrap();
    let wanted = format!("### {request}\n");
    let part = text
        .split_inclusive('\n')
        .collect::<Vec<_>>()
        .iter()
        .position(|line| *line == wanted)
        .map(|n| text.split_inclusive('\n').skip(n + 1).collect::<String>())
        .unwrap_or_else(|| panic!("{file}: no `{request}`"));
    let part = part.split("\n### ").next().unwrap().to_string();
    let response = &part[part.find("HTTP/1.1 ").unwrap()..];
    let (head, body) = response.split_once("\n\n").unwrap();
    let mut lines = head.lines();
    let status = lines.next().unwrap().split(' ').nth(1).unwrap();
    Captured {
        status: status.parse().unwrap(),
        headers: lines
            .filter_map(|line| line.split_once(": "))
            .map(|(name, value)| (name.to_string(), value.to_string()))
            .collect(),
        // The rest is a comment about the next exchange.
        body: body
            .split("\n\n# ")
            .next()
            .unwrap_or_default()
            .trim_end_matches('\n')
            .to_string(),
    }
}

/// Asserts that a response has the status and headers of a captured one, and for errors also the
/// text.
pub fn assert_matches(response: &Response, captured: &Captured) {
    assert_eq!(response.status, captured.status, "{}", response.text());
    let varying = ["Date", "Connection", "Content-Length", "Transfer-Encoding"];
    for (name, value) in &captured.headers {
        if varying.contains(&name.as_str()) {
            continue;
        }
        let values: Vec<&str> = response
            .headers
            .iter()
            .filter(|(n, _)| n == name)
            .map(|(_, v)| v.as_str())
            .collect();
        assert!(
            !values.is_empty(),
            "no header {name}: {:?}",
            response.headers
        );
        if !name.starts_with("X-Nomad") {
            assert!(values.contains(&value.as_str()), "{name}: {values:?}");
        }
    }
    let nomad = |(n, _): &&(String, String)| n.starts_with("X-Nomad");
    for (name, _) in response.headers.iter().filter(nomad) {
        assert!(
            captured.headers.iter().any(|(n, _)| n == name),
            "unexpected header {name}"
        );
    }
    if captured.status >= 400 {
        let text = if captured.body == "# (empty body)" {
            ""
        } else {
            &captured.body
        };
        assert_eq!(response.text(), text);
    }
}
