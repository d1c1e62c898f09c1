//! Certificates of the ingress, from a real ACME server: Pebble.

use std::net::TcpStream;
use std::process::Command;

use tumen_test_support::{Need, free_ports, require};

use crate::harness::{Agent, Process, Role, User, eventually};
use crate::mocks::zone::Zone;

/// The key for external account binding.
const BINDING_KEY: &str = "a2V5LW9mLXRoZS1zaG9wLWF0LXRoZS1jYS0zMi1ieXRlcw";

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

/// A CA, and the ports of the agent that it checks. It looks hosts up in the agent's own name server, and
/// TXT records in a [`Zone`].
struct Setup {
    dir: tempfile::TempDir,
    zone: Zone,
    ports: [u16; 5],
    challenge: &'static str,
}

impl Setup {
    fn new(challenge: &'static str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let user = User::in_dir(dir.path());
        user.ok(&["tls", "ca", "create"]);
        user.ok(&["tls", "cert", "create", "-server"]);
        Self {
            dir,
            zone: Zone::start(),
            ports: free_ports(),
            challenge,
        }
    }

    fn file(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    /// Each one has another issuer, and knows no account.
    fn start_pebble(&self, needs_binding: bool) -> Process {
        let [dns, http, https, directory, management] = self.ports;
        let resolver = if self.challenge == "dns-01" {
            self.zone.dns
        } else {
            dns
        };
        let config = serde_json::json!({ "pebble": {
            "listenAddress": format!("127.0.0.1:{directory}"),
            "managementListenAddress": format!("127.0.0.1:{management}"),
            "certificate": self.file("global-server-nomad.pem"),
            "privateKey": self.file("global-server-nomad-key.pem"),
            "httpPort": http,
            "tlsPort": https,
            "externalAccountBindingRequired": needs_binding,
            "externalAccountMACKeys": { "shop": BINDING_KEY },
        }});
        std::fs::write(self.file("pebble.json"), config.to_string()).unwrap();
        let mut pebble = Command::new(Need::Pebble.program());
        pebble
            .args(["-config", &self.file("pebble.json"), "-dnsserver"])
            .arg(format!("127.0.0.1:{resolver}"))
            .env("PEBBLE_VA_NOSLEEP", "1")
            .env("PEBBLE_WFE_NONCEREJECT", "0");
        let pebble = Process::with_log(&mut pebble, self.dir.path().join("pebble.log"));
        eventually("Pebble listens", || {
            TcpStream::connect(("127.0.0.1", directory)).ok()
        });
        pebble
    }

    /// `host`: that in the URL of the directory. `more`: other lines of the block `acme`.
    fn config(&self, host: &str, more: &str) -> String {
        let [dns, http, https, directory, _] = self.ports;
        let (challenge, webhook) = (self.challenge, self.zone.webhook);
        format!(
            r#"
ports {{
  dns = {dns}
}}
client {{
  ingress {{
    http  = {http}
    https = {https}
    acme {{
      directory = "https://{host}:{directory}/dir"
      ca_file   = "{}"
      challenge = "{challenge}"

      dns_webhook      = "http://127.0.0.1:{webhook}"
      dns_webhook_auth = "eva:password"
      dns_delay        = "1ms"
      {more}
    }}
  }}
}}
"#,
            self.file("nomad-agent-ca.pem")
        )
    }

    /// The issuer of the certificate that a client gets, if that is a Pebble.
    fn issuer(&self) -> Option<String> {
        let host = format!("shop.node.consul:{}", self.ports[2]);
        let ran = Command::new("curl")
            .args(["-skv", "--noproxy", "*", "--resolve"])
            .args([format!("{host}:127.0.0.1"), format!("https://{host}/")])
            .output()
            .unwrap();
        let shown = String::from_utf8_lossy(&ran.stderr);
        let mut lines = shown.lines();
        let issuer = lines.find(|line| line.contains("issuer: CN=Pebble Intermediate CA"));
        issuer.map(str::to_string)
    }
}

#[test]
fn orders_go_on_after_a_wrong_binding_a_lost_account_and_another_directory() {
    require!(Pebble, Curl);
    let setup = Setup::new("dns-01");
    let pebble = setup.start_pebble(true);
    let binding = |key: &str| format!("eab_kid = \"shop\"\neab_hmac_key = \"{key}\"");
    let wrong = binding(&BINDING_KEY.replace('a', "b"));
    let mut agent = Agent::ready(Role::Both, &setup.config("localhost", &wrong));
    agent.submit(JOB);
    eventually("the page shows the refusal", || {
        let page = agent.get("/ui/services");
        let refused = page.contains("the CA responded with 4");
        (refused && page.contains("var purge ingress/acme/failures/ca")).then_some(())
    });
    let restart = |agent: &mut Agent, host: &str| {
        agent.stop();
        agent.start(&setup.config(host, &binding(BINDING_KEY)));
    };
    let variables = |agent: &Agent| agent.ok(&["var", "list", "ingress/acme/"]);
    let next_issuer = |agent: &Agent, last: &str| {
        let issuer = eventually("there is a new certificate", || {
            setup.issuer().filter(|new| new != last)
        });
        eventually("the attempt has ended", || {
            let lock = agent.api("/v1/var/ingress/acme/account")["Lock"].take();
            (lock.is_null() && !variables(agent).contains("failures")).then_some(())
        });
        issuer
    };
    restart(&mut agent, "localhost");
    let first = next_issuer(&agent, "");

    drop(pebble);
    let pebble = setup.start_pebble(true);
    agent.ok(&["var", "purge", "ingress/certificates/_~node~consul"]);
    let second = next_issuer(&agent, &first);

    drop(pebble);
    let _pebble = setup.start_pebble(true);
    restart(&mut agent, "127.0.0.1");
    next_issuer(&agent, &second);
}

/// `variable`: the name of the only certificate.
fn gets_certificate(challenge: &'static str, variable: &str) {
    require!(Pebble, Curl);
    let setup = Setup::new(challenge);
    let _pebble = setup.start_pebble(false);
    // The client reads and writes the certificates with the rights of its node.
    let agent = Agent::with_acl(&format!("name = \"shop\"{}", setup.config("localhost", "")));
    agent.submit(JOB);
    eventually("the host has a certificate of the CA", || setup.issuer());
    // Nothing listens on the port of the service.
    let page = agent.get("/ui/services/web");
    let counts =
        regex::Regex::new(r"days left.*>1</td><td[^>]*>([1-9]\d*)</td><td[^>]*>(\d+)<").unwrap();
    let counts = counts.captures(&page).unwrap_or_else(|| panic!("{page}"));
    assert_eq!(counts[1], counts[2], "all requests are errors");
    let vars = eventually("the answer is removed", || {
        let vars = agent.ok(&["var", "list"]);
        (!vars.contains("challenges") && setup.zone.is_empty()).then_some(vars)
    });
    assert!(
        vars.contains(&format!("ingress/certificates/{variable}")),
        "{vars}"
    );
    assert_eq!(vars.matches("ingress/certificates/").count(), 1, "{vars}");
}
