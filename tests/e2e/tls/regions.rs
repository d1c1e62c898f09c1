//! Two regions with certificates of one CA, each with a server and a client.

use rustix::process::Signal;
use serde_json::json;

use super::certificates::Certificates;
use crate::harness::{Agent, User, eventually};

const JOB: &str = r#"
job "hello" {
  multiregion {
    strategy {
      max_parallel = 1
    }
    region "global" {}
    region "eu" {
      count = 2
    }
  }
  update {
    min_healthy_time = "100ms"
  }
  group "g" {
    count = 0
    task "t" {
      driver = "raw_exec"
      config {
        command = "/bin/sh"
        args    = ["-c", "echo hello from $NOMAD_REGION; exec sleep 600"]
      }
      resources {
        cpu    = 10
        memory = 10
      }
    }
  }
}
"#;

fn config(made: &Certificates, region: &str, role: &str) -> String {
    let tls = made.block(role, "rpc = true\n verify_server_hostname = true");
    let tls = tls.replace("global-", &format!("{region}-"));
    format!("region = \"{region}\"\n{tls}")
}

/// Starts a server and a client.
fn region(made: &Certificates, name: &str) -> Vec<Agent> {
    let mut all = Agent::cluster(1);
    for (agent, role) in all.iter_mut().zip(["server", "client"]) {
        agent.start(&config(made, name, role));
    }
    all
}

#[test]
fn commands_reach_another_region() {
    let made = Certificates::new();
    for role in ["-server", "-client"] {
        let created = made.run(&["tls", "cert", "create", role, "-region=eu"]);
        assert!(created.status.success());
    }
    let (home, mut eu) = (region(&made, "global"), region(&made, "eu"));
    for client in [&home[1], &eu[1]] {
        eventually("the node is ready", || User::plain(client).has_ready_node());
    }
    let (user, at_server) = (User::plain(&home[1]), User::plain(&home[0]));
    let unknown = user.refused(&["node", "status", "-region=eu"]);
    assert!(unknown.contains("No path to region"), "{unknown}");
    for (from, to) in [(&user, &eu[0]), (&at_server, &eu[1])] {
        let refused = from.refused(&["server", "join", &to.serf.to_string()]);
        assert!(
            refused.contains("only servers can join another region"),
            "{refused}"
        );
    }
    at_server.ok(&["server", "join", &eu[0].serf.to_string()]);
    at_server.ok(&["server", "join", &eu[0].rpc.to_string()]);
    assert_eq!(user.try_api("/v1/regions"), Some(json!(["eu", "global"])));
    let members = user.ok(&["server", "members"]);
    assert_eq!(members.matches("alive   true").count(), 2, "{members}");

    let job = home[0].path("job.hcl");
    std::fs::write(&job, JOB).unwrap();
    let job = job.to_str().unwrap();
    let plan = String::from_utf8(user.run(&["job", "plan", job]).stdout).unwrap();
    let (first, second) = plan.split_once("Region: \"eu\"").unwrap();
    assert!(
        first.contains("(1 create)") && second.contains("(2 create)"),
        "{plan}"
    );
    let ran = user.ok(&["job", "run", job]);
    assert!(ran.contains("successful, 2/2 healthy"), "{ran}");

    // Streams and WebSockets: from a client through two servers to another client.
    eventually("the task has written its log", || {
        let logs = user.ok(&["alloc", "logs", "-region=eu", "-job", "hello"]);
        (logs == "hello from eu\n").then_some(())
    });
    let exec = [
        "alloc",
        "exec",
        "-region=eu",
        "-i=false",
        "-t=false",
        "-job",
        "hello",
    ];
    let output = user.ok(&[&exec[..], &["/bin/echo", "exec"]].concat());
    assert_eq!(output, "exec\n");

    // A server remembers the other regions, although none is in its configuration.
    home[0].signal(Signal::STOP);
    eu[0].start(&config(&made, "eu", "server"));
    let known = eventually("it has started", || {
        User::plain(&eu[0]).try_api("/v1/regions")
    });
    home[0].signal(Signal::CONT);
    assert_eq!(known, json!(["eu", "global"]));
    eventually("the region is back", || user.try_api("/v1/jobs?region=eu"));
    user.ok(&["job", "stop", "-global", "-purge", "hello"]);
    assert_eq!(user.try_api("/v1/jobs?region=eu"), Some(json!([])));
    for client in [&home[1], &eu[1]] {
        eventually("its tasks have ended", || {
            let allocs = User::plain(client).try_api("/v1/allocations")?;
            let mut allocs = allocs.as_array()?.iter();
            allocs
                .all(|alloc| alloc["ClientStatus"] != "running")
                .then_some(())
        });
    }
}
