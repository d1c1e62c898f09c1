//! Tests pulling images from registries: with a password, without a response, and with a rate
//! limit.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::process::Command;
use std::thread;

use serde_json::Value;
use tumen_test_support::{free_ports, require};

use super::with_docker;
use crate::harness::docker::docker;
use crate::harness::{Agent, Process, Role, eventually};

/// Debian's `docker-registry` on a free port, with the user `tester` and the password `secret`.
struct Registry {
    _process: Process,
    port: u16,
    _dir: tempfile::TempDir,
}

impl Registry {
    fn start() -> Self {
        let (dir, [port]) = (tempfile::tempdir().unwrap(), free_ports());
        let users = "tester:$2y$05$yQ9E0sNZfRXoFt1oVPEzNe4uzCWD4Kv5M61Hp46ftysI7Qfw4OaXK\n";
        std::fs::write(dir.path().join("users"), users).unwrap();
        let config = format!(
            "version: 0.1\nlog:\n  level: error\nstorage:\n  filesystem:\n    rootdirectory: {root}/data\n\
             http:\n  addr: 127.0.0.1:{port}\nauth:\n  htpasswd:\n    realm: test\n    path: {root}/users\n",
            root = dir.path().display()
        );
        let file = dir.path().join("config.yml");
        std::fs::write(&file, config).unwrap();
        let mut command = Command::new("docker-registry");
        command.arg("serve").arg(&file);
        let registry = Self {
            _process: Process::with_log(&mut command, dir.path().join("registry.log")),
            port,
            _dir: dir,
        };
        eventually("the registry listens", || {
            std::net::TcpStream::connect(("127.0.0.1", port)).ok()
        });
        registry
    }

    fn image(&self, tag: &str) -> String {
        format!("127.0.0.1:{}/tools/box:{tag}", self.port)
    }

    /// Pushes an image, and removes it from the engine.
    fn push(&self, config: &std::path::Path) {
        let image = self.image("1");
        docker(&["tag", "local/busybox:1", &image]);
        let config = config.to_str().unwrap();
        let pushed = Command::new("docker")
            .args(["--config", config, "push", &image])
            .output();
        let pushed = pushed.unwrap();
        let stderr = String::from_utf8_lossy(&pushed.stderr);
        assert!(pushed.status.success(), "{stderr}");
        docker(&["rmi", &image]);
    }

    /// Writes a Docker configuration with the password.
    fn login(&self, dir: &std::path::Path) {
        // base64 of `tester:secret`.
        let auth = format!(
            "{{\"auths\": {{\"127.0.0.1:{}\": {{\"auth\": \"dGVzdGVyOnNlY3JldA==\"}}}}}}",
            self.port
        );
        std::fs::write(dir.join("config.json"), auth).unwrap();
    }
}

fn job(image: &str, auth: &str) -> String {
    format!(
        "job \"pull\" {{\n  group \"g\" {{\n    restart {{\n      attempts = 0\n      mode     = \"fail\"\n    }}\n    \
         reschedule {{\n      attempts  = 0\n      unlimited = false\n    }}\n    task \"t\" {{\n      driver = \"docker\"\n      \
         config {{\n        image   = \"{image}\"\n        command = \"/bin/sleep\"\n        args    = [\"1000\"]\n        \
         {auth}\n      }}\n      kill_timeout = \"1s\"\n      resources {{\n        cpu    = 50\n        memory = 32\n      \
         }}\n    }}\n  }}\n}}\n"
    )
}

fn events(alloc: &Value) -> String {
    let events = alloc["TaskStates"]["t"]["Events"]
        .as_array()
        .cloned()
        .unwrap_or_default();
    let shown = events
        .iter()
        .map(|e| format!("{} {}", e["Type"], e["DisplayMessage"]));
    shown.collect::<Vec<_>>().join("\n")
}

/// The task events after a failed pull of `image`.
fn failure(agent: &Agent, image: &str) -> String {
    agent.submit(&job(image, ""));
    let failed = agent.alloc("pull", "failed");
    agent.ok(&["job", "stop", "-purge", "pull"]);
    events(&failed)
}

#[test]
fn images_are_pulled_with_credentials_of_the_job_or_docker() {
    require!(Docker, DockerRegistry);
    let registry = Registry::start();
    let home = tempfile::tempdir().unwrap();
    registry.login(home.path());
    registry.push(home.path());
    let agent = Agent::ready(Role::Both, "");
    let image = registry.image("1");
    let refused = failure(&agent, &image);
    assert!(refused.contains("Failed to pull"), "{refused}");
    assert!(refused.contains("no basic auth credentials"), "{refused}");

    let auth =
        "auth {\n          username = \"tester\"\n          password = \"secret\"\n        }";
    agent.submit(&job(&image, auth));
    let alloc = agent.alloc("pull", "running");
    assert!(
        events(&alloc).contains("Downloading image"),
        "{}",
        events(&alloc)
    );
    agent.ok(&["job", "stop", "-purge", "pull"]);
    eventually("the container is gone", || {
        agent.containers().is_empty().then_some(())
    });
    drop(agent);
    docker(&["rmi", &image]);

    // The agent's configuration names Docker's configuration file.
    let file = home.path().join("config.json");
    let agent = with_docker(&format!("auth {{ config = \"{}\" }}", file.display()));
    agent.submit(&job(&image, ""));
    agent.running("pull");
    let missing = registry.image("nope");
    let text = job(&missing, "").replace("\"pull\"", "\"other\"");
    agent.submit(&text);
    let failed = agent.alloc("other", "failed");
    assert!(
        events(&failed).contains("manifest unknown"),
        "{}",
        events(&failed)
    );
    agent.ok(&["job", "stop", "-purge", "pull"]);
    eventually("the container is gone", || {
        agent.containers().is_empty().then_some(())
    });
    drop(agent);
    docker(&["rmi", &image]);
}

/// A fake registry that sends `response` to every request, or never responds. Returns its port.
fn fake(response: Option<&'static str>) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    // The thread runs until the process ends.
    thread::spawn(move || {
        let mut silent = Vec::new();
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            match response {
                None => silent.push(stream),
                Some(response) => {
                    let mut request = [0; 4096];
                    if stream.read(&mut request).is_ok_and(|n| n > 0) {
                        stream.write_all(response.as_bytes()).ok();
                    }
                }
            }
        }
    });
    port
}

#[test]
fn rate_limits_are_reported() {
    require!(Docker);
    let body = r#"{"errors":[{"code":"TOOMANYREQUESTS","message":"You have reached your pull rate limit."}]}"#;
    let response = format!(
        "HTTP/1.1 429 Too Many Requests\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\
         Connection: close\r\n\r\n{body}",
        body.len()
    );
    let port = fake(Some(response.leak()));
    let agent = Agent::ready(Role::Both, "");
    let events = failure(&agent, &format!("127.0.0.1:{port}/busy:1"));
    assert!(events.contains("rate limit"), "{events}");
}

#[test]
fn a_task_is_stopped_during_the_pull() {
    require!(Docker);
    let port = fake(None);
    let agent = Agent::ready(Role::Both, "");
    agent.submit(&job(&format!("127.0.0.1:{port}/never:1"), ""));
    agent.alloc_where("pull", "it pulls", |a| {
        events(a).contains("Downloading image")
    });
    // The deployment is cancelled, so waiting for it would return an error.
    agent.ok(&["job", "stop", "-detach", "pull"]);
    let ended = agent.alloc("pull", "complete");
    assert!(
        !events(&ended).contains("Driver Failure"),
        "{}",
        events(&ended)
    );
}
