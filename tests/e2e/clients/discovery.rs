//! Traefik and Prometheus find the services of an agent.

use std::net::SocketAddr;
use std::process::Command;

use serde_json::{Value, json};
use tumen_test_support::{Need, free_ports, require};

use super::client;
use crate::harness::http::{Request, Response, encoded, get_json};
use crate::harness::{Agent, Process, eventually};

/// Its task is a web server of Python.
pub(super) const SITE: &str = include_str!("../../clients/site.nomad.hcl");

/// Starts a program in the directory of an agent.
fn beside(agent: &Agent, name: &str, command: &mut Command) -> Process {
    command.current_dir(agent.path(""));
    Process::with_log(command, agent.path(&format!("{name}.log")))
}

/// A Traefik with its agent, which runs the job `site`.
struct Traefik {
    _process: Process,
    port: u16,
    agent: Agent,
}

impl Traefik {
    /// `options` are those of its Nomad provider.
    fn start(options: &[&str]) -> Self {
        let mut traefik = Command::new(Need::Traefik.program());
        let agent = Agent::with_acl("");
        let [port] = free_ports();
        let address = format!("endpoint.address={}", agent.address);
        let token = format!("endpoint.token={}", agent.token());
        let provider = options.iter().copied().chain([&*address, &*token]);
        traefik
            .arg("--global.checkNewVersion=false")
            .arg("--global.sendAnonymousUsage=false")
            .arg(format!("--entryPoints.web.address=127.0.0.1:{port}"))
            .args(provider.map(|option| format!("--providers.nomad.{option}")))
            .arg("--providers.providersThrottleDuration=100ms");
        let _process = beside(&agent, "traefik", &mut traefik);
        let traefik = Self {
            _process,
            port,
            agent,
        };
        traefik.await_status("site.test", 404);
        traefik.agent.submit(SITE);
        assert_eq!(traefik.await_status("site.test", 200), "site_visitors 7\n");
        traefik
    }

    fn request(&self, host: &str) -> Option<Response> {
        let server = SocketAddr::from(([127, 0, 0, 1], self.port));
        Request::new(server, "GET", "/metrics")
            .header("Host", host)
            .send("")
            .ok()
    }

    /// Returns the body. Without a route the status is 404; with one to a stopped task it is 502.
    fn await_status(&self, host: &str, wanted: u16) -> String {
        let what = format!("Traefik answers {wanted} for {host}");
        eventually(&what, || {
            let response = self.request(host)?;
            (response.status == wanted).then_some(response.body)
        })
    }

    fn stop_job(&self) {
        self.agent.ok(&["job", "stop", "-detach", "site"]);
        self.await_status("site.test", 404);
    }
}

#[test]
fn traefik_polls_for_tagged_services() {
    require!(Traefik, Python);
    let traefik = Traefik::start(&[
        "refreshInterval=200ms",
        "exposedByDefault=false",
        "stale=true",
    ]);
    assert_eq!(traefik.request("untagged").unwrap().status, 404);
    traefik.stop_job();
}

#[test]
fn traefik_follows_the_event_stream() {
    require!(Traefik, Python);
    let traefik = Traefik::start(&["watch=true", "refreshInterval=1h"]);
    traefik.await_status("untagged", 200);
    traefik.stop_job();
}

#[test]
fn traefik_keeps_the_route_of_a_job_without_allocations() {
    require!(Traefik, Python);
    let traefik = Traefik::start(&["refreshInterval=200ms", "allowEmptyServices=true"]);
    eventually("the deployment has ended", || {
        let scaled = traefik.agent.run(&["job", "scale", "-detach", "site", "0"]);
        scaled.status.success().then_some(())
    });
    traefik.await_status("site.test", 503);
}

/// A Prometheus with one entry of `scrape_configs`.
pub(super) struct Prometheus {
    _process: Process,
    port: u16,
}

impl Prometheus {
    /// Unlike Traefik, it has no check for new versions and no usage reports to turn off.
    fn start(agent: &Agent, scrape: &Value) -> Self {
        let config = json!({"global": {"scrape_interval": "1s"}, "scrape_configs": [scrape]});
        std::fs::write(agent.path("prometheus.yml"), config.to_string()).unwrap();
        let [port] = free_ports();
        let mut program = Command::new(Need::Prometheus.program());
        program
            .args([
                "--config.file=prometheus.yml",
                "--storage.tsdb.path=samples",
            ])
            .arg(format!("--web.listen-address=127.0.0.1:{port}"));
        let _process = beside(agent, "prometheus", &mut program);
        Self { _process, port }
    }

    /// Waits until a query has a result, and returns its first sample.
    pub(super) fn sample(&self, query: &str) -> Value {
        let url = format!(
            "http://127.0.0.1:{}/api/v1/query?query={}",
            self.port,
            encoded(query)
        );
        eventually(&format!("Prometheus has {query}"), || {
            get_json(&url)?["data"]["result"].get(0).cloned()
        })
    }

    pub(super) fn await_targets(&self, count: usize) -> Vec<Value> {
        let what = format!("Prometheus has {count} targets");
        eventually(&what, || {
            let response = get_json(&format!("http://127.0.0.1:{}/api/v1/targets", self.port))?;
            let targets = response["data"]["activeTargets"].as_array()?;
            (targets.len() == count).then(|| targets.clone())
        })
    }
}

#[test]
fn prometheus_scrapes_the_agent() {
    require!(Prometheus, Python);
    let agent = Agent::dev("telemetry {\n  publish_allocation_metrics = true\n}\n");
    agent.submit(SITE);
    let scrape = json!({
        "job_name": "agents",
        "metrics_path": "/v1/metrics",
        "params": {"format": ["prometheus"]},
        "static_configs": [{"targets": [agent.address.strip_prefix("http://")]}],
    });
    let prometheus = Prometheus::start(&agent, &scrape);
    prometheus.sample("up == 1");
    prometheus.sample("nomad_client_allocations_running == 1");
    let memory = prometheus.sample("nomad_client_allocs_memory_rss > 0");
    assert_eq!(memory["metric"]["exported_job"], "site");
}

/// Runs Prometheus' code for `nomad_sd_configs` or `consul_sd_configs` in a program of its own (see
/// `prometheus/main.go`), and a Prometheus that scrapes the services with Traefik's tag.
pub(super) fn discover(agent: &Agent, kind: &str, config: &Value) -> (Prometheus, Process) {
    let built = client("prometheus", "go")
        .args(["build", "-buildvcs=false", "-o"])
        .arg(agent.path("discovery"))
        .output()
        .unwrap();
    assert!(built.status.success(), "{built:?}");
    let mut discovery = Command::new(agent.path("discovery"));
    discovery.args([kind, &config.to_string(), "targets.json"]);
    let discovery = beside(agent, "discovery", &mut discovery);
    let tags = format!("__meta_{kind}_tags");
    let scrape = json!({
        "job_name": "services",
        "file_sd_configs": [{"files": ["targets.json"]}],
        "relabel_configs": [
            {"source_labels": [tags], "regex": ".*,traefik.enable=true,.*", "action": "keep"},
        ],
    });
    (Prometheus::start(agent, &scrape), discovery)
}

#[test]
fn prometheus_discovers_services() {
    require!(Prometheus, Python, Go);
    let agent = Agent::with_acl("");
    let config = json!({
        "server": agent.address,
        "authorization": {"credentials": agent.token()},
        "refresh_interval": "200ms",
    });
    agent.submit(SITE);
    let alloc = agent.alloc("site", "running");
    let (prometheus, _discovery) = discover(&agent, "nomad", &config);

    let labels = &prometheus.await_targets(1)[0]["discoveredLabels"];
    assert_eq!(labels["__meta_nomad_service"], "site");
    assert_eq!(labels["__meta_nomad_node_id"], alloc["NodeID"]);
    assert_eq!(labels["__meta_nomad_dc"], "dc1");
    assert_eq!(prometheus.sample("site_visitors")["value"][1], "7");
    agent.ok(&["job", "stop", "-detach", "site"]);
    prometheus.await_targets(0);
}
