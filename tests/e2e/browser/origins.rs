//! Tests that a web page of another origin cannot use the agent.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};

use serde_json::json;
use tumen_test_support::require;

use super::sample::alloc_of;
use super::start;
use crate::harness::Agent;

/// Serves an empty page; returns the port.
fn serve_page() -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for conn in listener.incoming() {
            // Browsers also open connections that they do not use yet.
            std::thread::spawn(|| respond(conn.unwrap()));
        }
    });
    port
}

fn respond(mut conn: TcpStream) {
    let page = "<!doctype html><title>another page</title>";
    let size = page.len();
    let head = "HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nConnection: close";
    if conn.read(&mut [0; 4096]).is_ok_and(|size| size > 0) {
        write!(conn, "{head}\r\nContent-Length: {size}\r\n\r\n{page}").unwrap();
    }
}

/// A script that submits this job as a form could: without a preflight request.
fn submission(agent: &Agent, id: &str) -> String {
    let job = json!({ "Job": {
        "ID": id, "Type": "batch", "Datacenters": ["*"],
        "TaskGroups": [{ "Name": "g", "Count": 0, "Tasks": [
            { "Name": "t", "Driver": "raw_exec", "Config": { "command": "/bin/true" } },
        ]}],
    }});
    let options = json!({
        "method": "POST", "mode": "no-cors", "headers": { "Content-Type": "text/plain" },
        "body": job.to_string(),
    });
    format!(
        "fetch('http://{}/v1/jobs', {options}).then(() => window.submitted = true)",
        agent.http
    )
}

#[test]
fn a_page_of_another_origin_cannot_use_the_agent() {
    require!(Chromium);
    let (agent, browser) = start();
    let port = serve_page();
    let status = |job: &str| {
        agent
            .request("GET", &format!("/v1/job/{job}"), "")
            .unwrap()
            .status
    };
    for (n, host) in ["127.0.0.1", "localhost"].iter().enumerate() {
        let id = format!("foreign-{n}");
        browser.go(&format!("http://{host}:{port}/"));
        browser.eval(&submission(&agent, &id));
        browser.until("window.submitted");
        assert_eq!(status(&id), 404, "a page of {host} submitted a job");
        let alloc = alloc_of(&agent, "web");
        browser.eval(&format!(
            "(() => {{
                const command = encodeURIComponent('[\"/bin/true\"]');
                const path = '/v1/client/allocation/{alloc}/exec?task=main&command=' + command;
                const socket = new WebSocket('ws://{}' + path);
                socket.onopen = () => window.socket = 'open';
                socket.onerror = () => window.socket = 'refused';
            }})()",
            agent.http
        ));
        browser.until("window.socket !== undefined");
        assert_eq!(browser.eval("window.socket"), "refused");
    }
    browser.go(&format!("http://{}/ui/", agent.http));
    browser.eval(&submission(&agent, "own"));
    browser.until("window.submitted");
    assert_eq!(status("own"), 200);
}
