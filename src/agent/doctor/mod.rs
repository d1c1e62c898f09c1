//! `tumen doctor`: examines the machine, and the cluster from it.
//!
//! Each file has one subject. It gathers facts, and a pure function turns them into findings. Nothing
//! is changed, and only this machine and members of the cluster are asked.

mod addresses;
mod certificates;
mod cgroups;
mod clock;
mod disk;
mod engine;
mod firewall;
mod interface;
mod membership;
mod mtu;
mod peers;
mod ports;
mod resolver;
mod versions;

use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use tokio::process::Command;

use self::firewall::Rules;
use self::interface::Interface;
pub(super) use self::peers::Prober;
use super::config::Config;
use super::tls::AgentTls;
use tumen_client::Client;
use tumen_consensus::Consensus;
use tumen_dto::doctor::{Finding, Report, Status};
use tumen_env::{Env, timeout};
use tumen_rpc::AgentApi;

/// How long after its start an agent examines itself, at the earliest and at the latest. It waits for
/// the cluster in between.
const AFTER_START: (Duration, Duration) = (Duration::from_secs(3), Duration::from_secs(30));
/// How long another program may take to say something.
const PROGRAM_MAX: Duration = Duration::from_secs(10);
const RESTART: &str = "systemctl restart tumen";

/// The subject of findings, by its name in the API.
#[derive(Clone, Copy)]
struct Check(&'static str);

impl Check {
    fn finding(self, status: Status, message: impl Into<String>) -> Finding {
        Finding {
            check: self.0.to_owned(),
            status,
            message: message.into(),
            fix: Vec::new(),
        }
    }

    fn ok(self, message: impl Into<String>) -> Finding {
        self.finding(Status::Ok, message)
    }

    fn skipped(self, message: impl Into<String>) -> Finding {
        self.finding(Status::Skipped, message)
    }

    fn warning(self, message: impl Into<String>) -> Finding {
        self.finding(Status::Warning, message)
    }

    fn problem(self, message: impl Into<String>) -> Finding {
        self.finding(Status::Problem, message)
    }
}

/// The findings, or `fine` if there are none.
fn or(findings: Vec<Finding>, fine: Finding) -> Vec<Finding> {
    if findings.is_empty() {
        vec![fine]
    } else {
        findings
    }
}

/// Examines a running agent.
pub(super) struct Doctor {
    pub env: Env,
    pub config: Arc<Config>,
    pub data_dir: PathBuf,
    pub prober: Prober,
    pub client: Option<Client>,
    pub consensus: Option<Consensus>,
    pub tls: AgentTls,
    /// One examination at a time: each syncs the disk, and probes other agents.
    pub turn: tokio::sync::Mutex<()>,
}

impl Doctor {
    pub(super) async fn examine(&self, agent: &dyn AgentApi) -> Report {
        let _turn = self.turn.lock().await;
        let (env, config) = (&self.env, &*self.config);
        let node = self.client.as_ref().map(Client::node);
        let (machine, peers) = tokio::join!(
            Machine::examine(env, config, self.data_dir.clone()),
            self.prober.examine(agent),
        );
        let own = self.prober.own;
        let findings = [
            membership::findings(self, agent, &peers).await,
            machine.engine,
            machine.cgroups,
            firewall::findings(
                &machine.rules,
                &firewall::needs(config, own, machine.interface.as_ref(), &peers),
                node.as_deref(),
            ),
            machine.resolver,
            clock::findings(machine.is_clock_synchronized, &peers),
            machine.disk,
            ports::findings(own, machine.interface.as_ref(), &machine.rules, &peers),
            mtu::findings(machine.interface.as_ref(), machine.bridge_mtu, &peers),
            certificates::findings(env, config, self.tls.expiry()),
            versions::findings(&agent.members()),
        ];
        Report {
            agent: config.name.clone(),
            findings: findings.concat(),
        }
    }

    /// Logs what is wrong once the agent has started.
    pub(super) async fn log_findings(&self, agent: &dyn AgentApi) {
        let (clock, (earliest, latest)) = (&self.env.clock, AFTER_START);
        let end = clock.now() + latest;
        clock.sleep(earliest).await;
        while membership::unhealthy(agent).is_some() && clock.now() < end {
            clock.sleep(Duration::from_secs(1)).await;
        }
        let findings = self.examine(agent).await.findings;
        let bad: Vec<_> = findings.iter().filter(|f| f.status.is_bad()).collect();
        for finding in &bad {
            let (check, fix) = (finding.check.as_str(), &finding.fix);
            tracing::warn!(target: "doctor", check, ?fix, "{}", finding.message);
        }
        tracing::info!(target: "doctor", findings = bad.len(), "examined the machine");
    }
}

/// Examines this machine for an agent with this configuration, which need not run.
pub(super) async fn examine_machine(env: &Env, config: &Config) -> Report {
    let data_dir = config.data_dir.clone().unwrap_or_else(std::env::temp_dir);
    let machine = Machine::examine(env, config, data_dir).await;
    let own = peers::ports_of(config.advertise);
    let needs = firewall::needs(config, own, machine.interface.as_ref(), &[]);
    let findings = [
        machine.engine,
        machine.cgroups,
        firewall::findings(&machine.rules, &needs, None),
        machine.resolver,
        clock::findings(machine.is_clock_synchronized, &[]),
        machine.disk,
        addresses::to_bind(env, config).await,
        addresses::to_join(env, config).await,
        mtu::findings(machine.interface.as_ref(), machine.bridge_mtu, &[]),
        certificates::of_files(env, config),
    ];
    Report {
        agent: config.name.clone(),
        findings: findings.concat(),
    }
}

/// What can be found out without a running agent.
struct Machine {
    engine: Vec<Finding>,
    cgroups: Vec<Finding>,
    resolver: Vec<Finding>,
    disk: Vec<Finding>,
    rules: Rules,
    is_clock_synchronized: Option<bool>,
    /// The one with the advertised address.
    interface: Option<Interface>,
    /// That of Docker's own network.
    bridge_mtu: Option<u16>,
}

impl Machine {
    async fn examine(env: &Env, config: &Config, data_dir: PathBuf) -> Self {
        let (engines, resolver, disk, rules, is_clock_synchronized) = tokio::join!(
            engine::survey(env, config),
            resolver::findings(env),
            disk::findings(env, config, data_dir),
            Rules::read(env),
            clock::is_synchronized(env),
        );
        Self {
            engine: engine::findings(&engines),
            cgroups: cgroups::findings(config),
            resolver,
            disk,
            rules,
            is_clock_synchronized,
            interface: Interface::with(config.advertise.rpc.ip()),
            bridge_mtu: engine::bridge_mtu(&engines),
        }
    }
}

/// What a program prints; `None` if it is missing, fails or takes too long.
async fn output_of(env: &Env, program: &str, args: &[&str]) -> Option<String> {
    let mut command = Command::new(program);
    command.args(args).env("LC_ALL", "C");
    command.stdin(Stdio::null()).kill_on_drop(true);
    let output = timeout(&*env.clock, PROGRAM_MAX, command.output()).await;
    let output = output.ok()?.ok().filter(|output| output.status.success())?;
    String::from_utf8(output.stdout).ok()
}

/// `a`, `a and b`, `a, b and c`; of many, the first few.
fn list<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    const SHOWN: usize = 5;
    let mut items: Vec<_> = items.into_iter().map(|item| item.to_string()).collect();
    if items.len() > SHOWN + 1 {
        let more = items.split_off(SHOWN).len();
        items.push(format!("{more} more"));
    }
    match items.split_last() {
        Some((last, rest)) if !rest.is_empty() => format!("{} and {last}", rest.join(", ")),
        _ => items.concat(),
    }
}
