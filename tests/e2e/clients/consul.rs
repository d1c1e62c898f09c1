//! Traefik and Prometheus ask an agent as they would ask Consul.

use std::net::SocketAddr;

use serde_json::json;
use tumen_test_support::{Need, free_ports, require};

use super::discovery::{SITE, discover};
use crate::harness::http::Request;
use crate::harness::{Agent, eventually};

/// It finds the API by `CONSUL_HTTP_ADDR`, and has no rights but those of its identity. It would poll
/// once an hour, so only its blocking queries show it a change.
const TRAEFIK: &str = r#"
job "traefik" {
  constraint {
    attribute = "${attr.consul.version}"
    operator  = "semver"
    value     = ">= 1.8.0"
  }
  group "traefik" {
    task "traefik" {
      driver = "raw_exec"
      identity {
        file = true
      }
      env {
        CONSUL_HTTP_TOKEN_FILE = "${NOMAD_SECRETS_DIR}/nomad_token"
      }
      config {
        command = "PROGRAM"
        args = [
          "--global.checkNewVersion=false",
          "--global.sendAnonymousUsage=false",
          "--entryPoints.web.address=127.0.0.1:WEB_PORT",
          "--providers.providersThrottleDuration=100ms",
          "--providers.consulCatalog.endpoint.address=${CONSUL_HTTP_ADDR}",
          "--providers.consulCatalog.watch=true",
          "--providers.consulCatalog.refreshInterval=1h",
        ]
      }
    }
  }
}
"#;

#[test]
fn traefik_and_prometheus_follow_the_catalog_with_their_tokens() {
    require!(Traefik, Prometheus, Python, Go);
    let [consul, web] = free_ports();
    let agent = Agent::with_acl(&format!("ports {{\n  consul = {consul}\n}}\n"));
    let get = |port, path, host| {
        let request = Request::new(SocketAddr::from(([127, 0, 0, 1], port)), "GET", path);
        request.header("Host", host).send("").ok()
    };
    let await_status = |wanted| {
        eventually(&format!("Traefik answers {wanted}"), || {
            get(web, "/metrics", "site.test").filter(|response| response.status == wanted)
        })
    };
    let program = Need::Traefik.program();
    let traefik = TRAEFIK.replace("PROGRAM", &program.to_string_lossy());
    agent.submit(&traefik.replace("WEB_PORT", &web.to_string()));
    let config = json!({
        "server": format!("127.0.0.1:{consul}"),
        "token": agent.token(),
        "refresh_interval": "200ms",
    });
    let (prometheus, _discovery) = discover(&agent, "consul", &config);
    await_status(404);

    agent.submit(SITE);
    assert_eq!(await_status(200).body, "site_visitors 7\n");
    let labels = &prometheus.await_targets(1)[0]["discoveredLabels"];
    assert_eq!(labels["__meta_consul_service"], "site");
    assert_eq!(labels["__meta_consul_dc"], "dc1");
    assert_eq!(labels["__meta_consul_health"], "passing");
    let node = &agent.alloc("site", "running")["NodeName"];
    assert_eq!(labels["__meta_consul_node"], *node);
    assert_eq!(prometheus.sample("site_visitors")["value"][1], "7");

    let ask = |path| get(consul, path, "consul.service.consul").unwrap();
    assert_eq!(ask("/v1/catalog/services").body, "{}");
    assert_eq!(ask("/v1/catalog/services?token=wrong").status, 403);

    agent.ok(&["job", "stop", "-detach", "site"]);
    await_status(404);
    prometheus.await_targets(0);
}

#[test]
fn a_job_that_asks_consul_gets_a_warning_where_no_node_serves_it() {
    let agent = Agent::dev("");
    std::fs::write(agent.path("job.hcl"), TRAEFIK).unwrap();
    let said = agent.shell("tumen job plan job.hcl 2>&1 || true");
    assert!(said.contains("no node serves Consul's API"), "{said}");
}
