//! Tests secure clusters of several machines: containers with an sshd each.

use std::io::Write as _;
use std::process::{Command, Stdio};

use tumen_test_support::require;

use super::machine::{Keys, Machine};
use crate::harness::{TUMEN, eventually};

/// A word in a job, by which it is found in packets.
const MARK: &str = "mark-in-the-job-of-this-test";
const JOB: &str = r#"
job "marked" {
  meta {
    word = "mark-in-the-job-of-this-test"
  }
  group "g" {
    task "t" {
      driver = "exec"
      config {
        command = "/bin/true"
      }
    }
  }
}
"#;
#[test]
fn machines_join_over_ssh_and_no_packet_is_plain() {
    require!(Docker, Ssh);
    let keys = Keys::new();
    let names = ["machine-first", "machine-second", "machine-third"];
    let [first, second, third] = names.map(|name| Machine::start(name, &keys));
    first.copy(TUMEN, "/usr/local/bin/tumen");
    first.start_program("tcpdump -i any -p -U -Z root -w /run/packets portrange 4646-4648");
    eventually("packets are recorded", || {
        first
            .try_run(&["test", "-s", "/run/packets"])
            .0
            .then_some(())
    });

    first.start_program("tumen agent -server -secure -data-dir=/var/lib/tumen >/run/log 2>&1");
    eventually("variables can be written", || {
        let list = ["tumen", "operator", "join-token", "list"];
        first.try_run(&list).0.then_some(())
    });
    let (added, said) = first.add(&format!("root@{}", second.ip()), &[]);
    assert!(
        added,
        "{said}{}",
        second.try_run(&["cat", "/var/log/tumen.log"]).1
    );
    assert!(said.contains("machine-second is ready: node "), "{said}");
    assert!(said.contains("does not run systemd"), "{said}");
    let (added, said) = first.add(&format!("root@{}", third.ip()), &["-role=server"]);
    assert!(
        added,
        "{said}{}",
        third.try_run(&["cat", "/var/log/tumen.log"]).1
    );
    assert!(said.contains("machine-third is ready: a server"), "{said}");
    let tokens = first.run(&["tumen", "operator", "join-token", "list"]);
    assert_eq!(
        tokens.lines().count(),
        1,
        "unused tokens are left: {tokens}"
    );

    // It can be run again, and says what is wrong.
    let (again, said) = first.add(&format!("root@{}", second.ip()), &[]);
    assert!(again && said.contains("is a member already"), "{said}");
    let (reached, said) = first.add("root@127.0.0.1", &["-p=1"]);
    assert!(!reached && said.contains("Connection refused"), "{said}");

    // The commands of the first machine are not encrypted: they show what the packets would contain.
    let mut run = Command::new("docker")
        .args([
            "exec", "-i", &first.0, "tumen", "job", "run", "-detach", "-",
        ])
        .stdin(Stdio::piped())
        .spawn()
        .unwrap();
    run.stdin.take().unwrap().write_all(JOB.as_bytes()).unwrap();
    assert!(run.wait().unwrap().success());
    eventually("the third machine has the job", || {
        let job = third.api("/v1/job/marked?stale")?;
        (job["Meta"]["word"] == MARK).then_some(())
    });
    eventually("the plain request was recorded", || {
        first.packets(4646).contains(MARK).then_some(())
    });
    for port in [4647, 4648] {
        let packets = first.packets(port);
        assert!(packets.len() > 10_000, "port {port}: {packets}");
        for word in [MARK, "machine-", "marked", "global"] {
            assert!(!packets.contains(word), "port {port} has `{word}`");
        }
    }

    // A removed node is refused, and can join again.
    let id = first.api("/v1/nodes").unwrap()[0]["ID"]
        .as_str()
        .unwrap()
        .to_string();
    first.run(&["tumen", "node", "remove", "-force", &id]);
    eventually("the node is refused", || {
        let log = second.try_run(&["cat", "/var/log/tumen.log"]).1;
        log.contains("the agent was removed from the cluster")
            .then_some(())
    });
    assert_eq!(first.api("/v1/nodes").unwrap(), serde_json::json!([]));
    let (added, said) = first.add(&format!("root@{}", second.ip()), &[]);
    assert!(
        added && said.contains("machine-second is ready: node "),
        "{said}"
    );
}
