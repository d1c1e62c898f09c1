//! Certificates of the ingress, from a real ACME server: Pebble.

use std::net::TcpStream;
use std::process::Command;

use tumen_test_support::{Need, free_ports, require};

use crate::harness::{Agent, Process, User, eventually};
use crate::mocks::zone::Zone;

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

/// The CA looks the host up in the agent's own name server, and TXT records in a [`Zone`].
/// `variable`: the name of the only certificate.
fn gets_certificate(challenge: &str, variable: &str) {
    require!(Pebble, Curl);
    let dir = tempfile::tempdir().unwrap();
    let user = User::in_dir(dir.path());
    user.ok(&["tls", "ca", "create"]);
    user.ok(&["tls", "cert", "create", "-server"]);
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
    let mut pebble = Command::new(Need::Pebble.program());
    pebble
        .args(["-config", &file("pebble.json"), "-dnsserver"])
        .arg(format!("127.0.0.1:{resolver}"))
        .env("PEBBLE_VA_NOSLEEP", "1")
        .env("PEBBLE_WFE_NONCEREJECT", "0");
    let _pebble = Process::with_log(&mut pebble, dir.path().join("pebble.log"));
    eventually("Pebble listens", || {
        TcpStream::connect(("127.0.0.1", directory)).ok()
    });

    // The client reads and writes the certificates with the rights of its node.
    let agent = Agent::with_acl(&format!(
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
    agent.submit(JOB);
    eventually("the host has a certificate of the CA", || {
        let url = format!("https://shop.node.consul:{https}/");
        let ran = Command::new("curl")
            .args([
                "-skv",
                "--noproxy",
                "*",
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
    let page = agent.get("/ui/services/web");
    let counts =
        regex::Regex::new(r"days left.*>1</td><td[^>]*>([1-9]\d*)</td><td[^>]*>(\d+)<").unwrap();
    let counts = counts.captures(&page).unwrap_or_else(|| panic!("{page}"));
    assert_eq!(counts[1], counts[2], "all requests are errors");
    let vars = eventually("the answer is removed", || {
        let vars = agent.ok(&["var", "list"]);
        (!vars.contains("challenges") && zone.is_empty()).then_some(vars)
    });
    assert!(
        vars.contains(&format!("ingress/certificates/{variable}")),
        "{vars}"
    );
    assert_eq!(vars.matches("ingress/certificates/").count(), 1, "{vars}");
}
