//! Starts agents with files in the style of companies and homelabs that use certificates and tokens.

use serde_json::Value;
use tumen_test_support::root;

use super::certificates::Certificates;
use crate::harness::{Agent, Role, User, eventually};

/// An agent with the settings of a file.
fn with_file(agent: Agent, name: &str) -> Agent {
    let folder = root().join("tests/fixtures/agent");
    agent.with_file(&folder.join(name))
}

/// Creates the first token, and waits with it until a node is ready.
fn await_node(user: &User) {
    let token = eventually("there is a leader", || {
        let created = user.run(&["acl", "bootstrap", "-t={{.SecretID}}"]);
        let secret = String::from_utf8(created.stdout).unwrap();
        created.status.success().then(|| secret.trim().to_owned())
    });
    let denied = user.refused(&["node", "status"]);
    assert!(denied.contains("403 (Permission denied)"), "{denied}");
    eventually("a node is ready", || {
        let nodes = user.run(&["node", "status", "-json", &format!("-token={token}")]);
        let nodes: Value = serde_json::from_slice(&nodes.stdout).ok()?;
        (nodes[0]["Status"] == "ready").then_some(())
    });
}

#[test]
fn a_server_and_a_client_with_certificates_and_tokens_start() {
    let made = Certificates::new();
    let mut all = Agent::cluster(1).into_iter();
    let mut start = |name: &str, role: &str| {
        let mut agent = with_file(all.next().unwrap(), name);
        agent.start(&made.block(role, ""));
        agent
    };
    let server = start("closed-server.hcl", "server");
    let client = start("closed-client.hcl", "client");
    await_node(&made.user(&server));

    // A client has a certificate of its own for the servers, which lends no rights to those who use its
    // API. CVE-2023-1782 was such a loan.
    let user = made.user(&client);
    for path in [
        "/v1/nodes",
        "/v1/job/x",
        "/v1/operator/snapshot",
        "/v1/agent/self",
        "/v1/acl/tokens",
    ] {
        let denied = user.refused(&["operator", "api", path]);
        assert!(
            denied.contains("403 (Permission denied)"),
            "{path}: {denied}"
        );
    }
    assert_eq!(
        user.ok(&["operator", "api", "/v1/jobs?namespace=*"]).trim(),
        "[]"
    );
}

/// Its certificate is from a public CA, so there is no `ca_file`.
#[test]
fn an_agent_with_https_and_tokens_starts() {
    let made = Certificates::new();
    let mut agent = with_file(Agent::new(Role::Server), "https.json");
    let [certificate, key] = made.of("server");
    agent.start(&format!(
        "tls {{\n cert_file = {certificate:?}\n key_file = {key:?}\n}}"
    ));
    await_node(&made.user(&agent));
}
