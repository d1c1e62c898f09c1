//! Builds and starts an agent from its configuration, step by step.

mod http_server;
mod peers;

use std::sync::{Arc, Weak};

use futures_util::future::join_all;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use tumen_client as client;
use tumen_client::{Client, Identity};
use tumen_consensus::Consensus;
use tumen_drivers::Drivers;
use tumen_env::{Env, Listener, Store};
use tumen_federation as federation;
use tumen_gossip as gossip;
use tumen_gossip::{Gossip, PlainGossip};
use tumen_http::Audit;
use tumen_model::cluster::node::DrainSpec;
use tumen_model::operation::NodeCredentials;
use tumen_model::{Caller, MemberRecord, NodeId, ServerRole};
use tumen_rpc::serve::Services;
use tumen_rpc::{
    AclStatus, AgentApi, Api, CallerApi, CallerNodes, Gateway, JoinApi, Permits, Pool, RemoteApi,
    RemoteNodes, TaskSocket, gateways, task_sockets,
};

use self::peers::Peers;
use super::acl::AclSwitch;
use super::audit;
use super::client_role::{self, ClientContext};
use super::config::{Addrs, Config};
use super::consul;
use super::dirs::{self, Dirs};
use super::doctor::{Doctor, Prober};
use super::error::BuildError;
use super::ingress;
use super::join::Joiner;
use super::keys::AgentKeys;
use super::local_agent::{Components, LocalAgent};
use super::member_cache::MemberCache;
use super::name_server;
use super::reload::ReloadRequests;
use super::rpc_services::rpc_services;
use super::secure::{self, Issuer, Renewal};
use super::server_role::{self, Replica, RunningServer};
use super::sockets::{self, Sockets};
use super::subsystem::Subsystem;
use super::tls::AgentTls;
use super::{VERSION, revision};

/// A running agent.
pub struct Agent {
    pub(super) env: Env,
    bound: Addrs,
    examined: Weak<LocalAgent>,
    /// Cancelled when an essential task has failed.
    pub(super) process: CancellationToken,
    pub(super) http: Subsystem,
    pub(super) rpc: Subsystem,
    pub(super) gossip: (Gossip, Subsystem),
    pub(super) discovery: Subsystem,
    pub(super) member_cache: MemberCache,
    /// Whether the known members are kept when the agent leaves.
    pub(super) rejoin_after_leave: bool,
    pub(super) server: Option<(Consensus, Subsystem)>,
    /// Ends by itself once the server belongs to a cluster.
    pub(super) bootstrap: Option<Subsystem>,
    pub(super) client: Option<(Client, Identity)>,
    /// The name server, the ingress for requests from outside, and Consul's API.
    pub(super) proxies: Vec<Subsystem>,
    pub(super) reloads: ReloadRequests,
    /// The cluster, for the client's own work.
    pub(super) api: Arc<dyn Api>,
    pub(super) pool: Pool,
    pub(super) dirs: Dirs,
    pub(super) tls: AgentTls,
}

impl Agent {
    /// Builds and starts everything in `config`.
    pub async fn build(config: Config, env: Env) -> Result<Self, BuildError> {
        Self::build_with(config, env, None).await
    }

    /// [`Agent::build`] with `drivers`, if given, instead of those in `config`.
    pub async fn build_with(
        config: Config,
        env: Env,
        drivers: Option<Drivers>,
    ) -> Result<Self, BuildError> {
        let Sockets {
            http,
            consul,
            rpc,
            serf,
            addrs: bound,
        } = sockets::bind(&env, &config).await?;
        let builder = Builder::prepare(config, env, bound).await?;
        let replica = builder.start_replica().await?;
        let identity = builder.load_identity().await?;
        let record = builder.member_record(replica.as_ref(), identity);
        let gossip = builder.start_gossip(serf, record.clone())?;
        let members = gossip.0.members();
        let peers = builder.start_discovery(&gossip.0, record).await?;
        let server =
            replica.map(|r| r.serve(&builder.env, members, &peers.federation, &builder.process));
        let api = builder.api(server.as_ref(), &peers);
        let node_api: Arc<dyn Api> = Arc::new(CallerApi::new(api.clone(), as_node(identity)));
        // A server knows it from its state, a client from the servers.
        let acl_status = match &server {
            Some(server) => server.server.acl_status(),
            None => builder.acl_of_client.subscribe(),
        };
        let acl = AclSwitch::new(&builder.config, acl_status.clone());
        let permits = Permits::new(api.clone(), acl_status.clone(), builder.addrs.rpc);
        let (sockets, opened) = task_sockets();
        let (bridges, gateways) = gateways();
        let client = builder
            .start_client(
                identity,
                (&node_api, &permits),
                &peers,
                drivers,
                (sockets, bridges),
            )
            .await?;
        let roles = (server.as_ref(), client.as_ref());
        let local = builder.local_agent(&gossip.0, &peers, roles, (acl, &permits));
        let (examined, local): (_, Arc<dyn AgentApi>) = (Arc::downgrade(&local), local);
        let (own, process) = ((&builder.config, &builder.env), &builder.process);
        let name_server = client.as_ref().and_then(|client| {
            name_server::start(own, client, &node_api, &local, gateways, process)
        });
        let ingress = ingress::start(own, client.as_ref(), &node_api, process).await?;
        let issuer = builder.issuer(server.as_ref());
        let (tunnels, from_regions) = federation::tunnel_listener(builder.addrs.rpc);
        let regions = (&peers.federation, tunnels);
        let services = rpc_services(roles.0, roles.1, &local, (&api, &permits), regions);
        let rpc = builder.serve_rpc(rpc, services, issuer.as_ref());
        let renewal = builder.renewal(issuer, server.as_ref(), &peers, &api);
        let own_api = match &server {
            Some(_) => Arc::new(CallerApi::new(api.clone(), Caller::Agent)),
            None => node_api.clone(),
        };
        let apis = (&api, own_api);
        let app = builder.http_app(apis, &local, client.as_ref(), &peers.federation, permits);
        let consul = consul::start(consul, (&app, &builder.tls), acl_status, process);
        let http = builder.serve_http((http, opened, from_regions), app, renewal);
        let joiner = peers.joiner;
        let start_join = builder.config.join.once;
        let mut agent = Self {
            bound,
            examined,
            http,
            rpc,
            gossip,
            discovery: peers.discovery,
            member_cache: peers.cache,
            rejoin_after_leave: builder.config.join.rejoin_after_leave,
            server: server.map(|s| (s.consensus, s.running)),
            bootstrap: None,
            client: client.zip(identity),
            proxies: name_server
                .into_iter()
                .chain(ingress)
                .chain(consul)
                .collect(),
            api: node_api,
            reloads: builder.reloads,
            pool: builder.pool,
            dirs: builder.dirs,
            tls: builder.tls,
            process: builder.process,
            env: builder.env,
        };
        if let Err(error) = join_once(&joiner, &start_join).await {
            agent.shutdown(false).await;
            return Err(error);
        }
        agent.bootstrap = agent.start_bootstrap(peers.join_attempted);
        Ok(agent)
    }

    /// Starts the task in which a server bootstraps or joins a cluster.
    fn start_bootstrap(&self, join_attempted: CancellationToken) -> Option<Subsystem> {
        let (consensus, _) = self.server.as_ref()?;
        let gossip = self.gossip.0.clone();
        let bootstrap = server_role::bootstrap(consensus.clone(), gossip, join_attempted);
        let token = self.process.child_token();
        let stop = token.clone();
        // Safe to cancel: its progress is on disk.
        let run = async move {
            stop.run_until_cancelled(bootstrap).await;
        };
        Some(Subsystem::start("bootstrap", token, &self.process, run))
    }

    /// The addresses that the agent listens on.
    pub fn bound(&self) -> Addrs {
        self.bound
    }

    /// The Raft node, if the agent is a server.
    pub fn consensus(&self) -> Option<&Consensus> {
        self.server.as_ref().map(|(consensus, _)| consensus)
    }

    /// The id of the client's node, if the agent is a client.
    pub fn node_id(&self) -> Option<NodeId> {
        self.client().map(Client::node_id)
    }

    /// The client, if the agent is one.
    pub(super) fn client(&self) -> Option<&Client> {
        self.client.as_ref().map(|(client, _)| client)
    }

    /// Drains the node, if the agent is a client, and waits until that is complete.
    pub async fn drain(&self, spec: DrainSpec) {
        let Some(client) = self.client() else {
            return;
        };
        if let Err(error) = client.drain(&*self.api, spec).await {
            tracing::warn!(target: "agent", %error, "leaving although the node is not drained");
        }
    }

    /// Logs what `tumen doctor` finds. It looks at the real machine, so simulations leave it out.
    pub(super) async fn log_findings(&self) {
        if let Some(local) = self.examined.upgrade() {
            local.log_findings().await;
        }
    }

    /// Waits until an essential task has failed.
    pub async fn failed(&self) {
        self.process.cancelled().await;
    }

    /// Whether an essential task has failed.
    pub fn has_failed(&self) -> bool {
        self.process.is_cancelled()
    }

    /// Waits until the server's disk has failed and works again. The agent must then be built
    /// again, with the data on the disk.
    pub async fn disk_recovered(&self) {
        match &self.server {
            Some((consensus, _)) if !self.dirs.temporary => consensus.disk_recovered().await,
            Some(_) | None => std::future::pending().await,
        }
    }
}

/// Joins the addresses of `start_join`. At least one must respond.
async fn join_once(joiner: &Joiner, addrs: &[String]) -> Result<(), BuildError> {
    let attempts = addrs.iter().map(|addr| joiner.join(addr));
    let results = join_all(attempts).await;
    let failures: Vec<_> = results.iter().filter_map(|r| r.as_ref().err()).collect();
    if addrs.is_empty() || failures.len() < addrs.len() || failures.iter().all(|e| e.is_own()) {
        return Ok(());
    }
    let failures = failures.iter().map(ToString::to_string).collect();
    Err(BuildError::Join(failures))
}

/// The state that all build steps share.
struct Builder {
    reloads: ReloadRequests,
    /// What the client has heard about ACLs.
    acl_of_client: watch::Sender<AclStatus>,
    config: Config,
    env: Env,
    /// The advertised addresses.
    addrs: Addrs,
    process: CancellationToken,
    dirs: Dirs,
    store: Arc<dyn Store>,
    keys: AgentKeys,
    /// Ends the rpc server and the connections to other agents.
    rpc_token: CancellationToken,
    pool: Pool,
    tls: AgentTls,
    audit: Option<Audit>,
}

impl Builder {
    async fn prepare(config: Config, env: Env, bound: Addrs) -> Result<Self, BuildError> {
        let dirs = dirs::create(&env, &config).await?;
        let config = secure::prepare(&env, &dirs, config, bound).await?;
        let tls = AgentTls::load(&env, &config)?;
        if let Some(rpc) = tls.rpc.as_ref().filter(|_| config.secure) {
            rpc.set_removed(secure::removed_agents(&env, &dirs)?);
        }
        let audit = config.audit.as_ref().map(|audit| {
            let opened = audit::open(audit, &env.clock);
            let path = audit.file.path.clone();
            opened.map_err(|source| BuildError::Audit { path, source })
        });
        let audit = audit.transpose()?;
        let process = CancellationToken::new();
        let store = env.stores.open(&dirs.state.join("store")).await?;
        let rpc_token = process.child_token();
        let keys = AgentKeys::load(&env, &dirs.state, config.encrypt.clone()).await?;
        if config.tls.plain_gossip {
            keys.set_plain(PlainGossip::Sent);
        }
        let (tokens, stop) = (keys.tokens(), rpc_token.clone());
        let pool = Pool::with_tls(env.clone(), tokens, tls.rpc.clone(), stop);
        Ok(Self {
            addrs: config.advertise_with(bound),
            config,
            env,
            process,
            dirs,
            store,
            keys,
            rpc_token,
            pool,
            tls,
            audit,
            reloads: ReloadRequests::new(),
            acl_of_client: watch::Sender::default(),
        })
    }

    async fn start_replica(&self) -> Result<Option<Replica>, BuildError> {
        let Some(settings) = &self.config.server else {
            return Ok(None);
        };
        let (config, env, dirs) = (&self.config, &self.env, &self.dirs);
        let replica = Replica::start(config, settings, env, dirs, self.addrs, &self.pool);
        replica.await.map(Some)
    }

    async fn load_identity(&self) -> Result<Option<Identity>, BuildError> {
        if self.config.client.is_none() {
            return Ok(None);
        }
        let identity = client::load_identity(&self.env, &self.dirs.state).await?;
        Ok(Some(identity))
    }

    /// The agent's gossip record. Its id is the server's Raft id, or else the node id.
    fn member_record(&self, replica: Option<&Replica>, identity: Option<Identity>) -> MemberRecord {
        let config = &self.config;
        let consensus = replica.map(|r| &r.consensus);
        let id = consensus.map(|c| c.id().0);
        let cluster = consensus.map(Consensus::cluster_id);
        MemberRecord {
            id: id.or(identity.map(|i| i.id.0)).unwrap_or_default(),
            name: config.name.clone(),
            region: config.region.clone(),
            datacenter: config.datacenter.clone(),
            server: config.server.as_ref().map(|s| ServerRole {
                expect: s.bootstrap_expect,
                cluster: cluster.filter(|id| !id.is_nil()),
            }),
            client: config.client.is_some(),
            http_addr: self.addrs.http,
            rpc_addr: self.addrs.rpc,
            serf_addr: self.addrs.serf,
            build: VERSION.to_string(),
            revision: revision::get().to_string(),
            protocol: self.env.level.supported(),
            version: 0,
        }
    }

    fn start_gossip(
        &self,
        serf: gossip::Bound,
        record: MemberRecord,
    ) -> Result<(Gossip, Subsystem), BuildError> {
        let token = self.process.child_token();
        let (gossip, task) = serf
            .start(record, self.keys.ring(), token.clone())
            .map_err(|e| BuildError::Gossip(Box::new(e)))?;
        Ok((gossip, Subsystem::new("gossip", token, task)))
    }

    /// The cluster's API, through the local server if there is one, else through a remote one.
    fn api(&self, server: Option<&RunningServer>, peers: &Peers) -> Arc<dyn Api> {
        match server {
            Some(server) => server.forwarding.clone(),
            None => {
                let (env, pool) = (self.env.clone(), self.pool.clone());
                Arc::new(RemoteApi::new(env, pool, peers.servers.clone()))
            }
        }
    }

    async fn start_client(
        &self,
        identity: Option<Identity>,
        (api, permits): (&Arc<dyn Api>, &Permits),
        peers: &Peers,
        drivers: Option<Drivers>,
        (task_sockets, gateways): (mpsc::Sender<TaskSocket>, mpsc::Sender<Gateway>),
    ) -> Result<Option<Client>, BuildError> {
        let Some((settings, identity)) = self.config.client.as_ref().zip(identity) else {
            return Ok(None);
        };
        let nodes = RemoteNodes::new(self.pool.clone(), None, self.rpc_token.clone());
        let nodes = Arc::new(nodes.with_permits(permits.clone()));
        let context = ClientContext {
            config: &self.config,
            env: &self.env,
            dirs: &self.dirs,
            addrs: self.addrs,
            store: self.store.clone(),
            api: api.clone(),
            nodes: Arc::new(CallerNodes::new(nodes, as_node(Some(identity)))),
            process: &self.process,
            drivers,
            gossip_transport: peers.gossip_transport.clone(),
            task_sockets,
            gateways,
            acl_status: self.acl_of_client.clone(),
        };
        let client = client_role::start(settings, identity, context).await?;
        Ok(Some(client))
    }

    fn local_agent(
        &self,
        gossip: &Gossip,
        peers: &Peers,
        (server, client): (Option<&RunningServer>, Option<&Client>),
        (acl, permits): (AclSwitch, &Permits),
    ) -> Arc<LocalAgent> {
        let components = Components {
            env: self.env.clone(),
            addrs: self.addrs,
            data_dir: self.dirs.root.clone(),
            gossip: gossip.clone(),
            joiner: peers.joiner.clone(),
            federation: peers.federation.clone(),
            pool: self.pool.clone(),
            keys: self.keys.clone(),
            secure: self.tls.rpc.clone().filter(|_| self.config.secure),
            servers: peers.servers.live.clone(),
            consensus: server.map(|s| s.consensus.clone()),
            server: server.map(|s| s.server.clone()),
            reloads: self.reloads.clone(),
            client: client.cloned(),
            acl,
            permits: permits.clone(),
        };
        let doctor = Doctor {
            env: self.env.clone(),
            config: Arc::new(self.config.clone()),
            data_dir: self.dirs.root.clone(),
            prober: Prober::new(
                self.env.clone(),
                gossip.clone(),
                self.pool.clone(),
                self.addrs,
            ),
            client: client.cloned(),
            consensus: server.map(|s| s.consensus.clone()),
            tls: self.tls.clone(),
            turn: tokio::sync::Mutex::default(),
        };
        Arc::new(LocalAgent::new(&self.config, components, doctor))
    }

    /// On servers of secure clusters.
    fn issuer(&self, server: Option<&RunningServer>) -> Option<Arc<Issuer>> {
        let server = server.filter(|_| self.config.secure)?;
        let api = Arc::new(CallerApi::new(server.forwarding.clone(), Caller::Agent));
        let keys = self.keys.clone();
        let issuer = Issuer::new(&self.env, api, keys, &self.dirs.root, &self.config);
        Some(Arc::new(issuer))
    }

    /// In secure clusters.
    fn renewal(
        &self,
        issuer: Option<Arc<Issuer>>,
        server: Option<&RunningServer>,
        peers: &Peers,
        api: &Arc<dyn Api>,
    ) -> Option<Renewal> {
        self.config.secure.then(|| Renewal {
            env: self.env.clone(),
            config: self.config.clone(),
            tls: self.tls.clone(),
            issuer,
            leadership: server.map(|server| server.consensus.leadership()),
            servers: peers.servers.clone(),
            api: api.clone(),
            keys: self.keys.clone(),
            data_dir: self.dirs.root.clone(),
        })
    }

    fn serve_rpc(
        &self,
        listener: Box<dyn Listener>,
        services: Services,
        issuer: Option<&Arc<Issuer>>,
    ) -> Subsystem {
        let join = issuer.map(|issuer| issuer.clone() as Arc<dyn JoinApi>);
        let services = services
            .with_join(join)
            .with_conns_per_address(self.config.rpc_max_conns_per_client)
            .with_tls(self.tls.rpc.clone());
        let token = self.rpc_token.clone();
        let (env, tokens) = (self.env.clone(), self.keys.tokens());
        let serve = tumen_rpc::serve(env, listener, services, tokens, token.clone());
        let runtime = &self.env.network_runtime;
        runtime.enter(|| Subsystem::start("rpc", token, &self.process, serve))
    }
}

/// The caller for the work of this node's client.
fn as_node(identity: Option<Identity>) -> Caller {
    identity.map_or(Caller::Anonymous, |identity| {
        Caller::Node(NodeCredentials {
            node: identity.id,
            secret: identity.secret,
        })
    })
}
