//! Looks for secrets wherever a secure agent shows or stores something.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use super::secure::token;
use crate::harness::{Agent, Role, User, eventually, healthy_at_once};

/// In a variable that the job below reads.
const SECRET: &str = "canary-of-a-variable";

const JOB: &str = r#"
job "canary" {
  group "g" {
    task "t" {
      driver = "raw_exec"
      config {
        command = "/bin/sleep"
        args    = ["600"]
      }
      identity {
        env  = true
        file = true
      }
      template {
        data        = "PASSWORD={{ with nomadVar \"nomad/jobs/canary\" }}{{ .password }}{{ end }}"
        destination = "secrets/env"
        env         = true
      }
      resources {
        cpu    = 10
        memory = 10
      }
    }
  }
}
"#;

const READER: &str = "namespace \"default\" {\n policy = \"read\"\n}\nagent {\n policy = \"read\"\n}\n\
                      node {\n policy = \"read\"\n}";

/// The files below a directory that every user of the machine can read.
fn public_files(dir: &Path, found: &mut Vec<String>) {
    let mode = |path: &Path| {
        std::fs::symlink_metadata(path)
            .unwrap()
            .permissions()
            .mode()
    };
    if mode(dir) & 0o001 == 0 {
        return;
    }
    for entry in std::fs::read_dir(dir).unwrap() {
        let entry = entry.unwrap();
        let path = entry.path();
        if entry.file_type().unwrap().is_dir() {
            public_files(&path, found);
        } else if mode(&path) & 0o004 != 0 {
            found.push(path.display().to_string());
        }
    }
}

/// The arguments of all processes.
fn arguments() -> String {
    let processes = std::fs::read_dir("/proc").unwrap().flatten();
    let read = |process: std::fs::DirEntry| std::fs::read(process.path().join("cmdline")).ok();
    let all: Vec<u8> = processes.filter_map(read).flatten().collect();
    String::from_utf8_lossy(&all).into_owned()
}

#[test]
fn secrets_stay_where_they_belong() {
    let mut agent = Agent::new(Role::Server);
    let settings = "secure = true\nlog_level = \"trace\"\nclient {\n enabled = true\n}\nacl {\n enabled = true\n}";
    agent.start(settings);
    let anybody = User::plain(&agent);
    let created = eventually("there is a first token", || {
        let ran = anybody.run(&["operator", "api", "-X=PUT", "/v1/acl/bootstrap"]);
        serde_json::from_slice::<serde_json::Value>(&ran.stdout).ok()
    });
    let management = created["SecretID"].as_str().unwrap().to_owned();
    let admin = anybody.and("NOMAD_TOKEN", &management);
    eventually("the node is ready", || admin.has_ready_node());
    let join_token = token(&admin, &[]);
    let policy = agent.path("reader.hcl");
    std::fs::write(&policy, READER).unwrap();
    admin.ok(&["acl", "policy", "apply", "reader", policy.to_str().unwrap()]);
    let made = admin.ok(&["acl", "token", "create", "-policy=reader", "-json"]);
    let made: serde_json::Value = serde_json::from_str(&made).unwrap();
    let reader = anybody.and("NOMAD_TOKEN", made["SecretID"].as_str().unwrap());
    let password = format!("password={SECRET}");
    admin.ok(&["var", "put", "nomad/jobs/canary", &password]);
    let job = agent.path("job.hcl");
    std::fs::write(&job, healthy_at_once(JOB)).unwrap();
    admin.ok(&["job", "run", job.to_str().unwrap()]);

    let allocs = reader.try_api("/v1/job/canary/allocations").unwrap();
    let alloc = allocs[0]["ID"].as_str().unwrap();
    let secrets = agent.path(&format!("data/alloc/{alloc}/t/secrets"));
    let identity = std::fs::read_to_string(secrets.join("nomad_token")).unwrap();
    assert!(
        std::fs::read_to_string(secrets.join("env"))
            .unwrap()
            .contains(SECRET)
    );
    let keys = std::fs::read_to_string(agent.path("data/tls/authority.pem")).unwrap();
    let key = keys.lines().rev().nth(1).unwrap().to_owned();
    let gossip = std::fs::read_to_string(agent.path("data/tls/encrypt")).unwrap();
    let gossip = gossip.lines().next().unwrap();
    let all = [SECRET, &management, &join_token, &identity, &key, gossip];
    let check = |place: &str, text: &str, known: &[&str]| {
        for secret in all.iter().filter(|secret| !known.contains(secret)) {
            assert!(!text.contains(*secret), "{place} shows {secret}");
        }
    };

    check("the log", &agent.log(), &[]);
    check("the arguments of a process", &arguments(), &[]);
    for path in [
        "/v1/job/canary".to_owned(),
        "/v1/jobs".to_owned(),
        "/v1/nodes".to_owned(),
        "/v1/agent/self".to_owned(),
        "/v1/metrics".to_owned(),
        format!("/v1/allocation/{alloc}"),
    ] {
        check(&path, &reader.ok(&["operator", "api", &path]), &[]);
    }
    for path in [
        "/v1/var/nomad/jobs/canary",
        "/v1/acl/tokens",
        "/v1/operator/snapshot",
        "/v1/operator/join-tokens",
        &format!("/v1/client/fs/cat/{alloc}?path=t/secrets/env"),
    ] {
        let refused = reader.refused(&["operator", "api", path]);
        assert!(refused.contains("Permission denied"), "{path}: {refused}");
    }
    let nobody = anybody.refused(&["job", "inspect", "canary"]);
    assert!(nobody.contains("Permission denied"), "{nobody}");
    // Not even managers read what only servers need.
    let ca = eventually("the CA is stored", || {
        let stored = admin.try_api("/v1/vars?prefix=nomad/secure/authorities/")?;
        Some(stored[0]["Path"].as_str()?.to_owned())
    });
    let refused = admin.refused(&["operator", "api", &format!("/v1/var/{ca}")]);
    assert!(refused.contains("Permission denied"), "{refused}");

    let mut public = Vec::new();
    public_files(&agent.path("data"), &mut public);
    public.retain(|path| std::fs::metadata(path).unwrap().len() > 0);
    assert_eq!(public, [""; 0]);

    // A snapshot contains the tokens for the API, and nothing else in plain text.
    let snapshot = agent.path("state.snap");
    admin.ok(&["operator", "snapshot", "save", snapshot.to_str().unwrap()]);
    let unpacked = Command::new("tar")
        .arg("-xzOf")
        .arg(&snapshot)
        .output()
        .unwrap();
    assert!(unpacked.status.success() && !unpacked.stdout.is_empty());
    let text = String::from_utf8_lossy(&unpacked.stdout);
    check("a snapshot", &text, &[]);
    admin.ok(&["job", "stop", "-purge", "canary"]);
}
