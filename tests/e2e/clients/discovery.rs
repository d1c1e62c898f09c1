//! Traefik and Prometheus find the services of an agent. `TUMEN_TRAEFIK` and `TUMEN_PROMETHEUS` name
//! the programs.

use std::fs::File;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use serde_json::{Value, json};

use crate::agent::Agent;
use crate::ports::free_ports;
use crate::{client, token};

const SITE: &str = include_str!("site.nomad.hcl");

/// The program that an environment variable names.
fn program(variable: &str) -> Option<Command> {
    let path = std::env::var_os(variable).filter(|path| !path.is_empty());
    if path.is_none() {
        eprintln!("SKIPPED: {variable} is not set");
    }
    path.map(Command::new)
}

/// A program beside an agent. It ends when it is dropped, and shows its log if the test has failed.
struct Running {
    process: Child,
    log: PathBuf,
}

impl Running {
    fn start(agent: &Agent, name: &str, command: &mut Command) -> Self {
        let log = agent.path(&format!("{name}.log"));
        let output = File::create(&log).unwrap();
        command.current_dir(agent.path("")).stdin(Stdio::null());
        command.stdout(output.try_clone().unwrap()).stderr(output);
        let process = command.spawn().unwrap();
        Self { process, log }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.process.kill().ok();
        self.process.wait().ok();
        if std::thread::panicking() {
            let text = std::fs::read_to_string(&self.log).unwrap_or_default();
            eprintln!("{}:\n{text}", self.log.display());
        }
    }
}

/// The body of a response, and its status, which is `000` without a connection.
fn get(port: u16, path: &str, options: &[&str]) -> (String, String) {
    let ran = Command::new("curl")
        .args(["-sG", "--noproxy", "*", "-m", "10", "-w", "\n%{http_code}"])
        .args(options)
        .arg(format!("http://127.0.0.1:{port}{path}"))
        .output();
    let text = String::from_utf8(ran.unwrap().stdout).unwrap();
    let (body, status) = text.rsplit_once('\n').unwrap();
    (body.to_owned(), status.to_owned())
}

/// A Traefik with its agent, which runs the job `site`.
struct Traefik {
    _process: Running,
    port: u16,
    agent: Agent,
}

impl Traefik {
    /// `options` are those of its Nomad provider.
    fn start(options: &[&str]) -> Option<Self> {
        let mut traefik = program("TUMEN_TRAEFIK")?;
        let agent = Agent::with_access_control();
        let [port] = free_ports();
        let address = format!("endpoint.address={}", agent.address);
        let token = format!("endpoint.token={}", token(&agent));
        let provider = options.iter().copied().chain([&*address, &*token]);
        traefik
            .arg("--global.checkNewVersion=false")
            .arg("--global.sendAnonymousUsage=false")
            .arg(format!("--entryPoints.web.address=127.0.0.1:{port}"))
            .args(provider.map(|option| format!("--providers.nomad.{option}")))
            .arg("--providers.providersThrottleDuration=100ms");
        let _process = Running::start(&agent, "traefik", &mut traefik);
        let traefik = Self {
            _process,
            port,
            agent,
        };
        traefik.await_status("site.test", "404");
        traefik.agent.submit(SITE, &[]);
        assert_eq!(
            traefik.await_status("site.test", "200"),
            "site_visitors 7\n"
        );
        Some(traefik)
    }

    fn request(&self, host: &str) -> (String, String) {
        get(self.port, "/metrics", &["-H", &format!("Host: {host}")])
    }

    /// Returns the body. Without a route the status is 404; with one to a stopped task it is 502.
    fn await_status(&self, host: &str, wanted: &str) -> String {
        let what = format!("Traefik answers {wanted} for {host}");
        self.agent.eventually(&what, |_| {
            let (body, status) = self.request(host);
            (status == wanted).then_some(body)
        })
    }

    fn stop_job(&self) {
        self.agent.ok(&["job", "stop", "-detach", "site"]);
        self.await_status("site.test", "404");
    }
}

#[test]
fn traefik_polls_for_tagged_services() {
    let Some(traefik) = Traefik::start(&[
        "refreshInterval=200ms",
        "exposedByDefault=false",
        "stale=true",
    ]) else {
        return;
    };
    assert_eq!(traefik.request("untagged").1, "404");
    traefik.stop_job();
}

#[test]
fn traefik_follows_the_event_stream() {
    let Some(traefik) = Traefik::start(&["watch=true", "refreshInterval=1h"]) else {
        return;
    };
    traefik.await_status("untagged", "200");
    traefik.stop_job();
}

#[test]
fn traefik_keeps_the_route_of_a_job_without_allocations() {
    let Some(traefik) = Traefik::start(&["refreshInterval=200ms", "allowEmptyServices=true"])
    else {
        return;
    };
    traefik
        .agent
        .eventually("the deployment has ended", |agent| {
            let scaled = agent.run(&["job", "scale", "-detach", "site", "0"]);
            scaled.status.success().then_some(())
        });
    traefik.await_status("site.test", "503");
}

/// A Prometheus with one entry of `scrape_configs`.
struct Prometheus<'a> {
    _process: Running,
    port: u16,
    agent: &'a Agent,
}

impl<'a> Prometheus<'a> {
    /// Unlike Traefik, it has no check for new versions and no usage reports to turn off.
    fn start(mut program: Command, agent: &'a Agent, scrape: &Value) -> Self {
        let config = json!({"global": {"scrape_interval": "1s"}, "scrape_configs": [scrape]});
        std::fs::write(agent.path("prometheus.yml"), config.to_string()).unwrap();
        let [port] = free_ports();
        program
            .args([
                "--config.file=prometheus.yml",
                "--storage.tsdb.path=samples",
            ])
            .arg(format!("--web.listen-address=127.0.0.1:{port}"));
        let _process = Running::start(agent, "prometheus", &mut program);
        Self {
            _process,
            port,
            agent,
        }
    }

    /// Waits until a query has a result, and returns its first sample.
    fn sample(&self, query: &str) -> Value {
        let parameter = ["--data-urlencode", &format!("query={query}")];
        self.agent
            .eventually(&format!("Prometheus has {query}"), |_| {
                let (body, _) = get(self.port, "/api/v1/query", &parameter);
                let response: Value = serde_json::from_str(&body).ok()?;
                response["data"]["result"].get(0).cloned()
            })
    }

    fn await_targets(&self, count: usize) -> Vec<Value> {
        let what = format!("Prometheus has {count} targets");
        self.agent.eventually(&what, |_| {
            let (body, _) = get(self.port, "/api/v1/targets", &[]);
            let response: Value = serde_json::from_str(&body).ok()?;
            let targets = response["data"]["activeTargets"].as_array()?;
            (targets.len() == count).then(|| targets.clone())
        })
    }
}

#[test]
fn prometheus_scrapes_the_agent() {
    let Some(program) = program("TUMEN_PROMETHEUS") else {
        return;
    };
    let agent = Agent::spawn("telemetry {\n  publish_allocation_metrics = true\n}\n");
    agent.await_node();
    agent.submit(SITE, &[]);
    let scrape = json!({
        "job_name": "agents",
        "metrics_path": "/v1/metrics",
        "params": {"format": ["prometheus"]},
        "static_configs": [{"targets": [agent.address.strip_prefix("http://")]}],
    });
    let prometheus = Prometheus::start(program, &agent, &scrape);
    prometheus.sample("up == 1");
    prometheus.sample("nomad_client_allocations_running == 1");
    let memory = prometheus.sample("nomad_client_allocs_memory_rss > 0");
    assert_eq!(memory["metric"]["exported_job"], "site");
}

/// Prometheus' code for `nomad_sd_configs` runs in a program of its own: see `prometheus/main.go`.
#[test]
fn prometheus_discovers_services() {
    let Some(program) = program("TUMEN_PROMETHEUS") else {
        return;
    };
    let Some(mut go) = client("prometheus", &["go", "version"], "Go") else {
        return;
    };
    let agent = Agent::with_access_control();
    let built = go
        .args(["build", "-buildvcs=false", "-o"])
        .arg(agent.path("discovery"))
        .output()
        .unwrap();
    assert!(built.status.success(), "{built:?}");
    let config = json!({
        "server": agent.address,
        "authorization": {"credentials": token(&agent)},
        "refresh_interval": "200ms",
    });
    let mut discovery = Command::new(agent.path("discovery"));
    discovery.args([&config.to_string(), "targets.json"]);
    let _discovery = Running::start(&agent, "discovery", &mut discovery);
    let scrape = json!({
        "job_name": "services",
        "file_sd_configs": [{"files": ["targets.json"]}],
        "relabel_configs": [
            {"source_labels": ["__meta_nomad_tags"], "regex": ".*,traefik.enable=true,.*", "action": "keep"},
        ],
    });
    agent.submit(SITE, &[]);
    let alloc = agent.alloc("site", "running");
    let prometheus = Prometheus::start(program, &agent, &scrape);

    let labels = &prometheus.await_targets(1)[0]["discoveredLabels"];
    assert_eq!(labels["__meta_nomad_service"], "site");
    assert_eq!(labels["__meta_nomad_node_id"], alloc["NodeID"]);
    assert_eq!(labels["__meta_nomad_dc"], "dc1");
    assert_eq!(prometheus.sample("site_visitors")["value"][1], "7");
    agent.ok(&["job", "stop", "-detach", "site"]);
    prometheus.await_targets(0);
}
