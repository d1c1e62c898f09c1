//! Tests tasks that use Vault with a mock of it, which makes users of a database on demand.

use super::config;
use crate::harness::{Agent, eventually};
use crate::mocks::vault::VaultServer;

const SERVICE: &str = r#"
job "app" {
  group "g" {
    task "t" {
      driver = "raw_exec"
      vault {
        role = "app"
      }
      secret "db" {
        provider = "vault"
        path     = "kv/db"
      }
      template {
        destination = "local/user"
        data        = "{{ with secret \"database/creds/app\" }}{{ .Data.username }}{{ end }}"
      }
      env {
        PORT = "${secret.db.port}"
      }
      config {
        command = "/bin/sh"
        args    = ["-c", "echo $VAULT_TOKEN $(cat secrets/vault_token local/user) $PORT; exec sleep 1000"]
      }
    }
  }
}
"#;

/// A token that Vault no longer renews is replaced, and the task restarts with the new one.
#[test]
fn a_task_gets_another_token_when_its_own_ends() {
    let vault = VaultServer::start(4);
    let agent = Agent::dev(&config(&vault.address, ""));
    agent.submit(SERVICE);
    let alloc = agent.alloc("app", "running");
    let id = alloc["ID"].as_str().unwrap().to_string();
    let line = |n: usize| {
        eventually("the task prints a line", || {
            let output = String::from_utf8(agent.run(&["alloc", "logs", &id]).stdout).unwrap();
            output.lines().nth(n).map(str::to_string)
        })
    };
    let first = line(0);
    let words: Vec<&str> = first.split(' ').collect();
    assert!(words[0].starts_with("hvs."), "{first}");
    assert_eq!(words[1], format!("{}user-2", words[0]), "{first}");
    assert_eq!(words[2], "5432", "{first}");
    eventually("the token is renewed", || {
        let renewed = "PUT /v1/auth/token/renew-self".to_string();
        vault.requests().contains(&renewed).then_some(())
    });
    vault.revoke_tokens();
    let second = line(1);
    assert_ne!(second.split(' ').next(), Some(words[0]));
}

/// The reason why a task cannot log in is in its events.
#[test]
fn a_task_that_may_not_log_in_says_why() {
    let vault = VaultServer::start(3600);
    let agent = Agent::dev(&config(&vault.address, ""));
    agent.submit(&SERVICE.replace("role = \"app\"", "role = \"other\""));
    eventually("the reason is shown", || {
        let allocs = agent.api("/v1/job/app/allocations").to_string();
        allocs.contains("could not be found").then_some(())
    });
}
