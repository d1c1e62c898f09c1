//! Replays recorded requests, and compares the responses with the recorded ones.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use serde_json::Value;

use crate::harness::Agent;

/// The secret of the first token in the recordings.
const SECRET: &str = "2b778dd9-f5f1-6f29-b4b4-9a5fa948757a";

/// A recorded request with its response.
struct Exchange<'t> {
    /// Method and path.
    line: &'t str,
    /// The header lines that it sets.
    headers: &'t str,
    body: &'t str,
    response: Response,
    /// The heading of the requests that follow.
    next_section: &'t str,
}

struct Response {
    status: u16,
    /// Names and values, as sent.
    headers: BTreeMap<String, String>,
    body: String,
}

impl Response {
    fn parse(text: &str) -> Self {
        let text = text.replace("\r\n", "\n");
        let (head, body) = text.split_once("\n\n").unwrap_or((&text, ""));
        let mut lines = head.lines();
        let status = lines.next().unwrap().split(' ').nth(1).unwrap();
        let headers = lines.map(|line| line.split_once(": ").unwrap());
        Self {
            status: status.parse().unwrap(),
            headers: headers.map(|(n, v)| (n.to_owned(), v.to_owned())).collect(),
            body: body.trim_end_matches('\n').to_owned(),
        }
    }

    /// Type of the content, and names of the headers with facts about the state.
    fn kind(&self) -> Vec<&str> {
        let names = self.headers.keys().map(String::as_str);
        let content = self.headers.get("Content-Type").map(String::as_str);
        content
            .into_iter()
            .chain(names.filter(|name| name.starts_with("X-Nomad")))
            .collect()
    }
}

fn exchanges(text: &str) -> Vec<Exchange<'_>> {
    let parts = text.split("\n### ").skip(1);
    let parse = |part| {
        let (line, rest): (&str, &str) = str::split_once(part, '\n').unwrap();
        let (request, response) = rest.split_at(rest.find("\nHTTP/1.1 ").unwrap());
        let (headers, body) = match request.trim_start_matches('\n') {
            body if body.len() < request.len() => ("", body),
            headers => headers.split_once("\n\n").unwrap_or((headers, "")),
        };
        // Headings follow an empty line, unlike remarks about a body.
        let (response, next_section) = match response.rsplit_once("\n\n# ") {
            Some((response, title)) if !title.starts_with('(') => (response, title),
            _ => (response, ""),
        };
        Exchange {
            line,
            headers: headers.trim(),
            body: body.trim(),
            response: Response::parse(&response[1..]),
            next_section: next_section.trim(),
        }
    };
    parts.map(parse).collect()
}

/// Sends the requests in their order.
struct Replay<'a> {
    agent: &'a Agent,
    /// What the agent has created in place of the recorded ids.
    ids: BTreeMap<String, String>,
    differences: Vec<String>,
}

impl Replay<'_> {
    fn send(&self, line: &str, headers: &str, body: &str) -> Response {
        let address = self.agent.address.trim_start_matches("http://");
        let mut conn = TcpStream::connect(address).unwrap();
        // The older version has no chunks.
        let mut request = format!("{line} HTTP/1.0\r\nHost: {address}\r\n");
        for header in headers.lines() {
            request += &format!("{header}\r\n");
        }
        request += &format!("Content-Length: {}\r\n\r\n{body}", body.len());
        for (recorded, own) in &self.ids {
            request = request.replace(recorded, own);
        }
        conn.write_all(request.as_bytes()).unwrap();
        let mut response = String::new();
        conn.read_to_string(&mut response).unwrap();
        Response::parse(&response)
    }

    /// Sends a request that was not recorded; it must succeed.
    fn prepare(&self, line: &str, body: &str) {
        let response = self.send(line, &format!("X-Nomad-Token: {SECRET}"), body);
        assert_eq!(response.status, 200, "{line}: {}", response.body);
    }

    fn check(&mut self, exchange: &Exchange<'_>, headers: &str) {
        let (recorded, line) = (&exchange.response, exchange.line);
        let own = self.send(line, headers, exchange.body);
        if (own.status, own.kind()) != (recorded.status, recorded.kind()) {
            self.differences.push(format!(
                "{line}: {} {:?}, recorded: {} {:?}; {}",
                own.status,
                own.kind(),
                recorded.status,
                recorded.kind(),
                own.body,
            ));
            return;
        }
        let resources = ["/v1/acl", "/v1/namespace", "/v1/var"];
        let path = line.split_once(' ').unwrap().1;
        if resources.iter().any(|resource| path.starts_with(resource)) {
            self.compare_bodies(line, &own.body, &recorded.body);
        }
    }

    fn compare_bodies(&mut self, line: &str, own: &str, recorded: &str) {
        let (recorded, remark) = match recorded.split_once("\n# ") {
            Some((whole, remark)) => (whole, remark),
            None if recorded == "# (empty body)" => ("", ""),
            None => (recorded, ""),
        };
        if remark.starts_with("...") {
            return; // cut in the middle
        }
        let json = |text: &str| serde_json::from_str::<Value>(text).ok();
        match (json(own), json(recorded)) {
            (Some(Value::Array(own)), Some(recorded)) if !remark.is_empty() => {
                let kept = recorded.as_array().unwrap().len();
                let own = Value::Array(own.into_iter().take(kept).collect());
                self.compare(line, &own, &recorded);
            }
            (Some(own), Some(recorded)) => self.compare(line, &own, &recorded),
            _ => {
                // Indexes differ, and what the parser of rules says.
                let known = ["(reset index: ", "failed to parse rules: "];
                let mut known = known.iter().filter_map(|part| recorded.find(part));
                let end = known.next().unwrap_or(recorded.len());
                if own.get(..end) != recorded.get(..end)
                    || (end == recorded.len() && own != recorded)
                {
                    let text = format!("{line}: {own:?}, recorded: {recorded:?}");
                    self.differences.push(text);
                }
            }
        }
    }

    fn compare(&mut self, at: &str, own: &Value, recorded: &Value) {
        let varies = |name: &str| {
            let parts = ["Index", "Time", "ExpiresAt", "Hash"];
            parts.iter().any(|part| name.ends_with(part))
        };
        let same = match (own, recorded) {
            (Value::Object(own), Value::Object(recorded))
                if own.len() == recorded.len()
                    && recorded.keys().all(|name| own.contains_key(name)) =>
            {
                for (name, value) in recorded {
                    if varies(name) {
                        let kind = std::mem::discriminant::<Value>;
                        if kind(&own[name]) != kind(value) {
                            let text = format!("{at}.{name}: {}, recorded: {value}", own[name]);
                            self.differences.push(text);
                        }
                    } else {
                        self.compare(&format!("{at}.{name}"), &own[name], value);
                    }
                }
                true
            }
            (Value::Array(own), Value::Array(recorded)) if own.len() == recorded.len() => {
                for (own, recorded) in own.iter().zip(recorded) {
                    self.compare(at, own, recorded);
                }
                true
            }
            (Value::String(own), Value::String(recorded))
                if [own, recorded].iter().all(|text| is_uuid(text)) =>
            {
                let known = self.ids.entry(recorded.clone());
                known.or_insert_with(|| own.clone()) == own
            }
            _ => own == recorded,
        };
        if !same {
            let text = format!("{at}: {own}, recorded: {recorded}");
            self.differences.push(text);
        }
    }
}

fn is_uuid(text: &str) -> bool {
    text.len() == 36 && text.split('-').map(str::len).eq([8, 4, 4, 4, 12])
}

/// Requests that are not replayed, with the reason.
const SKIPPED: [(&str, &str); 2] = [
    (
        "GET /v1/event/stream?topic=Job",
        "its response does not end",
    ),
    ("PUT /v1/var/app/big", "its body was not recorded"),
];

/// Replays a file up to the request `end`. `token` is a header that was not needed there.
fn replay(replay: &mut Replay<'_>, text: &str, token: &str, end: &str) {
    let text = format!("\n{text}");
    let exchanges = exchanges(&text);
    assert!(exchanges.len() > 40);
    for exchange in exchanges.iter().take_while(|exchange| exchange.line != end) {
        if SKIPPED.iter().all(|(line, _)| *line != exchange.line) {
            let headers = [exchange.headers, token].join("\n");
            replay.check(exchange, headers.trim());
        }
        if exchange.next_section == "A read-only token" {
            // Commands did this in between.
            let policy = "{\"Name\": \"writer\", \"Rules\": \"namespace \\\"*\\\" { policy = \\\"write\\\" }\"}";
            replay.prepare("PUT /v1/acl/policy/writer", policy);
            let accessor = "c69d80eb-4200-25ad-6608-b7828f49a313";
            let renamed = format!(
                "{{\"AccessorID\": \"{accessor}\", \"Name\": \"again\", \"Type\": \"client\", \
                 \"Policies\": [\"reader\"]}}"
            );
            replay.prepare(&format!("PUT /v1/acl/token/{accessor}"), &renamed);
        }
    }
}

#[test]
fn recorded_requests_get_the_recorded_responses() {
    let agent = Agent::before_bootstrap("region = \"north\"\n");
    let mut state = Replay {
        agent: &agent,
        ids: BTreeMap::new(),
        differences: Vec::new(),
    };
    let recorded = include_str!("../../fixtures/http/acl.http");
    replay(&mut state, recorded, "", "");
    let recorded = include_str!("../../fixtures/http/namespaces-vars-services.http");
    let token = format!("X-Nomad-Token: {SECRET}");
    // The services need jobs.
    replay(&mut state, recorded, &token, "GET /v1/services");
    assert!(
        state.differences.is_empty(),
        "{}",
        state.differences.join("\n")
    );
}
