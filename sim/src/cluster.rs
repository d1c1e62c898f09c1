//! A cluster of simulated machines, and the operations that scenarios perform on it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::stream::{FuturesUnordered, StreamExt};
use hyper::Method;
use serde_json::{Value, json};
use tokio::sync::watch;

use tumen_consensus as consensus;
use tumen_consensus::{Consensus, ServerId};
use tumen_env::sim::{SimEntropy, SimNetwork, SimWorld};
use tumen_env::{Entropy, Env, timeout};
use tumen_model::{
    AllocClientStatus, AllocId, Allocation, ClusterView, Deployment, DeploymentStatus, JobKey,
    Level, NodeStatus,
};
use tumen_state::Snapshot;

use crate::fault::LEADER;
use crate::http::{Response, send_request};
use crate::invariants::{Disruption, InvariantChecker, TABLES};
use crate::jobs;
use crate::machine::{ClusterContext, Machine, Role};
use crate::secure::{self, Security};
use crate::tokens::MANAGEMENT;
use crate::trace::Trace;

/// How long a scenario waits for a state, in simulated time.
const WAIT_TIMEOUT: Duration = Duration::from_secs(900);
/// How long an operator repeats a request that fails.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);
/// Delay between two attempts.
const RETRY: Duration = Duration::from_millis(200);

/// A simulated cluster. Servers are named `s1`, `s2`, …, and clients `c1`, `c2`, ….
pub struct Cluster {
    /// The operator's machine.
    pub env: Env,
    pub trace: Trace,
    pub invariants: InvariantChecker,
    pub(crate) context: ClusterContext,
    machines: BTreeMap<String, Machine>,
    /// Changes when a task starts or ends on any machine.
    changed: watch::Receiver<u64>,
}

impl Cluster {
    /// Starts a cluster with this many servers and clients, and waits until it is ready. In some
    /// seeds it controls access.
    pub async fn boot(seed: u64, trace: Trace, servers: u8, clients: u8) -> Self {
        let world = SimWorld::new(seed);
        let (changes, changed) = watch::channel(0);
        let context = ClusterContext {
            world: world.clone(),
            trace: trace.clone(),
            invariants: InvariantChecker::new(trace.clone()),
            seeds: (1..=servers)
                .map(|n| SocketAddr::new(address('s', n), 4648))
                .collect(),
            changes,
            controls_access: controls_access(seed),
            security: Security::of(seed),
        };
        let secure = context.security.is_secure();
        let expect = |n| match n {
            1 if secure => 1,
            _ if secure => 0, // it joins the first one
            _ => servers,
        };
        let server = |n| machine(&context, 's', n, Role::Server(expect(n)));
        let client = |n| machine(&context, 'c', n, Role::Client);
        let mut machines: Vec<Machine> = (1..=servers)
            .map(server)
            .chain((1..=clients).map(client))
            .collect();
        if starts_old(seed) {
            machines
                .iter_mut()
                .for_each(|m| m.env.level = Level::OLDEST);
        }
        let mut cluster = Self {
            env: world.env("op"),
            trace,
            invariants: context.invariants.clone(),
            machines: machines.into_iter().map(|m| (m.name.clone(), m)).collect(),
            context,
            changed,
        };
        if secure {
            cluster.start_first().await;
            cluster.bootstrap_access().await;
            cluster.prepare_all().await;
        }
        let all = cluster.machines.values_mut();
        let others = all.filter(|machine| !machine.is_up());
        futures_util::future::join_all(others.map(Machine::start)).await;
        cluster.wait_until_ready().await;
        if !secure {
            cluster.bootstrap_access().await;
        }
        cluster
    }

    /// Creates the management token, if the cluster controls access.
    async fn bootstrap_access(&self) {
        if self.context.controls_access {
            let secret = json!({"BootstrapSecret": MANAGEMENT});
            let created = self.call(Method::PUT, "/v1/acl/bootstrap", secret).await;
            created.expect("the first token is created");
        }
    }

    /// Whether requests need a token.
    pub fn controls_access(&self) -> bool {
        self.context.controls_access
    }

    /// Waits until every server votes and every client is ready.
    pub async fn wait_until_ready(&self) {
        let clients = self.names('c').len();
        let ready = |view: &Snapshot| {
            let nodes = view.nodes();
            let ready = nodes.iter().filter(|n| n.status == NodeStatus::Ready);
            (self.all_servers_vote() && ready.count() >= clients).then_some(())
        };
        self.wait_until("the cluster is ready", ready).await;
    }

    /// Whether all servers are running, exactly these are voters, and all of them have committed
    /// that membership.
    pub fn all_servers_vote(&self) -> bool {
        let all: BTreeSet<ServerId> = self.running_servers().map(|(_, c)| c.id()).collect();
        let agrees = |consensus: &Consensus| {
            let status = consensus.status();
            let voters = status.members.iter().filter(|m| m.voter).map(|m| m.id);
            let settled = status.members_index <= status.commit_index;
            settled && status.role != consensus::Role::Stopped && voters.eq(all.iter().copied())
        };
        all.len() == self.names('s').len() && self.running_servers().all(|(_, c)| agrees(c))
    }

    /// Names of the machines with this prefix.
    pub fn names(&self, kind: char) -> Vec<String> {
        let names = self.machines.keys().filter(|name| name.starts_with(kind));
        names.cloned().collect()
    }

    /// Resolves [`LEADER`] to the current leader, or to `s1` if there is none.
    pub fn resolve(&self, name: &str) -> String {
        match name {
            LEADER => self.leader().unwrap_or_else(|| "s1".to_owned()),
            name => name.to_owned(),
        }
    }

    pub fn machine(&self, name: &str) -> &Machine {
        &self.machines[&self.resolve(name)]
    }

    pub fn machine_mut(&mut self, name: &str) -> &mut Machine {
        let name = self.resolve(name);
        self.machines.get_mut(&name).expect("the machine exists")
    }

    pub fn machines(&self) -> impl Iterator<Item = &Machine> {
        self.machines.values()
    }

    pub fn world(&self) -> &SimWorld {
        &self.context.world
    }

    pub fn network(&self) -> &SimNetwork {
        self.context.world.network()
    }

    /// The running servers by name.
    pub fn running_servers(&self) -> impl Iterator<Item = (&str, &Consensus)> {
        let running = self.machines.values();
        running.filter_map(|m| Some((m.name.as_str(), m.consensus()?)))
    }

    /// Name of the current leader.
    pub fn leader(&self) -> Option<String> {
        let mut running = self.running_servers();
        let leader = running.find(|(_, c)| c.leadership().borrow().is_leader);
        leader.map(|(name, _)| name.to_owned())
    }

    /// Waits until a server other than `old` is leader.
    pub async fn next_leader(&self, old: &str, limit: Duration) -> Option<String> {
        let others = self.running_servers().filter(|(name, _)| *name != old);
        let leads = |(name, consensus): (&str, &Consensus)| {
            let (name, mut leadership) = (name.to_owned(), consensus.leadership());
            async move {
                let leads = leadership.wait_for(|now| now.is_leader).await.is_ok();
                leads.then_some(name)
            }
            .boxed()
        };
        let mut elected = others.map(leads).collect::<FuturesUnordered<_>>();
        let first = async {
            while let Some(ended) = elected.next().await {
                if ended.is_some() {
                    return ended;
                }
            }
            None
        };
        timeout(&*self.env.clock, limit, first).await.ok()?
    }

    /// Adds a machine for another server, which is not started. Returns its name.
    pub fn add_server(&mut self) -> String {
        let count = self.names('s').len();
        let n = u8::try_from(count + 1).expect("there are few servers");
        let mut new = machine(&self.context, 's', n, Role::Server(0));
        if !new.is_secure() && self.machines.values().any(Machine::is_secure) {
            secure::make_member(&mut new);
        }
        let name = new.name.clone();
        self.machines.insert(name.clone(), new);
        name
    }

    /// Starts an agent. In a secure cluster it gets a new token if it needs one.
    pub async fn start(&mut self, name: &str) {
        if self.prepare_join(name).await {
            self.machine_mut(name).start().await;
        }
    }

    pub async fn kill(&mut self, name: &str) {
        self.machine_mut(name).kill().await;
    }

    pub async fn power_cut(&mut self, name: &str) {
        self.machine_mut(name).power_cut().await;
    }

    /// Cuts a machine off from all others and from the operator.
    pub fn isolate(&self, name: &str) {
        self.trace.add(name, "is isolated");
        for other in self.machines.keys().map(String::as_str).chain(["op"]) {
            if other != name {
                self.cut(name, other);
            }
        }
    }

    /// Cuts the link between two machines in both directions.
    pub fn cut(&self, a: &str, b: &str) {
        self.cut_one_way(a, b);
        self.cut_one_way(b, a);
    }

    /// Drops everything that `from` sends to `to`.
    pub fn cut_one_way(&self, from: &str, to: &str) {
        self.invariants
            .disruption_started(Disruption::link(from, to));
        self.network().cut_one_way(from, to);
    }

    /// Heals the link between two machines in both directions.
    pub fn heal_link(&self, a: &str, b: &str) {
        let link = Disruption::link(a, b);
        self.invariants.disruption_ended(|other| *other == link);
        self.network().heal(a, b);
    }

    /// Removes all faults of the network.
    pub fn heal(&self) {
        self.trace.add("net", "is healed");
        self.invariants
            .disruption_ended(|disruption| !matches!(disruption, Disruption::Machine(_)));
        self.network().heal_all();
    }

    // ---- operator requests ----

    /// Sends a request to one agent after another until it succeeds or is rejected.
    pub async fn call(&self, method: Method, path: &str, body: Value) -> Result<Response, String> {
        let until = self.env.clock.now() + CALL_TIMEOUT;
        let up: Vec<_> = self.machines.values().filter(|m| m.is_up()).collect();
        let mut last = "no agent is running".to_owned();
        for machine in up.iter().cycle() {
            let request = (method.clone(), path, body.clone());
            match send_request(&self.env, machine.http(), request, CALL_TIMEOUT / 4).await {
                Ok(response) if response.status == 200 => return Ok(response),
                Ok(response) if response.status < 500 => return Err(response.body.to_string()),
                Ok(response) => last = response.body.to_string(),
                Err(error) => last = error,
            }
            if self.env.clock.now() > until {
                break;
            }
            self.env.clock.sleep(RETRY).await;
        }
        Err(last)
    }

    /// Registers a job in its JSON form.
    pub async fn register(&self, job: &Value) -> Result<Response, String> {
        let body = json!({"Job": job});
        self.call(Method::PUT, "/v1/jobs", body).await
    }

    pub async fn stop_job(&self, id: &str) -> Result<Response, String> {
        let path = format!("/v1/job/{id}");
        self.call(Method::DELETE, &path, Value::Null).await
    }

    // ---- cluster state ----

    /// The running server with the highest applied index.
    fn newest(&self) -> &Consensus {
        let running = self.running_servers().map(|(_, consensus)| consensus);
        let newest = running.max_by_key(|c| c.snapshot().index());
        newest.expect("a server is running")
    }

    pub fn view(&self) -> Snapshot {
        self.newest().snapshot()
    }

    /// Waits until `condition` returns a value. It is called after every change of the state and of
    /// the running tasks.
    pub async fn wait_until<T>(&self, what: &str, condition: impl Fn(&Snapshot) -> Option<T>) -> T {
        let found = self.wait_until_within(WAIT_TIMEOUT, &condition).await;
        let found = found.unwrap_or_else(|| panic!("timeout waiting until {what}"));
        self.trace.add("scenario", what);
        found
    }

    /// Like [`Cluster::wait_until`], but returns `None` after `limit`.
    pub async fn wait_until_within<T>(
        &self,
        limit: Duration,
        condition: impl Fn(&Snapshot) -> Option<T>,
    ) -> Option<T> {
        let store = self.newest().store();
        let watcher = store.watch(TABLES);
        let mut tasks = self.changed.clone();
        let waited = timeout(&*self.env.clock, limit, async {
            loop {
                if let Some(found) = condition(&store.snapshot()) {
                    return found;
                }
                tokio::select! {
                    biased;
                    () = watcher.changed() => {}
                    changed = tasks.changed() => changed.expect("the machines exist"),
                    // No table contains the Raft membership.
                    () = self.env.clock.sleep(RETRY) => {}
                }
            }
        });
        waited.await.ok()
    }

    /// Waits until a job has exactly `count` allocations that should run, and all of them are
    /// running.
    pub async fn wait_until_running(&self, id: &str, count: usize) -> Vec<Arc<Allocation>> {
        let what = format!("{count} of {id} run");
        self.wait_until(&what, |view| {
            let desired = desired_allocs(view, id);
            let all_run = desired
                .iter()
                .all(|a| a.client_status == AllocClientStatus::Running);
            (desired.len() == count && all_run).then_some(desired)
        })
        .await
    }

    /// Waits until `count` allocations are running, none of them on `node`.
    pub async fn wait_until_moved_from(
        &self,
        node: &str,
        id: &str,
        count: usize,
    ) -> Vec<Arc<Allocation>> {
        let what = format!("{id} has left {node}");
        let left = |view: &Snapshot| {
            desired_allocs(view, id)
                .iter()
                .all(|a| a.node_name != node)
                .then_some(())
        };
        self.wait_until(&what, left).await;
        self.wait_until_running(id, count).await
    }

    /// Waits until the latest deployment belongs to this job version and has this status.
    pub async fn wait_for_deployment(
        &self,
        id: &str,
        version: u64,
        status: DeploymentStatus,
    ) -> Arc<Deployment> {
        let what = format!("deployment of {id} {version} is {}", status.as_str());
        self.wait_until(&what, |view| {
            let latest = view.latest_deployment(&key(id));
            latest.filter(|d| d.job_version == version && d.status == status)
        })
        .await
    }

    /// The machines on which the tasks of an allocation are running.
    pub fn machines_running(&self, alloc: AllocId) -> Vec<&str> {
        let runs = |m: &&Machine| m.engine.running().iter().any(|(id, _)| *id == alloc);
        let machines = self.machines.values().filter(runs);
        machines.map(|m| m.name.as_str()).collect()
    }

    /// Number of times that the task of an allocation was started, on all machines.
    pub fn starts(&self, alloc: AllocId) -> u32 {
        let machines = self.machines.values();
        machines.map(|m| m.engine.starts(alloc, "t")).sum()
    }
}

/// Whether the first machines of a seed have the oldest version of the agent.
pub fn starts_old(seed: u64) -> bool {
    SimEntropy::named(seed, "version").range(0..2) == 0
}

/// Whether the cluster of a seed controls access. Old agents cannot.
pub fn controls_access(seed: u64) -> bool {
    !starts_old(seed) && SimEntropy::named(seed, "access").range(0..2) == 0
}

fn address(kind: char, n: u8) -> IpAddr {
    IpAddr::from([10, 0, if kind == 's' { 1 } else { 2 }, n])
}

fn machine(context: &ClusterContext, kind: char, n: u8, role: Role) -> Machine {
    Machine::new(context, &format!("{kind}{n}"), address(kind, n), role)
}

/// Key of a job in its namespace.
pub fn key(id: &str) -> JobKey {
    JobKey::new(jobs::namespace(id), id)
}

/// The allocations of a job that should be running.
pub fn desired_allocs(view: &Snapshot, id: &str) -> Vec<Arc<Allocation>> {
    let mut allocs = view.allocs_of_job(&key(id));
    allocs.retain(|a| !a.is_server_terminal() && !a.is_client_terminal());
    allocs
}
