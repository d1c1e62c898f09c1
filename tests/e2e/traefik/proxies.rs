//! Starts the instances, the agent and Traefik.

use std::collections::BTreeMap;
use std::fs;
use std::net::Ipv4Addr;
use std::process::Command;

use serde_json::{Value, json};
use tokio::runtime::Runtime;
use tumen_test_support::{Need, free_ports};

use super::cases::Service;
use super::instance::{Current, Instance};
use super::read;
use super::tls::Tls;
use crate::harness::http::Request;
use crate::harness::{Agent, Process, Role, eventually};

/// Traefik and the ingress. They have the same ports, since these appear in headers.
pub const BOTH: [Ipv4Addr; 2] = [Ipv4Addr::new(127, 0, 0, 2), Ipv4Addr::LOCALHOST];

const ENTRY_POINTS: [&str; 8] = [
    "web",
    "websecure",
    "lan",
    "lansecure",
    "balanced",
    "db",
    "mq",
    "dns",
];

pub struct Proxies {
    /// Of entry points and instances, by name.
    pub ports: BTreeMap<String, u16>,
    pub current: Current,
    pub tls: Tls,
    _traefik: Process,
    _agent: Agent,
}

impl Proxies {
    pub fn start(runtime: &Runtime, services: &[Service]) -> Self {
        let mut agent = Agent::new(Role::Dev);
        let (tls, current) = (Tls::new(&agent), Current::default());
        let names = services.iter().map(|service| &*service.instance);
        let names = names.chain(ENTRY_POINTS);
        let ports: BTreeMap<_, _> = names
            .map(|n| (n.to_owned(), free_ports::<1>()[0]))
            .collect();
        assert_eq!(
            ports.len(),
            services.len() + ENTRY_POINTS.len(),
            "a name is there twice"
        );
        for service in services.iter().filter(|service| !service.is_down) {
            let instance = Instance {
                name: service.instance.clone(),
                current: current.clone(),
                tls: tls.acceptor(service.name.ends_with("-h2")),
            };
            runtime.block_on(instance.listen(ports[&service.instance]));
        }
        let (dir, api) = (agent.path("").display().to_string(), agent.address.clone());
        let fill = |text: &str| {
            let text = text.replace("{dir}", &dir).replace("{api}", &api);
            let mut parts = text.split("{port ");
            let first = parts.next().unwrap().to_owned();
            let parts = parts.map(|part| part.split_once('}').unwrap());
            parts.fold(first, |text, (name, rest)| {
                format!("{text}{}{rest}", ports[name])
            })
        };
        for file in ["traefik.yml", "dynamic.yml", "users"] {
            fs::write(agent.path(file), fill(&read(&format!("config/{file}")))).unwrap();
        }
        agent.start(&fill(&read("config/agent.hcl")));
        agent.await_node();

        let registration = |service: &Service| {
            let check = json!({"Type": "tcp", "Interval": 3600e9 as u64, "Timeout": 1e9 as u64});
            json!({
                "Name": service.name, "Provider": "nomad", "Address": "127.0.0.1",
                "PortLabel": ports[&service.instance].to_string(),
                "Tags": Vec::from_iter(service.all_tags().iter().map(|tag| fill(tag))),
                "Checks": Vec::from_iter(service.is_checked.then_some(check)),
            })
        };
        register(&agent, "cases", services.iter().map(registration).collect());
        // Whoever has this route has the services before it, and the file.
        let last = json!({"Name": "last", "Provider": "nomad", "Address": "127.0.0.1",
            "PortLabel": ports["auth"].to_string(),
            "Tags": ["traefik.http.routers.last.rule=Host(`last.test`)",
                     "traefik.http.routers.last.middlewares=to-https@file"]});
        register(&agent, "last", vec![last]);

        let mut traefik = Command::new(Need::Traefik.program());
        traefik.arg("--configFile=traefik.yml").current_dir(&dir);
        let _traefik = Process::with_log(&mut traefik, agent.path("traefik.log"));
        for proxy in BOTH {
            eventually(&format!("the proxy at {proxy} has all routes"), || {
                let request = Request::new((proxy, ports["web"]).into(), "GET", "/");
                let response = request.header("Host", "last.test").send("").ok()?;
                (response.status == 302).then_some(())
            });
        }
        Self {
            ports,
            current,
            tls,
            _traefik,
            _agent: agent,
        }
    }
}

/// Runs a job with these services, and waits until they are in the catalog.
fn register(agent: &Agent, job: &str, services: Vec<Value>) {
    let task = json!({"Name": "t", "Driver": "mock_driver", "Config": {"run_for": "1h"}});
    let group = json!({"Name": "g", "Services": services, "Tasks": [task]});
    let body = json!({"Job": {"ID": job, "Datacenters": ["*"], "TaskGroups": [group]}});
    let response = agent.request("PUT", "/v1/jobs", &body.to_string()).unwrap();
    assert_eq!(response.status, 200, "{}", response.body);
    agent.running(job);
    let name = services.last().unwrap()["Name"].as_str().unwrap();
    eventually("the services are registered", || {
        agent.api(&format!("/v1/service/{name}")).get(0).map(drop)
    });
}
