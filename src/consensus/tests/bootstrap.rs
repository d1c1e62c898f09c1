//! New servers bootstrap exactly one cluster, even if links are cut and servers crash meanwhile.

use super::*;
use tumen_model::{Member as GossipMember, MemberRecord, MemberStatus, Members, ServerRole};

/// New servers, with simulated gossip between them.
struct NewServers {
    world: SimWorld,
    machines: Vec<Machine>,
    servers: Vec<Option<(Server, Task<()>)>>,
    members: watch::Sender<Members>,
    expect: u32,
}

impl NewServers {
    async fn new(seed: u64, count: u8, expect: u32) -> Self {
        let world = SimWorld::new(seed);
        let machines: Vec<Machine> = (1..=count).map(|n| Machine::new(&world, n)).collect();
        let mut new_servers = Self {
            world,
            servers: machines.iter().map(|_| None).collect(),
            machines,
            members: watch::Sender::default(),
            expect,
        };
        for n in 0..new_servers.machines.len() {
            new_servers.start(n).await;
        }
        new_servers
    }

    async fn start(&mut self, n: usize) {
        let expect = self.expect;
        let start = self.machines[n].start_with(false, |config| {
            config.bootstrap = Bootstrap::Expect(expect);
        });
        let server = start.await.unwrap();
        let (consensus, members) = (server.consensus.clone(), self.members.subscribe());
        let stop = server.stop.clone();
        let bootstrap = async move {
            stop.run_until_cancelled(consensus.bootstrap(members)).await;
        };
        let bootstrapping = spawn("bootstrap", server.stop.clone(), bootstrap);
        self.servers[n] = Some((server, bootstrapping));
        self.publish_members();
    }

    async fn crash(&mut self, n: usize) {
        let (server, bootstrapping) = self.servers[n].take().expect("it runs");
        let machine = &self.machines[n];
        machine.crash(&self.world, server, true).await;
        bootstrapping.join().await.unwrap();
        self.publish_members();
    }

    /// Publishes the members that the gossip would show: those that run.
    fn publish_members(&self) {
        let member = |(n, server): (usize, &Option<(Server, Task<()>)>)| {
            let (server, _) = server.as_ref()?;
            let address = self.machines[n].address;
            let cluster = server.consensus.cluster_id();
            let record = MemberRecord {
                id: server.consensus.id().0,
                name: self.machines[n].name.clone(),
                region: "global".to_owned(),
                datacenter: "dc1".to_owned(),
                server: Some(ServerRole {
                    expect: self.expect,
                    cluster: (!cluster.is_nil()).then_some(cluster),
                }),
                client: false,
                http_addr: address,
                rpc_addr: address,
                serf_addr: address,
                build: String::new(),
                revision: String::new(),
                protocol: (1, 1),
                version: 1,
            };
            let status = MemberStatus::Alive;
            Some((record.id, GossipMember { record, status }))
        };
        let members = self.servers.iter().enumerate().filter_map(member);
        self.members.send_replace(members.collect());
    }

    fn consensus(&self, n: usize) -> &Consensus {
        &self.servers[n].as_ref().expect("it runs").0.consensus
    }

    /// Waits until `count` servers belong to one cluster and have applied a write of its leader.
    async fn wait_for_cluster(&self, count: usize) -> Uuid {
        let agreed = async {
            loop {
                self.publish_members();
                let running = self.servers.iter().flatten();
                let running: Vec<_> = running.map(|(s, _)| s.consensus.clone()).collect();
                let leader = running.iter().find(|c| c.leadership().borrow().is_leader);
                if let Some(leader) = leader
                    && let Ok(written) = leader.propose(command(7)).await
                {
                    let of = |c: &&Consensus| c.cluster_id() == leader.cluster_id();
                    let members: Vec<_> = running.iter().filter(of).collect();
                    if members.len() == count {
                        for member in members {
                            assert!(member.wait_applied(written.index).await);
                        }
                        return leader.cluster_id();
                    }
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        let agreed = tokio::time::timeout(120 * SECOND, agreed).await;
        agreed.expect("one cluster in time")
    }

    async fn stop(self) {
        for (server, bootstrapping) in self.servers.into_iter().flatten() {
            server.stop().await;
            bootstrapping.join().await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn three_new_servers_bootstrap_one_cluster() {
    let new = NewServers::new(30, 3, 3).await;
    new.wait_for_cluster(3).await;
    let members = new.consensus(0).members();
    assert_eq!(members.iter().filter(|m| m.voter).count(), 3);
    new.stop().await;
}

/// More servers than expected: three bootstrap the cluster, the fourth waits to be added.
#[tokio::test(start_paused = true)]
async fn a_fourth_server_bootstraps_no_second_cluster() {
    let new = NewServers::new(31, 4, 3).await;
    new.wait_for_cluster(3).await;
    tokio::time::sleep(20 * SECOND).await;
    new.publish_members();
    tokio::time::sleep(20 * SECOND).await;
    let outside = (0..4).filter(|n| new.consensus(*n).cluster_id().is_nil());
    assert_eq!(outside.count(), 1);
    new.stop().await;
}

/// A bootstrap of three servers did not complete, and the operator now wants a single server.
#[tokio::test(start_paused = true)]
async fn a_prepared_server_can_become_a_single_server() {
    let mut new = NewServers::new(32, 3, 3).await;
    let first = (0..3).min_by_key(|n| new.consensus(*n).id()).unwrap();
    for n in (0..3).filter(|n| *n != first) {
        new.machines[n].disk.set_sync_delay(SECOND);
    }
    let prepared = async {
        while new
            .consensus(first)
            .inner
            .bootstrap
            .prepared()
            .await
            .is_none()
        {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let prepared = tokio::time::timeout(20 * SECOND, prepared).await;
    prepared.expect("a prepared server in time");
    new.crash(first).await;
    let alone = new.machines[first].start_leader().await;
    assert_eq!(alone.consensus.members().len(), 1);
    alone.stop().await;
    new.stop().await;
}

/// Servers crash and links are cut at random during the bootstrap: afterwards there is exactly one
/// cluster, whatever plans the servers had prepared for.
#[tokio::test(start_paused = true)]
async fn crashes_and_cuts_never_lead_to_two_clusters() {
    for seed in 0..seeds(20) {
        let mut new = NewServers::new(300 + seed, 3, 3).await;
        let entropy = new.machines[0].env.entropy.clone();
        for _ in 0..4 {
            tokio::time::sleep(Duration::from_millis(entropy.range(0..700))).await;
            let (a, b) = (entropy.range(0..3) as usize, entropy.range(0..3) as usize);
            if a == b {
                new.crash(a).await;
                tokio::time::sleep(Duration::from_millis(entropy.range(0..300))).await;
                new.start(a).await;
            } else {
                let network = new.world.network();
                network.cut(&new.machines[a].name, &new.machines[b].name);
            }
        }
        new.world.network().heal_all();
        let cluster = new.wait_for_cluster(3).await;
        for n in 0..3 {
            assert_eq!(new.consensus(n).cluster_id(), cluster, "seed {seed}");
        }
        new.stop().await;
    }
}
