//! The event stream, with the real program.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

use serde_json::Value;

use crate::harness::{Agent, LIMIT};

const JOB: &str = "job \"short\" {\n  type = \"batch\"\n  group \"g\" {\n    task \"t\" {\n      \
                   driver = \"raw_exec\"\n      config {\n        command = \"/bin/true\"\n      }\n    \
                   }\n  }\n}\n";

/// The events of a stream, one after the other.
fn follow(agent: &Agent, query: &str) -> impl Iterator<Item = Value> + use<> {
    let address = agent.address.strip_prefix("http://").unwrap();
    let mut stream = TcpStream::connect(address).unwrap();
    let limit = Some(LIMIT);
    stream.set_read_timeout(limit).unwrap();
    let request = format!(
        "GET /v1/event/stream?{query} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).unwrap();
    // Chunks begin with their length, which is not JSON with events.
    let lines = BufReader::new(stream).lines().map(Result::unwrap);
    let batches = lines.filter_map(|line| serde_json::from_str::<Value>(&line).ok());
    let batches = batches.filter(Value::is_object);
    batches.flat_map(|mut batch| match batch["Events"].take() {
        Value::Array(events) => events,
        _ => Vec::new(),
    })
}

#[test]
fn programs_follow_the_changes_of_a_job() {
    let agent = Agent::dev("");
    let mut events = follow(&agent, "topic=Job:short&topic=Allocation:short");
    agent.submit(JOB);
    let registered = events.next().unwrap();
    assert_eq!(registered["Type"], "JobRegistered");
    assert_eq!(registered["Payload"]["Job"]["ID"], "short");
    let complete =
        events.find(|event| event["Payload"]["Allocation"]["ClientStatus"] == "complete");
    let complete = complete.unwrap();
    assert_eq!(complete["FilterKeys"][0], "short");
    assert_eq!(complete["Payload"]["Allocation"]["Job"], Value::Null);

    // Another one begins after an index.
    let index = registered["Index"].as_u64().unwrap();
    let mut later = follow(&agent, &format!("index={index}&topic=*"));
    assert!(later.next().unwrap()["Index"].as_u64().unwrap() > index);

    let search = r#"{"Text": "hor", "Context": "jobs"}"#;
    let found = agent
        .request("POST", "/v1/search/fuzzy", search)
        .unwrap()
        .body;
    let found: Value = serde_json::from_str(&found).unwrap();
    assert_eq!(found["Matches"]["jobs"][0]["ID"], "short");
    assert_eq!(found["Matches"]["jobs"][0]["Scope"][0], "default");
}
