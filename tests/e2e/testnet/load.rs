//! Sends requests to several servers, and repeats failed ones.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Timeout of a request. Servers wait up to 5 s for an election.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a failed request is repeated, and the delay between attempts.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// Stops the clients when dropped, even if the test fails.
pub struct StopGuard<'a>(pub &'a AtomicBool);

impl Drop for StopGuard<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// A response: status, index and the complete text.
#[derive(Debug)]
pub struct Response {
    pub status: u16,
    pub index: u64,
    pub text: String,
}

/// Sends a request on a new connection.
pub fn send(server: SocketAddr, method: &str, path: &str, body: &str) -> std::io::Result<Response> {
    send_with_timeout(REQUEST_TIMEOUT, server, method, path, body)
}

/// Like [`send`], with a different timeout.
pub fn send_with_timeout(
    timeout: Duration,
    server: SocketAddr,
    method: &str,
    path: &str,
    body: &str,
) -> std::io::Result<Response> {
    let mut stream = TcpStream::connect(server)?;
    stream.set_read_timeout(Some(timeout))?;
    let length = body.len();
    write!(
        stream,
        "{method} {path} HTTP/1.1\r\nHost: {server}\r\nConnection: close\r\n\
         Content-Length: {length}\r\n\r\n{body}"
    )?;
    let mut text = String::new();
    stream.read_to_string(&mut text)?;
    let cut_off = || std::io::Error::other(format!("incomplete response: {text}"));
    let (head, _) = text.split_once("\r\n\r\n").ok_or_else(cut_off)?;
    let status = head.split(' ').nth(1).and_then(|s| s.parse().ok());
    let index = head.lines().find_map(|line| {
        let (name, value) = line.split_once(": ")?;
        let ours = name.eq_ignore_ascii_case("x-nomad-index");
        ours.then(|| value.parse().ok())?
    });
    Ok(Response {
        status: status.ok_or_else(cut_off)?,
        index: index.unwrap_or(0),
        text,
    })
}

/// Registers a job without instances.
pub fn register(server: SocketAddr, name: &str) -> std::io::Result<Response> {
    register_with(server, name, "")
}

/// Registers a job without instances. `note` adds to its size.
pub fn register_with(server: SocketAddr, name: &str, note: &str) -> std::io::Result<Response> {
    let body = format!(
        r#"{{"Job":{{"ID":"{name}","Name":"{name}","Type":"batch","Datacenters":["*"],
        "Meta":{{"note":"{note}"}},"TaskGroups":[{{"Name":"g","Count":0,
        "Tasks":[{{"Name":"t","Driver":"mock_driver"}}]}}]}}}}"#
    );
    send(server, "PUT", "/v1/jobs", &body)
}

/// Sends a request to one server after another until it succeeds or is rejected. Also returns the
/// number of failed attempts.
///
/// # Panics
/// If no attempt succeeds in time.
pub fn retry(
    servers: &[SocketAddr],
    first: usize,
    request: impl Fn(SocketAddr) -> std::io::Result<Response>,
) -> (Response, usize) {
    let deadline = Instant::now() + RETRY_TIMEOUT;
    let mut tries = 0;
    loop {
        let server = servers[(first + tries) % servers.len()];
        let response = request(server);
        match response {
            Ok(response) if response.status < 500 => return (response, tries),
            _ => assert!(
                Instant::now() < deadline,
                "no server responds: {response:?}"
            ),
        }
        tries += 1;
        std::thread::sleep(RETRY_DELAY);
    }
}
