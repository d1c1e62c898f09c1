//! Plain HTTP requests, each on a new connection.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use serde_json::Value;

use super::{LIMIT, observe};

pub struct Request<'a> {
    server: SocketAddr,
    method: &'a str,
    path: &'a str,
    headers: Vec<(&'a str, &'a str)>,
    timeout: Duration,
}

#[derive(Debug)]
pub struct Response {
    pub status: u16,
    headers: Vec<(String, String)>,
    pub body: String,
}

impl<'a> Request<'a> {
    pub fn new(server: SocketAddr, method: &'a str, path: &'a str) -> Self {
        Self {
            server,
            method,
            path,
            headers: Vec::new(),
            timeout: LIMIT,
        }
    }

    pub fn header(mut self, name: &'a str, value: &'a str) -> Self {
        self.headers.push((name, value));
        self
    }

    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    pub fn send(self, body: &str) -> io::Result<Response> {
        let response = self.exchange(body);
        let line = format!("{} {}{}", self.method, self.server, self.path);
        observe(match &response {
            Ok(response) => format!("{line}: {} {}", response.status, response.body),
            Err(error) => format!("{line}: {error}"),
        });
        response
    }

    fn exchange(&self, body: &str) -> io::Result<Response> {
        let mut text = format!("{} {} HTTP/1.1\r\n", self.method, self.path);
        if self.headers.iter().all(|(name, _)| *name != "Host") {
            text += &format!("Host: {}\r\n", self.server);
        }
        for (name, value) in &self.headers {
            text += &format!("{name}: {value}\r\n");
        }
        let length = body.len();
        text += &format!("Connection: close\r\nContent-Length: {length}\r\n\r\n{body}");
        let mut stream = TcpStream::connect_timeout(&self.server, self.timeout)?;
        stream.set_read_timeout(Some(self.timeout))?;
        stream.write_all(text.as_bytes())?;
        Response::read(&mut BufReader::new(stream))
    }
}

impl Response {
    fn read(from: &mut impl BufRead) -> io::Result<Self> {
        let first = read_line(from)?;
        let status = first.split(' ').nth(1).unwrap_or_default().parse();
        let mut response = Self {
            status: status.map_err(io::Error::other)?,
            headers: Vec::new(),
            body: String::new(),
        };
        while let Some((name, value)) = read_line(from)?.split_once(':') {
            let header = (name.to_owned(), value.trim().to_owned());
            response.headers.push(header);
        }
        let mut body = Vec::new();
        if let Some(length) = response.header("content-length") {
            body.resize(length.parse().map_err(io::Error::other)?, 0);
            from.read_exact(&mut body)?;
        } else if response.header("transfer-encoding") == Some("chunked") {
            let size = |line: String| u64::from_str_radix(&line, 16).map_err(io::Error::other);
            while let length @ 1.. = size(read_line(from)?)? {
                from.by_ref().take(length).read_to_end(&mut body)?;
                read_line(from)?;
            }
        } else {
            from.read_to_end(&mut body)?;
        }
        response.body = String::from_utf8_lossy(&body).into_owned();
        Ok(response)
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.headers.iter();
        let found = headers.find(|(known, _)| known.eq_ignore_ascii_case(name));
        found.map(|(_, value)| value.as_str())
    }

    /// The body, if the request has succeeded.
    pub fn ok(self) -> Option<String> {
        (self.status == 200).then_some(self.body)
    }
}

fn read_line(from: &mut impl BufRead) -> io::Result<String> {
    let mut line = String::new();
    from.read_line(&mut line)?;
    let line = line.strip_suffix("\r\n").map(str::to_owned);
    line.ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
}

/// The body of a successful response.
pub fn get(url: &str) -> Option<String> {
    let url = url.strip_prefix("http://").unwrap();
    let (server, path) = url.split_at(url.find('/').unwrap());
    let request = Request::new(server.parse().unwrap(), "GET", path);
    request.send("").ok()?.ok()
}

/// The JSON of a successful response.
pub fn get_json(url: &str) -> Option<Value> {
    serde_json::from_str(&get(url)?).ok()
}

/// Encodes a part of a path or of a query.
pub fn encoded(text: &str) -> String {
    let encoded: String = url::form_urlencoded::byte_serialize(text.as_bytes()).collect();
    encoded.replace('+', "%20")
}
