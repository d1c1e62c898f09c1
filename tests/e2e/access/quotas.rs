//! Tests quotas with the real program.

use crate::harness::{Agent, eventually};

const JOB: &str = "job \"NAME\" {\n  group \"g\" {\n    task \"t\" {\n      driver = \"raw_exec\"\n      \
                   config {\n        command = \"/bin/sleep\"\n        args = [\"1000000\"]\n      }\n      \
                   resources {\n        cpu = 50\n        memory = 300\n      }\n    }\n  }\n}\n";

#[test]
fn a_job_goes_on_when_its_quota_has_room() {
    let agent = Agent::dev("");
    let spec = include_str!("../../../examples/team.quota.hcl");
    std::fs::write(agent.path("quota.hcl"), spec).unwrap();
    agent.ok(&["quota", "apply", "quota.hcl"]);
    agent.ok(&["namespace", "apply", "-quota=team-a", "team-a"]);
    let run = |name: &str| {
        std::fs::write(agent.path("job.hcl"), JOB.replace("NAME", name)).unwrap();
        agent.ok(&["job", "run", "-detach", "-namespace=team-a", "job.hcl"]);
    };
    let runs = |name: &str| {
        let path = format!("/v1/job/{name}/allocations?namespace=team-a");
        eventually("the job runs", || {
            (agent.api(&path)[0]["ClientStatus"] == "running").then_some(())
        });
    };
    run("one");
    runs("one");
    run("two");
    let limit = "memory exhausted (600 needed > 512 limit)";
    eventually("the second job waits", || {
        let why = agent.ok(&["why", "-namespace=team-a", "two"]);
        // Long lines are wrapped.
        let words: Vec<&str> = why.split_whitespace().collect();
        words.join(" ").contains(limit).then_some(())
    });
    let status = agent.ok(&["quota", "status", "team-a"]);
    assert!(
        status.contains("300 / 512") && status.contains("1 / 2"),
        "{status}"
    );
    let refused = agent.run(&["quota", "delete", "team-a"]);
    let error = String::from_utf8(refused.stderr).unwrap();
    assert!(error.contains("is used by namespace \"team-a\""), "{error}");

    agent.ok(&["job", "stop", "-detach", "-namespace=team-a", "one"]);
    runs("two");
}
