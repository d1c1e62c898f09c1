//! Tests the audit log.

use serde_json::Value;

use crate::harness::Agent;

/// The example, which writes to `dir`.
fn example(dir: &std::path::Path) -> String {
    let path = dir.join("audit.log").display().to_string();
    include_str!("../../../examples/audit.agent.hcl").replace("/var/log/tumen/audit.log", &path)
}

#[test]
fn changes_are_recorded_with_who_made_them() {
    let dir = tempfile::tempdir().unwrap();
    let agent = Agent::with_acl(&example(dir.path()));
    let lines = || -> Vec<Value> {
        let text = std::fs::read_to_string(dir.path().join("audit.log")).unwrap();
        text.lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect()
    };
    let before = lines().len();
    agent.ok(&["var", "put", "app/db", "password=hidden-value"]);
    agent.ok(&["var", "get", "app/db"]);
    agent.run(&["job", "stop", "-token=nobody", "missing"]);
    agent.run(&[
        "operator",
        "api",
        "-X=PUT",
        "-token=nobody",
        "/v1/system/gc",
    ]);
    agent.ok(&["node", "meta", "apply", "a=b"]);

    // A response is only sent after its line was written.
    let all = lines();
    let new: Vec<_> = all[before..].iter().map(|line| &line["payload"]).collect();
    let seen = new.iter().map(|line| {
        let request = &line["request"];
        format!(
            "{} {} {} {}",
            line["auth"]["name"].as_str().unwrap(),
            request["operation"].as_str().unwrap(),
            request["endpoint"].as_str().unwrap(),
            line["response"]["status_code"]
        )
    });
    assert_eq!(
        seen.collect::<Vec<_>>(),
        [
            "Bootstrap Token PUT /v1/var/app/db 200",
            "unknown token PUT /v1/system/gc 403",
        ]
    );
    assert_eq!(new[1]["response"]["error"], "Permission denied");
    let from = new[0]["request"]["request_meta"]["remote_address"].as_str();
    assert!(from.unwrap().starts_with("127.0.0.1:"));
    let me = agent.api("/v1/acl/token/self");
    assert_eq!(new[0]["auth"]["accessor_id"], me["AccessorID"]);
    let text = std::fs::read_to_string(dir.path().join("audit.log")).unwrap();
    for secret in [me["SecretID"].as_str().unwrap(), "hidden-value"] {
        assert!(!text.contains(secret), "{text}");
    }
}
