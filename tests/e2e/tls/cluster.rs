//! Three servers and a client that speak mutual TLS on every port.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::Stdio;

use rustix::process::Signal;

use super::certificates::Certificates;
use crate::harness::{Agent, Role, User, eventually, healthy_at_once};

/// The example of a `tls` block, with the files of a role.
fn mutual(made: &Certificates, role: &str) -> String {
    include_str!("../../../examples/tls.agent.hcl")
        .replace("/etc/tumen.d", &made.path("").display().to_string())
        .replace("global-server", &format!("global-{role}"))
}

const JOB: &str = r#"
job "hello" {
  type = "service"
  group "g" {
    task "t" {
      driver = "raw_exec"
      config {
        command = "/bin/sh"
        args    = ["-c", "echo hello over TLS; exec sleep 600"]
      }
      resources {
        cpu    = 10
        memory = 10
      }
    }
  }
}
"#;

#[test]
fn a_cluster_with_mutual_tls_serves_those_with_its_certificates() {
    let (made, foreign) = (Certificates::new(), Certificates::new());
    let mut all = Agent::cluster(3);
    for agent in &mut all[..3] {
        agent.start(&mutual(&made, "server"));
    }
    all[3].start(&mutual(&made, "client"));
    let user = made.user(&all[0]);
    eventually("the node is ready", || user.has_ready_node());

    // Requests, streams and websockets, from a server to the client and from there to a server.
    let job = all[0].path("job.hcl");
    std::fs::write(&job, healthy_at_once(JOB)).unwrap();
    let job = job.to_str().unwrap();
    let through_client = made.user(&all[3]);
    through_client.ok(&["job", "run", job]);
    let logs = ["alloc", "logs", "-job", "hello"];
    eventually("the task has written its log", || {
        (user.ok(&logs) == "hello over TLS\n").then_some(())
    });
    let exec = [
        "alloc",
        "exec",
        "-i=false",
        "-t=false",
        "-job",
        "hello",
        "/bin/echo",
        "exec",
    ];
    assert_eq!(user.ok(&exec), "exec\n");
    let own = user.try_api("/v1/agent/self").unwrap();
    assert_eq!(own["config"]["TLSConfig"]["EnableHTTP"], true);
    let nodes = user.try_api("/v1/nodes").unwrap();
    let node = format!("/v1/node/{}", nodes[0]["ID"].as_str().unwrap());
    assert_eq!(user.try_api(&node).unwrap()["TLSEnabled"], true);

    refuses_others(&made, &foreign, &all[0]);
    reloads_certificates(&made, &all[0]);

    // An agent of another CA cannot join, and says why.
    let mut stranger = Agent::new(Role::Client(vec![all[0].serf]));
    stranger.start(&mutual(&foreign, "client"));
    eventually("the stranger was refused", || {
        let refused = stranger
            .log()
            .contains("its certificate is of an unknown authority");
        refused.then_some(())
    });
    assert_eq!(
        user.try_api("/v1/nodes").unwrap().as_array().unwrap().len(),
        1
    );
    user.ok(&["job", "stop", "-purge", "hello"]);
}

/// What users without a certificate of the cluster are told.
fn refuses_others(made: &Certificates, foreign: &Certificates, agent: &Agent) {
    let check = |user: &User, parts: [&str; 2]| {
        let text = user.refused(&["node", "status"]);
        assert!(parts.iter().all(|part| text.contains(part)), "{text}");
    };
    let mut plain = TcpStream::connect(agent.http).unwrap();
    plain.write_all(b"GET / HTTP/1.0\r\n\r\n").unwrap();
    let mut response = String::new();
    plain.read_to_string(&mut response).unwrap();
    let text = "Client sent an HTTP request to an HTTPS server.";
    assert!(response.contains(text), "{response}");
    // The command finds the certificate of the agent's CA by itself, but none of its own.
    let without_certificate = ["it requires a client certificate", "NOMAD_CLIENT_CERT"];
    check(&User::plain(agent), without_certificate);
    let stranger = foreign.user(agent);
    check(
        &stranger,
        ["its certificate is of an unknown authority", "NOMAD_CACERT"],
    );
    let unknown = stranger.and("NOMAD_CACERT", made.ca());
    let text = "it does not know the authority of this end's certificate";
    check(&unknown, [text, "NOMAD_CLIENT_CERT"]);
    let nobody = unknown
        .without("NOMAD_CLIENT_CERT")
        .without("NOMAD_CLIENT_KEY");
    check(&nobody, without_certificate);
}

/// New connections get the new certificate, and open ones stay.
fn reloads_certificates(made: &Certificates, agent: &Agent) {
    let user = made.user(agent);
    let mut monitor = user.command(&["monitor", "-log-level=info"]);
    let mut monitor = monitor.stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(monitor.stdout.take().unwrap()).lines();
    lines.next().unwrap().unwrap();

    let [certificate, key] = made.of("server");
    let before = std::fs::read(&certificate).unwrap();
    std::fs::remove_file(&certificate).unwrap();
    std::fs::remove_file(&key).unwrap();
    let create = ["tls", "cert", "create", "-server", "-days=5"];
    assert!(made.run(&create).status.success());
    assert_ne!(std::fs::read(&certificate).unwrap(), before);
    agent.signal(Signal::HUP);
    eventually("the certificates are loaded again", || {
        let log = agent.log();
        let loaded = log.contains("The certificates were loaded again");
        (loaded && log.contains("expires in 4 days")).then_some(())
    });
    user.ok(&["node", "status"]);
    assert!(monitor.try_wait().unwrap().is_none());
    monitor.kill().unwrap();
    monitor.wait().unwrap();
}
