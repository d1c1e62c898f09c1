//! A minimal HTTP client with one request per connection.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::Result;

/// Timeout of a request.
const LIMIT: Duration = Duration::from_secs(60);

/// Timeout of [`wait`].
const WAIT_LIMIT: Duration = Duration::from_secs(120);

/// The body of a successful response, and its index.
pub(crate) struct Response {
    pub(crate) body: Value,
    pub(crate) index: u64,
}

pub(crate) fn get(to: SocketAddr, path: &str) -> Result<Response> {
    response(&send(to, "GET", path, "")?)
}

/// The body of a response that is not JSON.
pub(crate) fn text(to: SocketAddr, path: &str) -> Result<String> {
    Ok(send(to, "GET", path, "")?.1)
}

/// Sends blocking queries until the list at `path` satisfies `condition`.
pub(crate) fn wait(
    to: SocketAddr,
    path: &str,
    condition: impl Fn(&[Value]) -> bool,
) -> Result<Vec<Value>> {
    let began = Instant::now();
    let mut index = 0;
    loop {
        let response = get(to, &format!("{path}?index={index}&wait=10s"))?;
        let Value::Array(list) = response.body else {
            return Err(format!("{path}: not a list: {}", response.body).into());
        };
        if condition(&list) {
            return Ok(list);
        }
        if began.elapsed() > WAIT_LIMIT {
            let last = Value::Array(list);
            return Err(format!("{path}: timeout after {WAIT_LIMIT:?}: {last:#}").into());
        }
        index = response.index;
    }
}

pub(crate) fn put(to: SocketAddr, path: &str, body: &Value) -> Result<Response> {
    response(&send(to, "PUT", path, &body.to_string())?)
}

pub(crate) fn post(to: SocketAddr, path: &str, body: &Value) -> Result<Response> {
    response(&send(to, "POST", path, &body.to_string())?)
}

pub(crate) fn delete(to: SocketAddr, path: &str) -> Result<Response> {
    response(&send(to, "DELETE", path, "")?)
}

/// Head and body of a successful response.
pub(crate) fn send(
    to: SocketAddr,
    method: &str,
    path: &str,
    body: &str,
) -> Result<(String, String)> {
    let mut stream = TcpStream::connect_timeout(&to, LIMIT)?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(LIMIT))?;
    // With HTTP/1.0 the response is neither chunked nor compressed, and ends with the connection.
    let length = body.len();
    let request = format!(
        "{method} {path} HTTP/1.0\r\nHost: {to}\r\nContent-Type: application/json\r\n\
         Content-Length: {length}\r\n\r\n{body}"
    );
    stream.write_all(request.as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    let (head, body) = response
        .split_once("\r\n\r\n")
        .ok_or_else(|| format!("{method} {path}: the response has no end of headers"))?;
    let status = head.split(' ').nth(1).unwrap_or_default();
    if !["200", "204"].contains(&status) {
        return Err(format!("{method} {path}: {status}: {body}").into());
    }
    Ok((head.to_owned(), body.to_owned()))
}

fn response((head, body): &(String, String)) -> Result<Response> {
    let index = head
        .lines()
        .filter_map(|line| line.split_once(": "))
        .find(|(name, _)| name.eq_ignore_ascii_case("x-nomad-index"))
        .map_or(Ok(0), |(_, value)| value.parse())?;
    Ok(Response {
        body: serde_json::from_str(body)?,
        index,
    })
}
