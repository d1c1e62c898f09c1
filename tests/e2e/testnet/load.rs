//! Sends requests to several servers, and repeats failed ones.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use crate::harness::http::{Request, Response};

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

/// Sends a request on a new connection.
pub fn send(server: SocketAddr, method: &str, path: &str, body: &str) -> std::io::Result<Response> {
    Request::new(server, method, path)
        .timeout(REQUEST_TIMEOUT)
        .send(body)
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
