//! Provides this agent's information, members and keyring to `http` and to other agents.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt};
use parking_lot::Mutex;
use tokio::sync::watch;

use tumen_client::Client;
use tumen_consensus::{Consensus, Role};
use tumen_env::{Env, LogRing, Metrics};
use tumen_federation::Federation;
use tumen_gossip::{Gossip, GossipError};
use tumen_model::cluster::workers::{WorkerConfig, WorkerStatus};
use tumen_model::{Caller, Member, MemberStatus, Members, Timestamp};
use tumen_rpc as rpc;
use tumen_rpc::reach::{AgentPorts, Reach};
use tumen_rpc::{
    AgentApi, AgentError, AgentInfo, Health, Inspection, KeyringOp, KeyringReport, LogFrames,
    MemberTls, NodeError, Permits, Pool, RpcTls,
};
use tumen_server::Server;

use super::acl::AclSwitch;
use super::config::{Addrs, Config};
use super::doctor::Doctor;
use super::inspect::Inspector;
use super::join::Joiner;
use super::keys::AgentKeys;
use super::reload::ReloadRequests;
use super::{VERSION, revision};

/// The number of concurrent keyring requests to members, and the timeout of each.
const KEYRINGS_AT_ONCE: usize = 32;
const KEYRING_TIMEOUT: Duration = Duration::from_secs(5);

type Section = BTreeMap<String, String>;

/// This agent, for `http` and for other agents.
pub struct LocalAgent {
    /// As it was when the agent started.
    info: Arc<AgentInfo>,
    /// With what has changed since.
    current: Mutex<Arc<AgentInfo>>,
    components: Components,
    members: watch::Receiver<Members>,
    inspector: Inspector,
}

/// The parts of the agent that requests need.
pub(super) struct Components {
    pub env: Env,
    pub addrs: Addrs,
    pub data_dir: PathBuf,
    pub gossip: Gossip,
    pub joiner: Joiner,
    pub federation: Federation,
    pub pool: Pool,
    pub keys: AgentKeys,
    /// The TLS of a member of a secure cluster.
    pub secure: Option<RpcTls>,
    /// The rpc addresses of the servers that this agent sends requests to.
    pub servers: watch::Receiver<Vec<SocketAddr>>,
    /// `None` if the agent is not a server.
    pub consensus: Option<Consensus>,
    pub server: Option<Server>,
    pub client: Option<Client>,
    pub reloads: ReloadRequests,
    pub acl: AclSwitch,
    pub permits: Permits,
}

impl LocalAgent {
    /// Collects the information that does not change while the agent runs.
    pub(super) fn new(config: &Config, components: Components, doctor: Doctor) -> Self {
        let addrs = components.addrs;
        let settings = config.client.as_ref();
        let info = AgentInfo {
            name: config.name.clone(),
            region: config.region.clone(),
            datacenter: config.datacenter.clone(),
            version: VERSION.to_string(),
            revision: revision::get().to_string(),
            server: config.server.is_some(),
            client: config.client.is_some(),
            dev: config.dev,
            node_id: components.client.as_ref().map(Client::node_id),
            http_addr: addrs.http,
            rpc_addr: addrs.rpc,
            serf_addr: addrs.serf,
            data_dir: components.data_dir.display().to_string(),
            bind_addr: config.bind.http.ip().to_string(),
            log_level: config.log_level.clone(),
            bootstrap_expect: config.server.as_ref().map_or(0, |s| s.bootstrap_expect),
            ui_enabled: config.ui_enabled,
            cli_hints: config.cli_hints,
            http_max_conns_per_client: config.limits.conns_per_client,
            node_class: settings.map(|c| c.node_class.clone()).unwrap_or_default(),
            node_pool: settings.map(|c| c.node_pool.clone()).unwrap_or_default(),
            response_headers: config.response_headers.clone(),
            publish_allocation_metrics: config.publish_allocation_metrics,
            publish_node_metrics: config.publish_node_metrics,
            allowed_origins: config.allowed_origins.clone(),
            trusted_proxies: config.trusted_proxies.clone(),
            https: config.tls.http,
            rpc_tls: config.tls.rpc,
            authority: components.secure.as_ref().and_then(RpcTls::authority),
            acl_enabled: config.acl.enabled,
            vault_enabled: config.vault.is_some(),
            debug_enabled: config.debug_enabled,
        };
        let inspector = Inspector {
            env: components.env.clone(),
            id: match info.node_id {
                Some(node) if !info.server => node.to_string(),
                Some(_) | None => format!("{}.{}", info.name, info.region),
            },
            data_dir: components.data_dir.clone(),
            log_file: config.log_file.as_ref().map(|file| file.path.clone()),
            doctor,
        };
        let info = Arc::new(info);
        Self {
            inspector,
            current: Mutex::new(info.clone()),
            info,
            members: components.gossip.members(),
            components,
        }
    }

    /// Logs what `tumen doctor` finds once the agent has started.
    pub(super) async fn log_findings(&self) {
        self.inspector.doctor.log_findings(self).await;
    }

    fn raft(&self, consensus: &Consensus) -> Section {
        let status = consensus.status();
        let shown = status.members.iter().map(|m| {
            let suffrage = if m.voter { "Voter" } else { "Nonvoter" };
            format!("{{Suffrage:{suffrage} ID:{} Address:{}}}", m.id, m.rpc)
        });
        let configuration = format!("[{}]", shown.collect::<Vec<_>>().join(" "));
        let last_contact = match status.role {
            Role::Leader => "0".to_string(),
            _ => tumen_model::text::duration::format(consensus.last_contact()),
        };
        section([
            ("applied_index", status.applied_index.to_string()),
            ("commit_index", status.commit_index.to_string()),
            (
                "fsm_pending",
                (status.commit_index - status.applied_index.min(status.commit_index)).to_string(),
            ),
            ("last_contact", last_contact),
            ("last_log_index", status.last_log_index.to_string()),
            ("last_log_term", status.last_log_term.to_string()),
            (
                "last_snapshot_index",
                status.last_snapshot_index.to_string(),
            ),
            ("last_snapshot_term", status.last_snapshot_term.to_string()),
            ("latest_configuration", configuration),
            (
                "latest_configuration_index",
                status.members_index.to_string(),
            ),
            ("logstore_backend", "segments".to_string()),
            (
                "num_peers",
                status.members.len().saturating_sub(1).to_string(),
            ),
            ("protocol_version", "3".to_string()),
            ("format_level", consensus.snapshot().level().to_string()),
            ("state", status.role.as_str().to_string()),
            ("term", status.term.to_string()),
        ])
    }

    fn serf(&self) -> Section {
        let members = self.members.borrow();
        let count = |status: MemberStatus| {
            members
                .values()
                .filter(|m: &&Member| m.status == status)
                .count()
                .to_string()
        };
        section([
            (
                "encrypted",
                self.components.keys.ring().encrypts().to_string(),
            ),
            ("failed", count(MemberStatus::Failed)),
            ("left", count(MemberStatus::Left)),
            ("members", members.len().to_string()),
        ])
    }
}

fn section<const N: usize>(pairs: [(&str, String); N]) -> Section {
    pairs
        .into_iter()
        .map(|(key, value)| (key.to_string(), value))
        .collect()
}

impl LocalAgent {
    async fn keyring_of(
        &self,
        member: Member,
        op: KeyringOp,
        caller: &Caller,
    ) -> (String, Result<Vec<String>, String>) {
        let record = member.record;
        let result = if record.serf_addr == self.info.serf_addr {
            self.keyring(op).await.map_err(|e| e.to_string())
        } else {
            let (pool, from) = (&self.components.pool, (&self.components.permits, caller));
            let response = rpc::keyring_for(pool, from, record.rpc_addr, op, KEYRING_TIMEOUT);
            match response.await {
                Ok(result) => result.map_err(|e| e.to_string()),
                Err(error) => Err(error.to_string()),
            }
        };
        (record.name, result)
    }
}

impl LocalAgent {
    async fn tls_of(&self, member: Member) -> MemberTls {
        let record = member.record;
        let problem = if record.serf_addr != self.info.serf_addr {
            let checked = self.components.pool.check_tls(record.rpc_addr).await;
            checked.err()
        } else {
            (!self.info.rpc_tls).then(|| "it does not speak TLS".to_owned())
        };
        MemberTls {
            name: record.name,
            server: record.server.is_some(),
            http_addr: record.http_addr,
            problem,
        }
    }
}

impl AgentApi for LocalAgent {
    fn info(&self) -> Arc<AgentInfo> {
        let secure = self.components.secure.as_ref();
        let authority = secure.and_then(RpcTls::authority);
        let acl_enabled = self.components.acl.is_on();
        let mut info = self.current.lock();
        if (authority, acl_enabled) != (info.authority, info.acl_enabled) {
            *info = Arc::new(AgentInfo {
                authority,
                acl_enabled,
                ..(*self.info).clone()
            });
        }
        info.clone()
    }

    fn node_meta(&self) -> BTreeMap<String, String> {
        let client = self.components.client.as_ref();
        client.map(Client::configured_meta).unwrap_or_default()
    }

    fn stats(&self) -> BTreeMap<String, Section> {
        let leader = self.leader();
        let regions = 1 + self.components.federation.other_regions().len();
        let nomad = section([
            ("bootstrap", (self.info.bootstrap_expect == 1).to_string()),
            ("known_regions", regions.to_string()),
            ("leader", (leader == Some(self.info.rpc_addr)).to_string()),
            (
                "leader_addr",
                leader.map(|a| a.to_string()).unwrap_or_default(),
            ),
            ("server", self.info.server.to_string()),
        ]);
        let cores = std::thread::available_parallelism()
            .map_or(1, usize::from)
            .to_string();
        let runtime = section([
            (
                "arch",
                std::env::consts::ARCH
                    .replace("x86_64", "amd64")
                    .replace("aarch64", "arm64"),
            ),
            ("cpu_count", cores.clone()),
            ("kernel.name", std::env::consts::OS.to_string()),
            ("max_procs", cores),
            ("version", format!("tumen{VERSION}")),
        ]);
        let mut stats = BTreeMap::from([
            ("nomad".to_string(), nomad),
            ("runtime".to_string(), runtime),
            ("serf".to_string(), self.serf()),
        ]);
        if let Some(consensus) = &self.components.consensus {
            stats.insert("raft".to_string(), self.raft(consensus));
        }
        if let Some(client) = &self.components.client {
            let servers: Vec<_> = self.servers().iter().map(SocketAddr::to_string).collect();
            let section = section([
                ("known_servers", servers.join(",")),
                ("node_id", client.node_id().to_string()),
                ("num_allocations", client.unfinished_allocs().to_string()),
            ]);
            stats.insert("client".to_string(), section);
        }
        stats
    }

    fn members(&self) -> Members {
        self.members.borrow().clone()
    }

    fn changed(&self) -> BoxFuture<'static, ()> {
        let mut members = self.members.clone();
        members.mark_unchanged();
        let mut leadership = self
            .components
            .consensus
            .as_ref()
            .map(Consensus::leadership);
        let leader_changed = async move {
            match &mut leadership {
                Some(leadership) => leadership.changed().await.is_ok(),
                None => false,
            }
        };
        async move {
            // An error means that the agent is stopping and nothing will change any more.
            let members = async move {
                if members.changed().await.is_err() {
                    std::future::pending::<()>().await;
                }
            };
            let leader = async move {
                if !leader_changed.await {
                    std::future::pending::<()>().await;
                }
            };
            tokio::select! {
                biased;
                () = members => {}
                () = leader => {}
            }
        }
        .boxed()
    }

    fn servers(&self) -> Vec<SocketAddr> {
        match &self.components.consensus {
            Some(_) => self.peers(),
            None => self.components.servers.borrow().clone(),
        }
    }

    fn leader(&self) -> Option<SocketAddr> {
        let consensus = self.components.consensus.as_ref()?;
        consensus.leader_address()?.parse().ok()
    }

    fn peers(&self) -> Vec<SocketAddr> {
        let consensus = self.components.consensus.as_ref();
        let members = consensus.map(Consensus::members).unwrap_or_default();
        members.iter().filter_map(|m| m.rpc.parse().ok()).collect()
    }

    fn join(&self, addrs: Vec<String>) -> BoxFuture<'_, Result<usize, AgentError>> {
        async move {
            let tries = addrs.iter().map(|addr| self.components.joiner.join(addr));
            let results = futures_util::future::join_all(tries).await;
            // An agent is a member of its own cluster already.
            let failed = results.iter().filter_map(|r| r.as_ref().err());
            let joined = results.len() - failed.filter(|error| !error.is_own()).count();
            let failures = results.into_iter().filter_map(Result::err);
            let failures: Vec<_> = failures.map(|e| e.to_string()).collect();
            match joined {
                0 => Err(AgentError::Failed(failures.join("; "))),
                joined => Ok(joined),
            }
        }
        .boxed()
    }

    fn force_leave(&self, name: String, prune: bool) -> BoxFuture<'_, Result<(), AgentError>> {
        async move {
            match self.components.gossip.force_leave(&name, prune).await {
                Ok(()) => Ok(()),
                Err(GossipError::NoSuchMember(name)) => Err(AgentError::NoSuchMember(name)),
                Err(error) => Err(AgentError::Failed(error.to_string())),
            }
        }
        .boxed()
    }

    fn keyring(&self, op: KeyringOp) -> BoxFuture<'_, Result<Vec<String>, AgentError>> {
        self.components.keys.apply(op).boxed()
    }

    fn keyring_of_all(&self, op: KeyringOp) -> BoxFuture<'_, KeyringReport> {
        self.keyring_of_all_for(op, Caller::Anonymous)
    }

    fn keyring_of_all_for(&self, op: KeyringOp, caller: Caller) -> BoxFuture<'_, KeyringReport> {
        async move {
            let members = self.members.borrow().clone();
            let alive = members
                .into_values()
                .filter(|m| m.status == MemberStatus::Alive);
            let requests = alive.map(|m| self.keyring_of(m, op.clone(), &caller));
            // Collected first, because the stream could not hold futures that borrow from its
            // closure.
            let requests: Vec<_> = requests.collect();
            let mut responses =
                futures_util::stream::iter(requests).buffer_unordered(KEYRINGS_AT_ONCE);
            let mut report = KeyringReport::default();
            while let Some((name, result)) = responses.next().await {
                report.members += 1;
                match result {
                    Ok(keys) => {
                        if let Some(first) = keys.first() {
                            *report.primary.entry(first.clone()).or_default() += 1;
                        }
                        for key in keys {
                            *report.keys.entry(key).or_default() += 1;
                        }
                    }
                    Err(why) => drop(report.failures.insert(name, why)),
                }
            }
            report
        }
        .boxed()
    }

    fn tls_of_all(&self) -> BoxFuture<'_, Vec<MemberTls>> {
        async move {
            let members = self.members.borrow().clone();
            let alive = members
                .into_values()
                .filter(|m| m.status == MemberStatus::Alive);
            let checks: Vec<_> = alive.map(|m| self.tls_of(m)).collect();
            let checks = futures_util::stream::iter(checks).buffer_unordered(KEYRINGS_AT_ONCE);
            let mut found: Vec<_> = checks.collect().await;
            found.sort_by(|a, b| (!a.server, &a.name).cmp(&(!b.server, &b.name)));
            found
        }
        .boxed()
    }

    fn health(&self) -> (Option<Health>, Option<Health>) {
        let health = |ok: bool, problem: &str| Health {
            ok,
            message: if ok { "ok" } else { problem }.to_string(),
        };
        let client = self.components.client.as_ref();
        let problem = if self.servers().is_empty() {
            "no known servers"
        } else {
            "the node is not registered"
        };
        let client = client.map(|c| health(c.is_registered(), problem));
        let server = self.components.consensus.as_ref();
        let server = server.map(|consensus| match consensus.failed() {
            Some(why) => health(false, &why),
            None => health(self.leader().is_some(), "No cluster leader"),
        });
        (client, server)
    }

    fn metrics(&self) -> &Metrics {
        if let Some(consensus) = &self.components.consensus {
            consensus.publish_state_sizes();
        }
        &self.components.env.metrics
    }

    fn reload(&self) -> BoxFuture<'_, Result<(), AgentError>> {
        Box::pin(async {
            self.components
                .reloads
                .request()
                .await
                .map_err(AgentError::Failed)
        })
    }

    fn logs(&self) -> &LogRing {
        &self.components.env.logs
    }

    fn inspect(&self, what: Inspection) -> BoxFuture<'_, Result<LogFrames, NodeError>> {
        self.inspector.inspect(what, self).boxed()
    }

    fn time(&self) -> Option<Timestamp> {
        Some(Timestamp(self.components.env.clock.wall()))
    }

    fn probe(&self, ports: AgentPorts, sender: IpAddr) -> BoxFuture<'_, Result<Reach, AgentError>> {
        self.inspector
            .doctor
            .prober
            .probe_for(ports, sender)
            .boxed()
    }

    fn workers(&self) -> Option<WorkerStatus> {
        self.components.server.as_ref().map(Server::workers)
    }

    fn set_workers(&self, config: WorkerConfig) -> Result<(), AgentError> {
        let server = self.components.server.as_ref();
        server.ok_or(AgentError::NotServer)?.set_workers(config);
        Ok(())
    }
}
