//! Tests that a restart of the agent changes nothing for tasks that use Vault.

use super::config;
use crate::harness::{Agent, Role, eventually};
use crate::mocks::vault::VaultServer;

const JOB: &str = r#"
job "app" {
  group "g" {
    task "t" {
      driver = "raw_exec"
      vault {
        role = "app"
      }
      template {
        destination = "local/user"
        data        = "{{ with secret \"database/creds/app\" }}{{ .Data.username }}{{ end }}"
      }
      config {
        command = "/bin/sh"
        args    = ["-c", "exec sleep 1000"]
      }
    }
  }
}
"#;

#[test]
fn a_task_keeps_its_token_and_secrets_when_the_agent_restarts() {
    let vault = VaultServer::start(3600);
    let mut agent = Agent::ready(Role::Both, &config(&vault.address, ""));
    agent.deploy(JOB);
    agent.kill();
    agent.boot();
    let count = |request: &str| vault.requests().iter().filter(|r| *r == request).count();
    eventually("the secret is renewed", || {
        (count("PUT /v1/sys/leases/renew") > 0).then_some(())
    });
    assert_eq!(count("PUT /v1/auth/jwt-nomad/login"), 1);
    assert_eq!(count("GET /v1/database/creds/app"), 1);
    let alloc = agent.running("app");
    let alloc = agent.api(&format!("/v1/allocation/{alloc}"));
    assert_eq!(alloc["TaskStates"]["t"]["Restarts"], 0);
    agent.end("app");
}
