//! Tests one server and three servers on simulated machines, which are killed, disconnected and
//! restarted, and whose disks fail.

#![allow(clippy::disallowed_methods, reason = "tests wait on the paused clock")]

mod bootstrap;
mod disk_failures;
mod distance;
mod failover;
mod kill;
mod recovery;
mod single_server;
mod three_servers;

use std::{net::SocketAddr, path::PathBuf};

use futures_util::future::join_all;
use tokio_util::sync::CancellationToken;

use super::*;
use tumen_env::{
    Task,
    sim::{SimDisk, SimWorld},
    spawn,
};
use tumen_model::testing;
use tumen_model::{EvalId, Timestamp};
use tumen_rpc::{ClusterToken, ConnKind, Pool, Services, serve};
use tumen_state::Change;

const SECOND: Duration = Duration::from_secs(1);
const DIR: &str = "/raft";

/// A command that adds evaluation `n`; [`has`] returns whether it was applied.
fn command(n: u64) -> Command {
    let eval = testing::eval(n.into(), &testing::job("j", 1));
    Command::new(Timestamp(1), Change::UpsertEvals(vec![eval]))
}

fn has(snapshot: &Snapshot, n: u64) -> bool {
    snapshot.eval(EvalId(testing::uuid(n.into()))).is_some()
}

fn small_log() -> LogConfig {
    LogConfig {
        segment_bytes: 16 << 10,
        preallocate_bytes: 4 << 10,
        cache_entries: 16,
        cache_bytes: 4 << 10,
    }
}

/// How many seeds to try; `TUMEN_SEEDS` overrides it for a longer search.
fn seeds(default: u64) -> u64 {
    let seeds = std::env::var("TUMEN_SEEDS").ok();
    seeds.and_then(|n| n.parse().ok()).unwrap_or(default)
}

impl Consensus {
    /// Commits several commands, in order and in few batches; each has its own result.
    async fn propose_many(&self, commands: Vec<Command>) -> Vec<Result<Applied, ProposeError>> {
        join_all(commands.into_iter().map(|command| self.propose(command))).await
    }

    /// Triggers a snapshot, regardless of the policy.
    async fn take_snapshot(&self) {
        self.inner.raft.trigger().snapshot().await.unwrap();
    }
}

/// A machine that may run a server.
struct Machine {
    name: String,
    env: Env,
    disk: SimDisk,
    address: SocketAddr,
}

/// A running server.
struct Server {
    consensus: Consensus,
    stop: CancellationToken,
    serving: Task<()>,
}

impl Machine {
    fn new(world: &SimWorld, n: u8) -> Self {
        let name = format!("10.0.0.{n}");
        let address = SocketAddr::new(name.parse().unwrap(), 4647);
        Self {
            env: world.env(&name),
            disk: world.disk(&name),
            address,
            name,
        }
    }

    fn config(&self, pool: Pool, bootstrap: bool) -> Config {
        Config {
            env: self.env.clone(),
            dir: PathBuf::from(DIR),
            me: self.peer(),
            store: Store::new(),
            pool,
            addresses: Arc::new(|_| None),
            bootstrap: if bootstrap {
                Bootstrap::SingleServer
            } else {
                Bootstrap::Expect(0)
            },
            log: small_log(),
            timers: None,
            raft_multiplier: 1,
            snapshots: SnapshotPolicy::default(),
        }
    }

    fn peer(&self) -> Peer {
        let build = "1.0.0".to_owned();
        Peer {
            name: self.name.clone(),
            rpc: self.address.to_string(),
            build,
        }
    }

    async fn start_with(
        &self,
        bootstrap: bool,
        change: impl FnOnce(&mut Config),
    ) -> Result<Server, StartError> {
        let stop = CancellationToken::new();
        let pool = Pool::new(self.env.clone(), ClusterToken::default(), stop.clone());
        let mut config = self.config(pool, bootstrap);
        change(&mut config);
        let consensus = Consensus::start(config).await?;
        let services = Services::new()
            .with(ConnKind::Raft, consensus.service())
            .with(ConnKind::Snapshot, consensus.service());
        let listener = self.env.net.listen(self.address).await.unwrap();
        let token = ClusterToken::default();
        let serve = serve(self.env.clone(), listener, services, token, stop.clone());
        let serving = spawn("serve", stop.clone(), serve);
        Ok(Server {
            consensus,
            stop,
            serving,
        })
    }

    async fn start(&self, bootstrap: bool) -> Server {
        self.start_with(bootstrap, |_| ()).await.unwrap()
    }

    /// Starts a single server and waits until it leads.
    async fn start_leader(&self) -> Server {
        let server = self.start(true).await;
        server.becomes_leader().await;
        server
    }

    /// Stops a server without letting it finish anything: its network is gone, and its disk loses
    /// unsynced data after a power cut.
    async fn crash(&self, world: &SimWorld, server: Server, power_cut: bool) {
        if power_cut {
            self.disk.crash();
        } else {
            self.disk.kill();
        }
        world.network().crash(&self.name);
        server.end().await;
    }
}

impl Server {
    async fn becomes_leader(&self) {
        let mut leadership = self.consensus.leadership();
        let led = leadership.wait_for(|leadership| leadership.is_leader);
        tokio::time::timeout(20 * SECOND, led)
            .await
            .expect("a leader in time")
            .unwrap();
    }

    /// Stops the tasks of a server that the others can no longer reach.
    async fn end(self) {
        self.stop.cancel();
        // Its last writes fail on the dead disk.
        drop(self.consensus.shutdown().await);
        self.serving.join().await.unwrap();
    }

    async fn stop(self) {
        self.consensus.shutdown().await.unwrap();
        self.stop.cancel();
        self.serving.join().await.unwrap();
    }
}

/// Three servers of one cluster.
struct Cluster {
    world: SimWorld,
    machines: Vec<Machine>,
    servers: Vec<Option<Server>>,
}

impl Cluster {
    async fn new(seed: u64) -> Self {
        let world = SimWorld::new(seed);
        let machines: Vec<Machine> = (1..=3).map(|n| Machine::new(&world, n)).collect();
        let first = machines[0].start_leader().await;
        let mut servers = vec![Some(first)];
        for machine in &machines[1..] {
            servers.push(Some(machine.start(false).await));
        }
        let cluster = Self {
            world,
            machines,
            servers,
        };
        let leader = cluster.server(0);
        leader.consensus.read_barrier().await.unwrap();
        for n in 1..3 {
            let id = cluster.server(n).consensus.id();
            leader
                .consensus
                .add_learner(id, cluster.machines[n].peer())
                .await
                .unwrap();
            leader
                .consensus
                .promote(BTreeSet::from([id]))
                .await
                .unwrap();
        }
        cluster
    }

    fn server(&self, n: usize) -> &Server {
        self.servers[n].as_ref().expect("the server runs")
    }

    fn running(&self) -> impl Iterator<Item = (usize, &Server)> {
        let servers = self.servers.iter().enumerate();
        servers.filter_map(|(n, server)| server.as_ref().map(|server| (n, server)))
    }

    /// Waits for a server that is confirmed as leader by a majority.
    async fn leader(&self) -> usize {
        let search = async {
            loop {
                for (n, server) in self.running() {
                    if server.consensus.leadership().borrow().is_leader
                        && server.consensus.read_barrier().await.is_ok()
                    {
                        return n;
                    }
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(30 * SECOND, search)
            .await
            .expect("a leader in time")
    }

    async fn crash(&mut self, n: usize, power_cut: bool) {
        let server = self.servers[n].take().expect("the server runs");
        self.machines[n].crash(&self.world, server, power_cut).await;
    }

    async fn restart(&mut self, n: usize) {
        self.servers[n] = Some(self.machines[n].start(false).await);
    }

    /// Waits until all servers have applied what the leader has confirmed, and checks that their
    /// states are equal.
    async fn converge(&self) -> Snapshot {
        let leader = self.server(self.leader().await);
        let index = leader.consensus.read_barrier().await.unwrap();
        for (n, server) in self.running() {
            let applied = server.consensus.wait_applied(index);
            let in_time = tokio::time::timeout(20 * SECOND, applied).await;
            assert!(in_time.unwrap_or_else(|_| panic!("server {n} does not catch up")));
        }
        let state = leader.consensus.snapshot();
        for (n, server) in self.running() {
            let same = server.consensus.snapshot().dump() == state.dump();
            assert!(same, "server {n} differs");
        }
        state
    }

    async fn stop(self) {
        for server in self.servers.into_iter().flatten() {
            server.stop().await;
        }
    }
}
