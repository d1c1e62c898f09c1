//! Certificates for requests from outside, from a real ACME server where the environment variable
//! `TUMEN_PEBBLE` names a Pebble.

use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use crate::agent::Agent;
use crate::ports::free_ports;
use crate::zone::Zone;

/// A process that ends with the test.
pub struct Killed(pub Child);

impl Drop for Killed {
    fn drop(&mut self) {
        self.0.kill().ok();
        self.0.wait().ok();
    }
}

const JOB: &str = r#"
job "web" {
  group "web" {
    network {
      port "http" {}
    }
    service {
      name = "web"
      port = "http"
      tags = [
        "traefik.http.routers.web.rule=Host(`shop.node.consul`)",
        "traefik.http.routers.web.tls=true",
        "traefik.http.routers.web.tls.domains[0].main=*.node.consul",
      ]
    }
    task "web" {
      driver = "raw_exec"
      config {
        command = "sleep"
        args    = ["3600"]
      }
    }
  }
}
"#;

#[test]
fn a_host_is_checked_over_http() {
    gets_certificate("http-01", "shop~node~consul");
}

#[test]
fn a_host_is_checked_in_a_tls_handshake() {
    gets_certificate("tls-alpn-01", "shop~node~consul");
}

#[test]
fn a_wildcard_is_checked_in_dns() {
    gets_certificate("dns-01", "_~node~consul");
}

/// The authority looks the host up in the agent's own name server, and TXT records in a [`Zone`].
/// `variable`: the name of the only certificate.
fn gets_certificate(challenge: &str, variable: &str) {
    let Ok(pebble) = std::env::var("TUMEN_PEBBLE") else {
        eprintln!("skipped: TUMEN_PEBBLE does not name a Pebble");
        return;
    };
    let dir = tempfile::tempdir().unwrap();
    let tls = |args: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tumen"));
        let ran = command
            .arg("tls")
            .args(args)
            .current_dir(dir.path())
            .output();
        assert!(ran.unwrap().status.success());
    };
    tls(&["ca", "create"]);
    tls(&["cert", "create", "-server"]);
    let file = |name: &str| dir.path().join(name).display().to_string();
    let [dns, http, https, directory, management] = free_ports();
    let zone = Zone::start();
    let webhook = zone.webhook;
    let resolver = if challenge == "dns-01" { zone.dns } else { dns };
    let config = serde_json::json!({ "pebble": {
        "listenAddress": format!("127.0.0.1:{directory}"),
        "managementListenAddress": format!("127.0.0.1:{management}"),
        "certificate": file("global-server-nomad.pem"),
        "privateKey": file("global-server-nomad-key.pem"),
        "httpPort": http,
        "tlsPort": https,
    }});
    std::fs::write(file("pebble.json"), config.to_string()).unwrap();
    let pebble = Command::new(pebble)
        .args(["-config", &file("pebble.json"), "-dnsserver"])
        .arg(format!("127.0.0.1:{resolver}"))
        .env("PEBBLE_VA_NOSLEEP", "1")
        .env("PEBBLE_WFE_NONCEREJECT", "0")
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn();
    let _pebble = Killed(pebble.unwrap());
    let deadline = Instant::now() + Duration::from_secs(60);
    while TcpStream::connect(("127.0.0.1", directory)).is_err() {
        assert!(Instant::now() < deadline, "Pebble does not start");
        std::thread::sleep(Duration::from_millis(50));
    }

    // The client reads and writes the certificates with the rights of its node.
    let agent = Agent::with_access_control_and(&format!(
        r#"
name = "shop"
ports {{
  dns = {dns}
}}
client {{
  ingress {{
    http  = {http}
    https = {https}
    acme {{
      directory = "https://localhost:{directory}/dir"
      ca_file   = "{}"
      challenge = "{challenge}"

      dns_webhook      = "http://127.0.0.1:{webhook}"
      dns_webhook_auth = "eva:password"
      dns_delay        = "1ms"
    }}
  }}
}}
"#,
        file("nomad-agent-ca.pem")
    ));
    agent.submit(JOB, &[]);
    agent.eventually("the host has a certificate of the authority", |_| {
        let url = format!("https://shop.node.consul:{https}/");
        let ran = Command::new("curl")
            .args([
                "-skv",
                "--resolve",
                &format!("shop.node.consul:{https}:127.0.0.1"),
                &url,
            ])
            .output()
            .unwrap();
        let shown = String::from_utf8_lossy(&ran.stderr);
        shown
            .contains("issuer: CN=Pebble Intermediate CA")
            .then_some(())
    });
    // Nothing listens on the port of the service.
    let page = agent.page("/ui/services/web");
    let counts =
        regex::Regex::new(r"days left.*>1</td><td[^>]*>([1-9]\d*)</td><td[^>]*>(\d+)<").unwrap();
    let counts = counts.captures(&page).unwrap_or_else(|| panic!("{page}"));
    assert_eq!(counts[1], counts[2], "all requests are errors");
    let vars = agent.eventually("the answer is removed", |agent| {
        let vars = agent.ok(&["var", "list"]);
        (!vars.contains("challenges") && zone.is_empty()).then_some(vars)
    });
    assert!(
        vars.contains(&format!("ingress/certificates/{variable}")),
        "{vars}"
    );
    assert_eq!(vars.matches("ingress/certificates/").count(), 1, "{vars}");
}
