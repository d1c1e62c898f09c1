//! Tests access control: who may send which request, and what a task may read.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use serde_json::{Value, json};
use tumen_test_support::root;

use crate::harness::{Agent, LIMIT, Process, eventually};

/// An object that does not exist. Who may not see it must not learn that.
const UNKNOWN: &str = "00000000-1111-2222-3333-444444444444";
/// A token that does not exist.
const NO_TOKEN: &str = "00000000-0000-0000-0000-000000000001";

/// The requests in the tables of a page.
fn requests(page: &str) -> Vec<(&str, &str)> {
    let rows = page.lines().filter_map(|line| line.strip_prefix("| `"));
    let requests = rows.map(|row| row.split('`').next().unwrap());
    requests.map(|r| r.split_once(' ').unwrap()).collect()
}

/// Fills in the placeholders of a path. Nothing of the agent is changed by what follows.
fn example(path: &str) -> String {
    let path = path.replace("<path>", "x").replace("<pool>", "mine");
    let path = path
        .replace("<policy>", "p")
        .replace("<method>", "m")
        .replace("<namespace>", "default")
        .replace("<quota>", "q");
    let names = ["<job>", "<service>", "<tag>", "<server>", "<plugin>"];
    let path = names
        .iter()
        .fold(path, |path, name| path.replace(name, "x"));
    let ids = [
        "<alloc>",
        "<eval>",
        "<deployment>",
        "<node>",
        "<instance>",
        "<key>",
        "<volume>",
        "<claim>",
        "<accessor>",
        "<role>",
        "<rule>",
    ];
    let path = ids
        .iter()
        .fold(path, |path, name| path.replace(name, UNKNOWN));
    let node = path.starts_with("/v1/client/") && !path.contains(UNKNOWN);
    let query = match path.as_str() {
        _ if node => format!("?node_id={UNKNOWN}"),
        "/v1/volumes" => "?type=host".to_string(),
        // Invalid, so that the request does not take a second.
        "/v1/agent/pprof/profile" => "?seconds=-1".to_string(),
        "/v1/operator/raft/peer" => format!("?id={UNKNOWN}"),
        _ if path.ends_with("/submission") => "?version=0".to_string(),
        _ if path.contains("/fs/") => "?path=x&task=t&type=stdout&offset=0".to_string(),
        _ if path.ends_with("/exec") => "?command=[%22a%22]&task=t".to_string(),
        _ if path.ends_with("/action") => format!("?allocID={UNKNOWN}&action=a&task=t"),
        _ => String::new(),
    };
    path + &query
}

/// A valid body for a request, so that it is not refused for another reason.
fn body(method: &str, path: &str) -> Value {
    let job = json!({"ID": "x", "TaskGroups": [
        {"Name": "g", "Count": 0, "Tasks": [{"Name": "t", "Driver": "mock_driver"}]},
    ]});
    let last = path.rsplit('/').next().unwrap_or_default();
    match (method, last) {
        ("DELETE", "evaluations") => json!({"Filter": "JobID == \"none\""}),
        ("GET" | "DELETE", _) => Value::Null,
        (_, "jobs" | "job" | "plan") => json!({"Job": job}),
        _ if path == "/v1/job/<job>" => json!({"Job": job}),
        (_, "parse") => json!({"JobHCL": "job \"x\" {}"}),
        (_, "revert" | "stable") => json!({"JobID": "x"}),
        (_, "scale") => json!({"Target": {"Group": "g"}, "Count": 0}),
        (_, "promote" | "pause" | "fail") => json!({"DeploymentID": UNKNOWN}),
        (_, "<deployment>") => json!({"DeploymentID": UNKNOWN, "All": true}),
        (_, "eligibility") => json!({"Eligibility": "ineligible"}),
        (_, "fuzzy") => json!({"Text": "xx", "Context": "jobs"}),
        (_, "search") => json!({"Prefix": "x", "Context": "jobs"}),
        (_, "pools" | "<pool>") => json!({"Name": "mine"}),
        (_, "create" | "register") => json!({"Volume": {
            "Name": "v", "NodeID": UNKNOWN, "HostPath": "/x",
        }}),
        (_, "metadata") => json!({"Meta": {"a": "b"}, "NodeID": UNKNOWN}),
        (_, "signal") => json!({"Signal": "SIGUSR1"}),
        (_, "<path>") => json!({"Items": {"a": "b"}}),
        (_, "namespace" | "<namespace>") => json!({"Name": "default"}),
        (_, "quota" | "<quota>") => json!({"Name": "q", "Limits": [{}]}),
        (_, "<policy>") => json!({"Name": "p", "Rules": ""}),
        (_, "token") => json!({"Type": "client", "Policies": ["p"]}),
        (_, "<accessor>") => json!({"AccessorID": UNKNOWN, "Type": "management"}),
        (_, "role" | "<role>") => json!({"Name": "r", "Policies": [{"Name": "none"}]}),
        (_, "exchange") => json!({"OneTimeSecretID": UNKNOWN}),
        (_, "auth-method" | "<method>") => json!({"Name": "m"}),
        (_, "login" | "auth-url" | "complete-auth") => json!({"AuthMethodName": "m"}),
        _ => json!({}),
    }
}

/// Whether a request is permitted.
fn permitted(agent: &Agent, (method, path): (&str, &str), token: &str) -> bool {
    let address = agent.address.strip_prefix("http://").unwrap();
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(LIMIT)).unwrap();
    let socket = path.ends_with("/exec") || path.ends_with("/action");
    let connection = if socket {
        "Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
         Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ=="
    } else {
        "close"
    };
    let body = match body(method, path) {
        Value::Null => String::new(),
        body => body.to_string(),
    };
    let request = format!(
        "{method} {} HTTP/1.1\r\nHost: {address}\r\nConnection: {connection}\r\n\
         X-Nomad-Token: {token}\r\nContent-Length: {}\r\n\r\n{body}",
        example(path),
        body.len()
    );
    stream.write_all(request.as_bytes()).unwrap();
    let mut response = Vec::new();
    let mut part = [0; 4096];
    loop {
        let text = String::from_utf8_lossy(&response);
        // A stream may have no end, and a WebSocket tells the reason in its last frame.
        if text.contains("\r\n\r\n") && !text.starts_with("HTTP/1.1 101") {
            return !text.starts_with("HTTP/1.1 403");
        }
        let read = stream.read(&mut part).unwrap();
        if read == 0 {
            return !text.contains("Permission denied");
        }
        response.extend_from_slice(&part[..read]);
    }
}

/// The capabilities in a namespace, apart from `deny`.
const CAPABILITIES: &[&str] = &[
    "list-jobs",
    "parse-job",
    "read-job",
    "submit-job",
    "dispatch-job",
    "read-logs",
    "read-fs",
    "alloc-exec",
    "alloc-node-exec",
    "alloc-lifecycle",
    "sentinel-override",
    "csi-register-plugin",
    "csi-write-volume",
    "csi-read-volume",
    "csi-list-volume",
    "csi-mount-volume",
    "list-scaling-policies",
    "read-scaling-policy",
    "read-job-scaling",
    "scale-job",
    "submit-recommendation",
    "host-volume-create",
    "host-volume-register",
    "host-volume-write",
    "host-volume-delete",
    "host-volume-read",
    "register-job",
    "revert-job",
    "deregister-job",
    "purge-job",
    "evaluate-job",
    "plan-job",
    "stable-job",
    "tag-job-version",
    "force-periodic-job",
    "fail-deployment",
    "pause-deployment",
    "promote-deployment",
    "unblock-deployment",
    "cancel-deployment",
    "set-alloc-health-deployment",
    "gc-allocation",
    "pause-allocation",
    "delete-service-registration",
];

/// Policies that permit one thing each, by the name of what they permit.
fn single_rights() -> Vec<(String, String)> {
    let namespace = CAPABILITIES.iter().map(|name| {
        let rules = format!("namespace \"default\" {{ capabilities = [\"{name}\"] }}");
        (format!("`{name}`"), rules)
    });
    let variables = ["list", "read", "write", "destroy"].map(|name| {
        let path = format!("path \"*\" {{\n capabilities = [\"{name}\"]\n}}");
        let rules = format!("namespace \"default\" {{\n variables {{\n {path}\n }}\n}}");
        (format!("variables `{name}`"), rules)
    });
    let pools = ["read", "write", "delete"].map(|name| {
        let rules = format!("node_pool \"*\" {{ capabilities = [\"{name}\"] }}");
        (format!("node_pool `{name}`"), rules)
    });
    let volumes = ["mount-readonly", "mount-readwrite"].map(|name| {
        let rules = format!("host_volume \"*\" {{ capabilities = [\"{name}\"] }}");
        (format!("host_volume `{name}`"), rules)
    });
    let grades = ["agent", "node", "operator", "quota"]
        .iter()
        .flat_map(|kind| {
            ["read", "write"].map(|grade| {
                let rules = format!("{kind} {{ policy = \"{grade}\" }}");
                (format!("{kind} `{grade}`"), rules)
            })
        });
    namespace
        .chain(variables)
        .chain(pools)
        .chain(volumes)
        .chain(grades)
        .collect()
}

/// Creates a token with these rules; returns its secret.
fn token(agent: &Agent, name: &str, rules: &str) -> String {
    let put = |path: &str, body: Value| {
        let response = agent.request("PUT", path, &body.to_string()).unwrap();
        assert_eq!(response.status, 200, "{response:?}");
        response.body
    };
    put(
        &format!("/v1/acl/policy/{name}"),
        json!({"Name": name, "Rules": rules}),
    );
    let token = put(
        "/v1/acl/token",
        json!({"Type": "client", "Policies": [name]}),
    );
    let token: Value = serde_json::from_str(&token).unwrap();
    token["SecretID"].as_str().unwrap().to_owned()
}

/// The right that each request of the API needs, found by sending it with tokens that permit a
/// single thing. The result is a page of the documentation.
///
/// Threat: no-token
#[test]
fn every_request_needs_the_documented_right() {
    let agent = Agent::with_acl("");
    let rights: Vec<(String, String)> = single_rights()
        .iter()
        .enumerate()
        .map(|(n, (name, rules))| (name.clone(), token(&agent, &format!("right-{n}"), rules)))
        .collect();
    let management = agent.token();
    let api = include_str!("../../../docs/reference/http-api.md");
    let (supported, _) = api.split_once("## Not supported").unwrap();
    let mut rows = String::new();
    for request in requests(supported) {
        if request.1.ends_with("/exchange") {
            // The secret in the request is refused like a token.
            rows.push_str(&format!("| `{} {}` | none |\n", request.0, request.1));
            continue;
        }
        let needed = if permitted(&agent, request, NO_TOKEN) {
            "none".to_owned()
        } else if permitted(&agent, request, "") {
            "none; the response has only what the token permits to see".to_owned()
        } else {
            let sufficient = rights
                .iter()
                .filter(|(_, token)| permitted(&agent, request, token));
            let sufficient: Vec<&str> = sufficient.map(|(name, _)| name.as_str()).collect();
            let capabilities = sufficient.iter().filter(|name| name.starts_with('`'));
            match sufficient[..] {
                [] => "a management token".to_owned(),
                _ if sufficient.len() == rights.len() => "any token".to_owned(),
                _ if capabilities.count() == CAPABILITIES.len() => {
                    "any capability in the namespace".to_owned()
                }
                _ => sufficient.join(" or "),
            }
        };
        assert!(permitted(&agent, request, management), "{request:?}");
        rows.push_str(&format!("| `{} {}` | {needed} |\n", request.0, request.1));
    }
    let path = &root().join("docs/reference/acl-capabilities.md");
    let page = std::fs::read_to_string(path).unwrap();
    let (head, _) = page.split_once("|---|---|\n").unwrap();
    let expected = format!("{head}|---|---|\n{rows}");
    if std::env::var_os("TUMEN_BLESS").is_some() {
        std::fs::write(path, &expected).unwrap();
    }
    let page: BTreeMap<_, _> = page.lines().zip(expected.lines()).collect();
    let changed: BTreeSet<_> = page.iter().filter(|(was, is)| was != is).collect();
    assert!(changed.is_empty(), "{changed:#?}");
}

/// The commands of `docs/guides/access-control.md`.
#[test]
fn the_documented_commands_work() {
    let page = include_str!("../../../docs/guides/access-control.md");
    let mut blocks = page.split("\n```").skip(1).step_by(2);
    let script: String = blocks
        .by_ref()
        .filter(|block| block.starts_with('\n'))
        .collect();
    let agent = Agent::before_bootstrap("");
    let out = agent.shell(&script);
    assert!(
        out.contains("Successfully wrote \"reader\" ACL policy!"),
        "{out}"
    );
    assert!(out.contains("Permission denied"), "{out}");
}

/// A job reads its own variables, and others only with a policy for it.
#[test]
fn a_task_reads_what_its_job_may_read() {
    let agent = Agent::with_acl("");
    agent.ok(&["var", "put", "nomad/jobs/reads", "a=own"]);
    agent.ok(&["var", "put", "app/db", "a=other"]);
    let job = |path: &str| {
        format!(
            "job \"reads\" {{\n  type = \"batch\"\n  group \"g\" {{\n    task \"t\" {{\n      \
             driver = \"raw_exec\"\n      config {{\n        command = \"/bin/cat\"\n        \
             args = [\"local/out\"]\n      }}\n      template {{\n        destination = \
             \"local/out\"\n        data = \"{{{{with nomadVar \\\"{path}\\\"}}}}{{{{.a}}}}{{{{end}}}}\"\n      \
             }}\n    }}\n  }}\n}}\n"
        )
    };
    agent.submit(&job("nomad/jobs/reads"));
    assert_eq!(agent.output("reads"), "own");
    agent.ok(&["job", "stop", "-purge", "-detach", "reads"]);

    agent.submit(&job("app/db"));
    eventually("the template waits", || {
        let allocs = agent.api("/v1/job/reads/allocations");
        let pending = allocs[0]["ClientStatus"] == "pending";
        (pending && allocs[0].to_string().contains("Missing")).then_some(())
    });
    let rules = "namespace \"default\" {\n  variables {\n    path \"app/*\" {\n      capabilities = \
                 [\"read\"]\n    }\n  }\n}\n";
    std::fs::write(agent.path("rules.hcl"), rules).unwrap();
    agent.ok(&[
        "acl",
        "policy",
        "apply",
        "-job",
        "reads",
        "reads-app",
        "rules.hcl",
    ]);
    assert_eq!(agent.output("reads"), "other");
}

#[test]
fn a_token_without_a_node_rule_sees_why_and_the_log_of_its_allocation() {
    let mut agent = Agent::with_acl("");
    let job = "job \"talks\" {\n  group \"g\" {\n    task \"t\" {\n      driver = \"raw_exec\"\n      \
               config {\n        command = \"/bin/sh\"\n        args = [\"-c\", \"echo $((6*7))begun; sleep 600\"]\n      \
               }\n    }\n  }\n}\n";
    agent.submit(job);
    let alloc = agent.running("talks");
    let rules = "namespace \"default\" {\n  policy = \"write\"\n}\n";
    agent.use_token(&token(&agent, "team", rules));
    let why = agent.run(&["why", &alloc[..8]]);
    assert!(
        String::from_utf8_lossy(&why.stdout).contains(&alloc[..8]),
        "{why:?}"
    );
    eventually("the page shows the log", || {
        let page = agent.get(&format!("/ui/allocations/{alloc}?task=t&log=stdout"));
        page.contains("42begun").then_some(())
    });
}

/// CVE-2022-3867.
#[test]
fn streams_end_with_their_token() {
    let agent = Agent::with_acl("");
    let job = "job \"talks\" {\n  group \"g\" {\n    task \"t\" {\n      driver = \"raw_exec\"\n      \
               config {\n        command = \"/bin/sh\"\n        args = [\"-c\", \"echo begun; sleep 600\"]\n      \
               }\n    }\n  }\n}\n";
    agent.submit(job);
    let alloc = agent.alloc("talks", "running");
    let alloc = alloc["ID"].as_str().unwrap();
    let rules = "namespace \"default\" {\n  capabilities = [\"read-job\", \"read-logs\", \
                 \"alloc-exec\", \"alloc-node-exec\"]\n}\n";
    let secret = token(&agent, "watcher", rules);
    let streams = [
        vec!["alloc", "logs", "-f", alloc],
        vec![
            "alloc",
            "exec",
            "-i=false",
            "-t=false",
            alloc,
            "sh",
            "-c",
            "echo begun; exec sleep 600",
        ],
    ];
    let mut streams = streams.map(|args| {
        let mut stream = Process::piped(agent.command(&args).env("NOMAD_TOKEN", &secret));
        assert_eq!(stream.line_with("begun"), "begun");
        stream
    });
    let own = agent.ok(&[
        "acl",
        "token",
        "self",
        "-token",
        &secret,
        "-t",
        "{{.AccessorID}}",
    ]);
    agent.ok(&["acl", "token", "delete", own.trim()]);
    eventually("both streams have ended", || {
        let has_ended = |stream: &mut Process| stream.status().is_some();
        streams.iter_mut().all(has_ended).then_some(())
    });
}
