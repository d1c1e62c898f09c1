//! Tests namespaces with the real program: separate jobs, and who sees them.

use crate::harness::{Agent, eventually};

/// Prints its namespace.
const JOB: &str = "job \"same\" {\n  type = \"batch\"\n  group \"g\" {\n    task \"t\" {\n      \
                   driver = \"raw_exec\"\n      config {\n        command = \"/bin/sh\"\n        \
                   args = [\"-c\", \"echo $NOMAD_NAMESPACE\"]\n      }\n    }\n  }\n}\n";

/// The output of the job `same` of a namespace.
fn output(agent: &Agent, namespace: &str) -> String {
    let path = format!("/v1/job/same/allocations?namespace={namespace}");
    let id = eventually("the job is complete", || {
        let allocs = agent.api(&path);
        let complete = allocs[0]["ClientStatus"] == "complete";
        complete.then(|| allocs[0]["ID"].as_str().unwrap().to_owned())
    });
    // A short id is enough, without the namespace.
    agent.ok(&["alloc", "logs", &id[..8]])
}

#[test]
fn teams_have_their_own_jobs_and_see_no_others() {
    let agent = Agent::with_acl("");
    let spec = include_str!("../../../examples/team.namespace.hcl");
    std::fs::write(agent.path("team.hcl"), spec).unwrap();
    agent.ok(&["namespace", "apply", "team.hcl"]);
    agent.ok(&["namespace", "apply", "-description=other", "team-b"]);
    assert!(agent.ok(&["namespace", "list"]).contains("team-b   other"));
    assert!(
        agent
            .ok(&["namespace", "status", "team-a"])
            .contains("docker,raw_exec")
    );

    std::fs::write(agent.path("job.hcl"), JOB).unwrap();
    for namespace in ["default", "team-a", "team-b"] {
        agent.ok(&["job", "run", "-detach", "-namespace", namespace, "job.hcl"]);
    }
    for namespace in ["default", "team-a", "team-b"] {
        assert_eq!(output(&agent, namespace).trim(), namespace);
    }
    let all = agent.ok(&["job", "status", "-namespace=*"]);
    assert_eq!(all.matches("same").count(), 3, "{all}");
    let unclear = agent.refused(&["job", "status", "-namespace=*", "same"]);
    assert!(unclear.contains("matched multiple jobs"), "{unclear}");

    std::fs::write(
        agent.path("a.hcl"),
        "namespace \"team-a\" {\n  policy = \"read\"\n}\n",
    )
    .unwrap();
    agent.ok(&["acl", "policy", "apply", "a", "a.hcl"]);
    let create = ["acl", "token", "create", "-policy=a", "-t", "{{.SecretID}}"];
    let token = format!("-token={}", agent.ok(&create).trim());
    let seen = agent.ok(&["job", "status", "-namespace=*", &token]);
    assert!(
        seen.contains("team-a") && seen.lines().count() == 2,
        "{seen}"
    );
    let seen = agent.ok(&["namespace", "list", &token]);
    assert!(!seen.contains("team-b"), "{seen}");
    // CVE-2023-3300 and CVE-2025-0937: neither does a search or a list tell of other namespaces.
    let search = format!(
        "echo '{{\"Prefix\": \"\", \"Context\": \"all\"}}' | tumen operator api {token} '/v1/search?namespace=*'"
    );
    let of_team = agent.api("/v1/job/same/allocations?namespace=team-a");
    let matches: serde_json::Value = serde_json::from_str(&agent.shell(&search)).unwrap();
    let matches = &matches["Matches"];
    assert_eq!(matches["jobs"], serde_json::json!(["same"]));
    assert_eq!(matches["allocs"], serde_json::json!([of_team[0]["ID"]]));
    assert_eq!(matches["namespaces"], serde_json::json!(["team-a"]));
    for list in [
        "jobs",
        "allocations",
        "evaluations",
        "deployments",
        "services",
        "vars",
    ] {
        let path = format!("/v1/{list}?namespace=*");
        let seen = agent.ok(&["operator", "api", &token, &path]);
        assert!(
            !seen.contains("team-b") && !seen.contains("\"Namespace\":\"default\""),
            "{list}: {seen}"
        );
        let path = format!("/v1/{list}?namespace=team-b");
        let other = agent.run(&["operator", "api", &token, &path]);
        let other = String::from_utf8(other.stdout).unwrap();
        assert!(!other.contains("team-b"), "{list}: {other}");
    }
    let denied = agent.refused(&["namespace", "delete", &token, "team-a"]);
    assert!(denied.contains("Permission denied"), "{denied}");

    agent.ok(&[
        "job",
        "stop",
        "-purge",
        "-detach",
        "-namespace=team-b",
        "same",
    ]);
    agent.ok(&["namespace", "delete", "team-b"]);
    assert_eq!(output(&agent, "team-a").trim(), "team-a");
    let gone = agent.refused(&["job", "run", "-detach", "-namespace=team-b", "job.hcl"]);
    assert!(gone.contains("nonexistent namespace \"team-b\""), "{gone}");
}

#[test]
fn a_volume_belongs_to_one_namespace() {
    let agent = Agent::dev("");
    agent.ok(&["namespace", "apply", "team"]);
    let volume = "type = \"host\"\nname = \"data\"\nnamespace = \"team\"\n";
    std::fs::write(agent.path("volume.hcl"), volume).unwrap();
    agent.ok(&["volume", "create", "volume.hcl"]);
    let refused = agent.refused(&["namespace", "delete", "team"]);
    assert!(refused.contains("has volumes"), "{refused}");

    let mount =
        "group \"g\" {\n    volume \"v\" {\n      type = \"host\"\n      source = \"data\"\n    }";
    agent.submit(&JOB.replace("group \"g\" {", mount));
    eventually("the job of another namespace waits", || {
        let why = agent.run(&["why", "same"]).stdout;
        let why = String::from_utf8(why).unwrap();
        why.contains("belongs to another namespace").then_some(())
    });
    agent.ok(&["job", "run", "-detach", "-namespace=team", "job.hcl"]);
    assert_eq!(output(&agent, "team").trim(), "team");
}
