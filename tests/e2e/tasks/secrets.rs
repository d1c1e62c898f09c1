//! Tests the secrets of tasks, and the size of the directory for them.

use tumen_test_support::{Need, are_met};

use crate::harness::{Agent, eventually};

#[test]
fn a_task_waits_for_its_secret_and_has_a_small_directory_for_files() {
    let agent = Agent::dev("");
    agent.submit(include_str!("../../../examples/secret.nomad.hcl"));
    eventually("the missing variable is named", || {
        let why = String::from_utf8(agent.run(&["why", "report"]).stdout).unwrap();
        why.contains("app/db").then_some(())
    });
    agent.ok(&["var", "put", "app/db", "user=app", "password=s3cret"]);
    let seen = agent.output("report");
    let mut lines = seen.lines();
    let url = "postgres://app:s3cret@db.example/report";
    assert_eq!(lines.next(), Some(&*format!("connect to {url}")));
    if are_met(&[Need::Mounts]) {
        assert_eq!(lines.next().map(str::trim), Some("2"));
    }
    // The file system in memory does not keep the allocation from being removed.
    let alloc = agent.alloc("report", "complete");
    let id = alloc["ID"].as_str().unwrap();
    agent.ok(&["job", "stop", "-purge", "-detach", "report"]);
    eventually("its directory is gone", || {
        agent.ok(&["system", "gc"]);
        let mounts = std::fs::read_to_string("/proc/self/mountinfo").unwrap();
        (!mounts.contains(id)).then_some(())
    });
}

/// A secret of Vault, for all tasks of the group, in a file that a template renders.
const FROM_VAULT: &str = r#"
job "vault" {
  type = "batch"
  group "g" {
    secret "db" {
      provider = "vault"
      path     = "kv/data/db"
    }
    task "t" {
      driver = "raw_exec"
      env {
        PASSWORD = "${secret.db.password}"
      }
      template {
        data        = "{{ env \"PASSWORD\" }}"
        destination = "local/${secret.db.user}"
      }
      config {
        command = "/bin/cat"
        args    = ["local/app"]
      }
    }
  }
}
"#;

#[test]
fn templates_see_secrets_and_those_of_vault_are_variables() {
    let agent = Agent::dev("");
    agent.ok(&["var", "put", "kv/db", "user=app", "password=s3cret"]);
    agent.submit(FROM_VAULT);
    assert_eq!(agent.output("vault"), "s3cret");
    let validated = agent.ok(&["job", "validate", "job.hcl"]);
    assert!(
        validated.contains("are read from the variables"),
        "{validated}"
    );
}
