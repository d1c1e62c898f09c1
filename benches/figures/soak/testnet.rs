//! The agents of the soak: three servers and two clients on loopback addresses.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::{Value, json};

use super::machine::Machine;
use super::until_true;
use crate::agent::{Agent, own_host};
use crate::docker::Docker;
use crate::{Result, http};

const HTTP: u16 = 26_646;
pub(super) const RPC: u16 = HTTP + 1;
pub(super) const SERF: u16 = HTTP + 2;
const DNS: u16 = 26_653;
const INGRESS: u16 = 26_680;
const TASK_PORTS: (u16, u16) = (26_100, 26_599);

/// The names of the agents in the table, in their order.
pub(super) const NAMES: [&str; 5] = ["s1", "s2", "s3", "c1", "c2"];
pub(super) const SERVERS: usize = 3;
pub(super) const CLIENTS: usize = NAMES.len() - SERVERS;
/// The only agents that are restarted. A restart would hide the leaks of the others.
pub(super) const RESTARTED: [usize; 2] = [2, 4];

/// A busy machine must not cause failures: they are not the subject here.
const PATIENT_SERVER: &str = r#"
enable_debug = true
autopilot { cleanup_dead_servers = false }
server {
  enabled             = true
  bootstrap_expect    = 3
  raft_multiplier     = 5
  agent_restart_grace = "60s"
  agent_stall_grace   = "60s"
"#;

pub(super) struct Testnet {
    binary: PathBuf,
    pub(super) docker: Option<Docker>,
    pub(super) agents: Vec<Agent>,
    /// Is dropped after the agents, and removes what they have left.
    pub(super) machine: Machine,
}

impl Testnet {
    pub(super) fn start(binary: &Path, docker: Option<Docker>) -> Result<Self> {
        let addresses = NAMES.map(|_| SocketAddr::from((own_host(), HTTP)));
        let servers = addresses[..SERVERS].iter();
        let servers = json!(Vec::from_iter(
            servers.map(|at| format!("{}:{RPC}", at.ip()))
        ));
        let mut net = Self {
            binary: binary.to_owned(),
            machine: Machine::new(docker.is_some()),
            docker,
            agents: Vec::new(),
        };
        for (index, at) in addresses.into_iter().enumerate() {
            let config = if index < SERVERS {
                format!("{PATIENT_SERVER}  server_join {{ retry_join = {servers} }}\n}}\n")
            } else {
                net.client_config(at, &servers, index == SERVERS)
            };
            let agent = Agent::launch_at(at, binary, &[], &config)?;
            net.machine.own_agent(&agent);
            net.agents.push(agent);
        }
        net.await_health()?;
        for node in net.list("/v1/nodes")? {
            net.machine.own_node(text(&node["ID"])?);
        }
        net.lead(0)?;
        Ok(net)
    }

    fn client_config(&self, at: SocketAddr, servers: &Value, has_ingress: bool) -> String {
        let (ip, (first, last)) = (at.ip(), TASK_PORTS);
        let cgroup = self.machine.cgroup_parent();
        let docker = self.docker.as_ref().map_or("", |_| ",docker");
        let ingress = has_ingress.then(|| format!("ingress {{ http = {INGRESS} }}"));
        let ingress = ingress.unwrap_or_default();
        format!(
            r#"
enable_debug = true
ports {{ dns = {DNS} }}
addresses {{ dns = "{ip}" }}
telemetry {{ publish_allocation_metrics = true }}
client {{
  enabled          = true
  servers          = {servers}
  host_ip          = "{ip}"
  min_dynamic_port = {first}
  max_dynamic_port = {last}
  cgroup_parent    = "{cgroup}"
  options          = {{ "driver.allowlist" = "raw_exec,exec{docker}" }}
  {ingress}
}}
plugin "raw_exec" {{
  config {{ enabled = true }}
}}
plugin "docker" {{
  config {{
    gc {{ image = false }}
  }}
}}
"#
        )
    }

    /// The API of a server that is never restarted.
    pub(super) fn api(&self) -> SocketAddr {
        self.agents[0].http
    }

    /// The API of each agent in turn.
    pub(super) fn any_api(&self, turn: usize) -> SocketAddr {
        self.agents[turn % self.agents.len()].http
    }

    pub(super) fn ingress(&self) -> SocketAddr {
        SocketAddr::new(self.agents[SERVERS].http.ip(), INGRESS)
    }

    /// A command of the CLI for an agent, without the tokens and proxies of the user's environment.
    pub(super) fn command(&self, api: SocketAddr) -> Command {
        let mut command = Command::new(&self.binary);
        command
            .env_clear()
            .env("NOMAD_ADDR", format!("http://{api}"));
        command
    }

    pub(super) fn list(&self, path: &str) -> Result<Vec<Value>> {
        Ok(serde_json::from_value(http::get(self.api(), path)?.body)?)
    }

    /// CPU time of the agents that are never restarted.
    pub(super) fn cpu(&self) -> Result<Duration> {
        let agents = self.agents.iter().enumerate();
        let kept = agents.filter(|(index, _)| !RESTARTED.contains(index));
        kept.map(|(_, agent)| agent.cpu()).sum()
    }

    pub(super) fn restart(&mut self, index: usize, signal: Signal) -> Result<()> {
        self.agents[index].restart(signal)?;
        self.await_health()
    }

    fn await_health(&self) -> Result<()> {
        for (name, agent) in NAMES.iter().zip(&self.agents) {
            until_true(&format!("a healthy {name}"), || {
                http::get(agent.http, "/v1/agent/health")?;
                let nodes = http::get(agent.http, "/v1/nodes")?.body;
                Ok((0..CLIENTS).all(|node| nodes[node]["Status"] == "ready"))
            })?;
        }
        Ok(())
    }

    /// Makes a server the leader.
    pub(super) fn lead(&self, server: usize) -> Result<()> {
        let wanted = self.agents[server].rpc().to_string();
        until_true(&format!("{} as the leader", NAMES[server]), || {
            if http::get(self.api(), "/v1/status/leader")?.body == *wanted {
                return Ok(true);
            }
            let path = format!("/v1/operator/raft/transfer-leadership?address={wanted}");
            http::send(self.api(), "PUT", &path, "").map(|_| false)
        })
    }

    /// Stops and purges all jobs, deletes all variables, and collects garbage until nothing is left.
    pub(super) fn clear(&self) -> Result<()> {
        let api = self.api();
        for job in self.list("/v1/jobs")? {
            let id = text(&job["ID"])?.replace('/', "%2F");
            http::delete(api, &format!("/v1/job/{id}?purge=true"))?;
        }
        http::wait(api, "/v1/allocations", |allocs| {
            allocs.iter().all(has_ended)
        })?;
        for variable in self.list("/v1/vars")? {
            let path = format!("/v1/var/{}", text(&variable["Path"])?);
            http::send(api, "DELETE", &path, "")?;
        }
        for kind in ["jobs", "allocations", "evaluations", "deployments"] {
            until_true(&format!("the collection of all {kind}"), || {
                http::send(api, "PUT", "/v1/system/gc", "")?;
                Ok(self.list(&format!("/v1/{kind}"))?.is_empty())
            })?;
        }
        Ok(())
    }

    /// Prints the last warnings and errors of each agent, whose logs are about to be deleted.
    pub(super) fn print_warnings(&self) {
        for (name, agent) in NAMES.iter().zip(&self.agents) {
            let log = agent.output();
            let is_warning = |line: &&str| !line.contains("[INFO]") && !line.trim().is_empty();
            let lines = Vec::from_iter(log.lines().filter(is_warning));
            let lines = lines.rsplit(|line| line.starts_with("==> Tumen agent started"));
            for line in lines
                .take(1)
                .flat_map(|lines| lines.rchunks(10).take(1))
                .flatten()
            {
                eprintln!("{name}: {}", line.trim());
            }
        }
    }
}

impl Drop for Testnet {
    /// Tasks would outlive their agents.
    fn drop(&mut self) {
        if let Err(error) = self.clear() {
            eprintln!("figures: could not stop the jobs of the soak: {error}");
        }
    }
}

pub(super) fn has_ended(alloc: &Value) -> bool {
    ["complete", "failed", "lost"]
        .map(Value::from)
        .contains(&alloc["ClientStatus"])
}

pub(super) fn text(value: &Value) -> Result<&str> {
    Ok(value
        .as_str()
        .ok_or_else(|| format!("not a string: {value}"))?)
}
