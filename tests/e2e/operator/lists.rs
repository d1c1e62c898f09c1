//! Tests that every list can be filtered, paged and reversed.

use serde_json::Value;

use crate::harness::http::encoded;
use crate::harness::{Agent, eventually};

const JOB: &str = r#"variable "name" {}
job "NAME" {
  meta { team = var.name }
  group "g" {
    count = 2
    scaling { max = 5 }
    update { min_healthy_time = "0s" }
    service { name = "NAME" }
    task "t" {
      driver = "mock_driver"
      config { run_for = "1h" }
      action "a" { command = "/bin/true" }
      action "b" { command = "/bin/true" }
    }
  }
}
"#;

/// Creates two objects of each other kind.
const OBJECTS: &str = r#"
echo 'node { policy = "read" }' >rules.hcl
for name in one two; do
  tumen namespace apply $name
  tumen var put $name a=b
  tumen acl policy apply $name rules.hcl
  tumen acl role create -name=$name -policy=$name
  tumen acl token create -policy=$name
  tumen volume create - <<<"name = \"$name\""
  tumen operator api -X PUT /v1/quota <<<"{\"Name\": \"$name\", \"Limits\": [{}]}"
  tumen acl auth-method create -name=$name -type=JWT -max-token-ttl=1h -token-locality=local \
    -config='{"JWKSURL": "http://127.0.0.1:1/keys"}'
  tumen acl binding-rule create -auth-method=$name -bind-type=management
done
tumen job eval -detach one
tumen operator root keyring rotate -now"#;

/// The items of a list, and the token of the next page.
fn list(agent: &Agent, path: &str, query: &[&str]) -> (Vec<Value>, String) {
    let mut path = path.to_owned();
    for (name, value) in query.iter().map(|pair| pair.split_once('=').unwrap()) {
        let separator = if path.contains('?') { '&' } else { '?' };
        path += &format!("{separator}{name}={}", encoded(value));
    }
    let response = agent.request("GET", &path, "").unwrap();
    let items = serde_json::from_str(&response.body);
    let items = items.unwrap_or_else(|_| panic!("{path}: {response:?}"));
    let next = response.header("X-Nomad-NextToken").unwrap_or_default();
    (items, next.to_owned())
}

#[test]
fn every_list_is_filtered_paged_and_reversed() {
    let agent = Agent::with_acl("");
    let get = |path: &str, query: &[&str]| list(&agent, path, query);
    for name in ["one", "two"] {
        agent.submit_with(&JOB.replace("NAME", name), &format!("name={name}"));
    }
    agent.shell(OBJECTS);
    eventually("the jobs are deployed", || {
        let done = get("/v1/deployments", &["filter=Status == successful"]).0;
        let instances = ["one", "two"].map(|name| get(&format!("/v1/service/{name}"), &[]).0.len());
        (done.len() == 2 && instances == [2, 2]).then_some(())
    });
    let node = get("/v1/nodes", &[]).0[0]["ID"].clone();
    let of_node = format!("/v1/node/{}/allocations", node.as_str().unwrap());
    for (path, field) in [
        ("/v1/acl/auth-methods", "Name"),
        ("/v1/acl/binding-rules", "ID"),
        ("/v1/acl/policies", "Name"),
        ("/v1/acl/roles", "ID"),
        ("/v1/acl/tokens", "AccessorID"),
        ("/v1/allocations", "ID"),
        ("/v1/deployments", "ID"),
        ("/v1/job/one/actions", "Name"),
        ("/v1/job/one/allocations", "ID"),
        ("/v1/job/one/evaluations", "ID"),
        ("/v1/job/one/services", "ID"),
        ("/v1/jobs", "ID"),
        ("/v1/jobs/statuses", "ID"),
        ("/v1/namespaces", "Name"),
        ("/v1/node/pool/all/jobs", "ID"),
        ("/v1/node/pools", "Name"),
        ("/v1/operator/keyring/keys", "KeyID"),
        ("/v1/quota-usages", "Name"),
        ("/v1/quotas", "Name"),
        ("/v1/scaling/policies", "ID"),
        ("/v1/service/one", "ID"),
        ("/v1/vars", "Path"),
        ("/v1/volumes?type=host", "ID"),
        (&of_node, "ID"),
    ] {
        let ids = |query: &[&str]| {
            let (items, next) = get(path, query);
            let ids = items.iter().map(|item| item[field].clone());
            (ids.collect::<Vec<_>>(), next)
        };
        // Objects that the scheduler adds meanwhile come last.
        let (all, _) = ids(&["per_page=100"]);
        assert!(all.len() > 1, "{path}");
        let (first, next) = ids(&["per_page=1"]);
        let next = format!("next_token={next}");
        let (second, _) = ids(&["per_page=1", &next]);
        assert_eq!([first, second].concat(), all[..2], "{path}");
        let (reversed, _) = ids(&["reverse=true", &next]);
        assert_eq!(reversed, [&all[1], &all[0]].map(Value::clone), "{path}");
        let filter = format!("filter={field} == {}", all[1]);
        assert_eq!(ids(&[&filter]).0, all[1..2], "{path}");
    }

    let services = |query: &[&str]| get("/v1/services", query).0[0]["Services"].clone();
    let second = serde_json::json!([{"ServiceName": "two", "Tags": []}]);
    assert_eq!(services(&["filter=JobID == two"]), second);
    assert_eq!(services(&["per_page=1", "reverse=true"]), second);
    let (jobs, _) = get("/v1/node/pool/default/jobs", &["meta=true"]);
    assert_eq!(jobs[0]["Meta"]["team"], "one");

    for (context, list) in [
        ("scaling_policy", "/v1/scaling/policies"),
        ("host_volumes", "/v1/volumes?type=host"),
    ] {
        let id = get(list, &[]).0[0]["ID"].clone();
        let request = serde_json::json!({"Context": context, "Prefix": id});
        let found = agent.shell(&format!("tumen operator api /v1/search <<<'{request}'"));
        assert!(found.contains(&format!("[{id}]")), "{found}");
    }

    let paged = agent.ok(&["node", "pool", "jobs", "-per-page=1", "default"]);
    let next = "tumen node pool jobs -per-page 1 -page-token default.two default\n";
    assert!(paged.ends_with(next), "{paged}");
    let volumes = |flag: &str| agent.ok(&["volume", "status", flag]).contains("mkdir");
    assert!(volumes("-node-pool=default") && !volumes("-node-pool=x") && !volumes("-node=x"));
    let source = agent.run(&["job", "inspect", "-hcl", "-with-vars", "two"]);
    assert_eq!(String::from_utf8(source.stderr).unwrap(), "-var=name=two\n");
    let volume = get("/v1/volumes?type=host", &[]).0[0]["ID"].clone();
    let path = format!("/v1/volume/host/{}", volume.as_str().unwrap());
    let deleted = agent.ok(&["operator", "api", "-X", "DELETE", &path]);
    assert!(deleted.starts_with("{\"Index\":"), "{deleted}");
}
