//! Runs the example jobs of the other drivers.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};

use tumen_test_support::require;

use super::with_client;
use crate::harness::docker::docker;
use crate::harness::http::get;
use crate::harness::process::release;
use crate::harness::{Agent, Process, Role, eventually, example};

fn succeeds(program: &str, args: &[&str]) -> bool {
    let ran = Command::new(program)
        .args(args)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status();
    ran.is_ok_and(|status| status.success())
}

#[test]
fn an_isolated_process_runs() {
    require!(Root);
    let agent = Agent::ready(Role::Both, "");
    agent.deploy(&example("exec.nomad.hcl"));
    let alloc = agent.running("clock");
    let script = "id -un; until test -s /local/now; do sleep 0.1; done";
    let seen = agent.ok(&["alloc", "exec", &alloc, "sh", "-c", script]);
    assert_eq!(seen, "nobody\n");
    eventually("its file is there", || {
        let ran = agent.run(&["alloc", "fs", &alloc, "tick/local/now"]);
        (ran.status.success() && !ran.stdout.is_empty()).then_some(())
    });
    agent.ok(&["job", "stop", "clock"]);
}

/// The exit code of a script is the status of its check.
#[test]
fn scripts_check_tasks() {
    require!(Docker);
    let check = |name: &str, code: u32| {
        format!(
            "check {{\n name = \"{name}\"\n type = \"script\"\n command = \"/bin/sh\"\n \
             args = [\"-c\", \"echo $NOMAD_TASK_NAME; exit {code}\"]\n interval = \"1s\"\n \
             timeout = \"5s\"\n}}\n"
        )
    };
    let checks = [("a", 0), ("b", 1), ("c", 2)].map(|(name, code)| check(name, code));
    let agent = Agent::ready(Role::Both, "");
    agent.submit(&format!(
        "job \"checked\" {{\n group \"g\" {{\n service {{\n name = \"checked\"\n \
         provider = \"nomad\"\n {} }}\n task \"t\" {{\n driver = \"docker\"\n config {{\n \
         image = \"local/busybox:1\"\n command = \"sleep\"\n args = [\"1000\"]\n }}\n \
         kill_timeout = \"1s\"\n resources {{\n memory = 16\n }}\n }}\n }}\n}}\n",
        checks.concat()
    ));
    let alloc = agent.running("checked");
    let seen = eventually("all checks have run", || {
        let results = agent.api(&format!("/v1/client/allocation/{alloc}/checks"));
        let results: Vec<_> = results.as_object()?.values().cloned().collect();
        let text = |r: &serde_json::Value, key: &str| r[key].as_str().unwrap_or("").to_string();
        let mut seen: Vec<String> = results
            .iter()
            .map(|r| {
                format!(
                    "{} {} {}",
                    text(r, "Check"),
                    text(r, "Status"),
                    text(r, "Output")
                )
            })
            .collect();
        seen.sort();
        seen.iter()
            .all(|line| !line.contains("pending"))
            .then_some(seen)
    });
    assert_eq!(seen, ["a success t\n", "b warning t\n", "c failure t\n"]);
}

#[test]
fn a_java_class_runs() {
    require!(Root, Java);
    let classes = tempfile::tempdir().unwrap();
    std::fs::set_permissions(classes.path(), PermissionsExt::from_mode(0o755)).unwrap();
    let source = classes.path().join("Hello.java");
    let program = "class Hello { public static void main(String[] names) {
        System.out.println(\"hello, \" + names[0] + \" from \" + System.getProperty(\"user.name\")); } }";
    std::fs::write(&source, program).unwrap();
    assert!(succeeds("javac", &[source.to_str().unwrap()]));
    let path = classes.path().display();
    let volume = format!("host_volume \"classes\" {{\n    path = \"{path}\"\n  }}");
    let agent = with_client(&volume);
    agent.submit(&example("java.nomad.hcl"));
    let alloc = agent.alloc("hello", "complete");
    let log = agent.ok(&["alloc", "logs", alloc["ID"].as_str().unwrap()]);
    assert_eq!(log, "hello, world from nobody\n");
}

/// A podman service with its own images and socket, which ends when it is dropped.
struct Podman {
    _service: Process,
    dir: tempfile::TempDir,
}

impl Podman {
    fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        // Podman's own defaults exceed the limits of some machines.
        let config =
            "[containers]\ndefault_ulimits = [\"nofile=1024:1024\", \"nproc=1024:1024\"]\n";
        std::fs::write(dir.path().join("containers.conf"), config).unwrap();
        let socket = format!("unix://{}", dir.path().join("podman.sock").display());
        let mut command = Self::command(dir.path());
        command.args(["system", "service", "--time=0", &socket]);
        let _service = Process::with_log(&mut command, dir.path().join("podman.log"));
        let podman = Self { _service, dir };
        eventually("podman listens", || podman.socket().exists().then_some(()));
        podman
    }

    fn command(dir: &Path) -> Command {
        let mut command = Command::new("podman");
        command
            .args(["--storage-driver", "vfs", "--root"])
            .arg(dir.join("root"))
            .arg("--runroot")
            .arg(dir.join("run"))
            .env("CONTAINERS_CONF", dir.join("containers.conf"))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        command
    }

    fn socket(&self) -> std::path::PathBuf {
        self.dir.path().join("podman.sock")
    }

    /// Copies an image from Docker.
    fn load(&self, image: &str, name: &str) {
        let archive = self.dir.path().join("image.tar");
        docker(&["save", image, "-o", archive.to_str().unwrap()]);
        let run = |args: &[&str]| Self::command(self.dir.path()).args(args).status().unwrap();
        assert!(run(&["load", "-i", archive.to_str().unwrap()]).success());
        assert!(run(&["tag", image, name]).success());
    }
}

impl Drop for Podman {
    fn drop(&mut self) {
        Self::command(self.dir.path())
            .args(["rm", "-af"])
            .status()
            .ok();
        release(&self.dir);
    }
}

#[test]
fn a_container_of_podman_runs() {
    require!(Root, Podman, Docker);
    let podman = Podman::start();
    podman.load("local/busybox:1", "docker.io/library/busybox:1");
    let socket = podman.socket().display().to_string();
    let plugin = format!(
        "plugin \"nomad-driver-podman\" {{\n  config {{\n    socket_path = \"unix://{socket}\"\n  }}\n}}"
    );
    let agent = Agent::ready(Role::Both, &plugin);
    let job = example("podman.nomad.hcl");
    serves_files(&agent, &job);
    let bridged = job
        .replace("network_mode = \"host\"", "")
        .replace("network {", "network {\nmode = \"bridge\"");
    serves_files(&agent, &bridged);
}

fn serves_files(agent: &Agent, job: &str) {
    agent.deploy(job);
    let alloc = agent.running("files");
    let seen = agent.ok(&[
        "alloc",
        "exec",
        &alloc,
        "sh",
        "-c",
        "echo $NOMAD_TASK_NAME > /local/x; echo ok",
    ]);
    assert_eq!(seen, "ok\n");
    let service = eventually("the service is registered", || {
        Some(agent.api("/v1/service/files")).filter(|found| found[0].is_object())
    });
    let address = format!(
        "{}:{}",
        service[0]["Address"].as_str().unwrap(),
        service[0]["Port"]
    );
    eventually("it serves the file", || get(&format!("http://{address}/x")));
    agent.end("files");
}
