//! The archive of `operator debug`.

use crate::harness::Agent;

const JOB: &str = r#"job "with-secret" {
  type = "batch"
  group "g" {
    task "t" {
      driver = "raw_exec"
      env { PASSWORD = "hunter2" }
      config {
        command = "/bin/sh"
        args    = ["-c", "echo $PASSWORD"]
      }
    }
  }
}
"#;

#[test]
fn a_debug_archive_has_no_secrets() {
    let agent = Agent::dev("");
    agent.submit(JOB);
    let script = "tumen operator debug -duration=2s -interval=1s >&2
        tar xzf nomad-debug-*.tar.gz
        cd nomad-debug-*Z
        grep -q with-secret jobs.json
        grep -q path=/v1/jobs agent.log
        ls metrics nodes.json
        grep -rl hunter2 . || true";
    let files = agent.shell(script);
    assert_eq!(files, "nodes.json\n\nmetrics:\n0000.json\n0001.json\n");
}

#[test]
fn a_debug_archive_that_cannot_be_written_is_an_error_at_once() {
    let agent = Agent::dev("");
    let script = "timeout 60 tumen operator debug -duration=1h -output=/dev/null 2>&1 || echo $?";
    let output = agent.shell(script);
    assert!(output.contains("Error writing"), "{output}");
    assert!(output.ends_with("\n1\n"), "{output}");
}
