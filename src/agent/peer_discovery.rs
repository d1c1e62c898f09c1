//! Finds other agents, and publishes the addresses of the servers.
//!
//! **Owns** the list of servers that this agent sends requests to, the attempts to join, and the
//! saved members. **Does not** decide which members are alive: the gossip does.
//!
//! An agent searches while no other server is alive, or no other member if it knows of no other
//! servers. It tries all configured addresses and saved members concurrently, with delays that grow
//! up to `retry_interval`.

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use tumen_env::{Env, timeout};
use tumen_model::cluster::node::GossipTransport;
use tumen_model::{MemberRecord, MemberStatus, Members};

use super::config::JoinConfig;
use super::join::{JoinError, Joined, Joiner};
use super::member_cache::{MemberCache, members_to_save};

/// The first delay between two attempts. It doubles after each one.
const DELAY_MIN: Duration = Duration::from_millis(100);

/// The maximum delay.
const DELAY_MAX: Duration = Duration::from_secs(30);

/// How long failures are logged only as debug messages: agents are often started together.
const QUIET_TIME: Duration = Duration::from_secs(3);

/// How many saved clients are tried first, in addition to all servers: if the gossip was
/// partitioned, the servers that respond may know only one part of it.
const CLIENTS_FIRST: usize = 3;

/// The minimum interval between writes of the saved members.
const SAVE_INTERVAL: Duration = Duration::from_secs(5);

/// Runs the discovery of other agents.
pub(super) struct PeerDiscovery {
    pub(super) env: Env,
    pub(super) joiner: Joiner,
    pub(super) join: JoinConfig,
    pub(super) members: watch::Receiver<Members>,
    pub(super) cache: MemberCache,
    /// This agent's member id.
    pub(super) own_id: Uuid,
    pub(super) is_server: bool,
    /// The rpc addresses of the servers, for requests to them.
    pub(super) servers: watch::Sender<Vec<SocketAddr>>,
    /// Those of the saved servers.
    pub(super) saved_servers: watch::Sender<Vec<SocketAddr>>,
    /// Whether the gossip has found that UDP is blocked.
    pub(super) udp_blocked: watch::Receiver<bool>,
    /// The transport over which gossip reaches this agent, for the node's attributes.
    pub(super) gossip_transport: watch::Sender<GossipTransport>,
    /// Cancelled here after `retry_max` attempts to join.
    pub(super) process: CancellationToken,
    /// Cancelled here after one attempt to join each address, or if no attempt is needed.
    pub(super) join_attempted: CancellationToken,
}

/// The members as they were last saved.
type SavedMembers = watch::Sender<Vec<MemberRecord>>;

/// The attempts of the current search.
struct SearchAttempts {
    began: Instant,
    count: u32,
    delay: Duration,
}

impl PeerDiscovery {
    /// Runs until `stop` is cancelled, and saves the members then.
    pub(super) async fn run(self, stop: CancellationToken) {
        let known = self.cache.load().await.unwrap_or_else(|error| {
            tracing::warn!(target: "agent", %error, "could not read the saved members");
            Vec::new()
        });
        self.servers.send_replace(servers_in(&known));
        self.saved_servers.send_replace(servers_in(&known));
        let saved = SavedMembers::new(known);
        tokio::select! {
            biased;
            () = stop.cancelled() => {}
            () = self.follow(&saved) => {}
            () = self.search(&saved) => {}
        }
        self.save(&saved).await;
    }

    /// Publishes and saves changes of the members. Returns when the gossip has ended.
    async fn follow(&self, saved: &SavedMembers) {
        let (mut members, mut udp_blocked) = (self.members.clone(), self.udp_blocked.clone());
        let mut save_at = self.env.clock.now();
        loop {
            let current = members.borrow_and_update().clone();
            self.publish_servers(&current);
            let is_blocked = *udp_blocked.borrow_and_update();
            if self.any_alive(&current, !self.is_server) {
                let transport = if is_blocked {
                    GossipTransport::TcpOnly
                } else {
                    GossipTransport::Udp
                };
                set(&self.gossip_transport, transport);
            }
            if !self.must_search(&current, &saved.borrow()) {
                self.join_attempted.cancel();
            }
            let stale = self.to_save(saved) != *saved.borrow();
            tokio::select! {
                biased;
                () = self.env.clock.sleep_until(save_at), if stale => {
                    self.save(saved).await;
                    save_at = self.env.clock.now() + SAVE_INTERVAL;
                }
                changed = members.changed() => if changed.is_err() { return },
                changed = udp_blocked.changed() => if changed.is_err() { return },
            }
        }
    }

    /// Searches for other agents whenever that is necessary. Returns after `retry_max` attempts, or
    /// when the gossip has ended.
    async fn search(&self, saved: &SavedMembers) {
        let mut members = self.members.clone();
        let mut limit = self.join.limit();
        loop {
            let mut attempts = SearchAttempts::new(self.env.clock.now());
            while self.must_search(&members.borrow(), &saved.borrow()) {
                if self.join_all_known(saved, &attempts).await {
                    limit = None;
                }
                self.join_attempted.cancel();
                let left = limit.map(|limit| limit.saturating_sub(self.since(attempts.began)));
                let longest = left.unwrap_or(DELAY_MAX).min(self.join.interval);
                let delay = attempts.delay(longest);
                let found = members.wait_for(|m| !self.must_search(m, &saved.borrow()));
                let found = async { found.await.is_ok() };
                match timeout(&*self.env.clock, delay, found).await {
                    Ok(true) => {}
                    Ok(false) => return,
                    Err(_) if limit.is_some_and(|limit| self.since(attempts.began) >= limit) => {
                        tracing::error!(target: "agent", "max join retry exhausted, exiting");
                        return self.process.cancel();
                    }
                    Err(_) => {}
                }
            }
            limit = None;
            let missed = members.wait_for(|m| self.must_search(m, &saved.borrow()));
            if missed.await.is_err() {
                return;
            }
        }
    }

    fn since(&self, began: Instant) -> Duration {
        self.env.clock.now().saturating_duration_since(began)
    }

    /// Whether another member is alive; if `server`, another server.
    fn any_alive(&self, members: &Members, server: bool) -> bool {
        members.values().any(|m| {
            let other = m.record.id != self.own_id && m.status == MemberStatus::Alive;
            other && (!server || m.record.server.is_some())
        })
    }

    /// Whether no useful member is alive and there are addresses to try. If there may be other
    /// servers, only those are useful: they may be in another partition of the gossip.
    fn must_search(&self, members: &Members, saved: &[MemberRecord]) -> bool {
        let configured = !self.join.retry.is_empty();
        let servers = configured || saved.iter().any(|r| r.server.is_some());
        (configured || !saved.is_empty()) && !self.any_alive(members, servers || !self.is_server)
    }

    fn publish_servers(&self, members: &Members) {
        let addrs = servers(members);
        // Without live servers, the previous ones are the best guess.
        if !addrs.is_empty() {
            set(&self.servers, addrs);
        }
    }

    fn to_save(&self, saved: &SavedMembers) -> Vec<MemberRecord> {
        members_to_save(&self.members.borrow(), self.own_id, &saved.borrow())
    }

    /// Saves the members if they have changed.
    async fn save(&self, saved: &SavedMembers) {
        let records = self.to_save(saved);
        if records == *saved.borrow() {
            return;
        }
        if let Err(error) = self.cache.save(&records).await {
            tracing::warn!(target: "agent", %error, "could not save the members");
        }
        self.saved_servers.send_replace(servers_in(&records));
        saved.send_replace(records);
    }

    /// Tries all configured addresses and saved members at the same time: first the servers and a
    /// few clients, later more clients. Returns whether a configured address responded.
    async fn join_all_known(&self, saved: &SavedMembers, attempts: &SearchAttempts) -> bool {
        let known = saved.borrow().clone();
        let servers = known.iter().filter(|r| r.server.is_some()).count();
        let others = CLIENTS_FIRST << attempts.count.min(8);
        let not_alive = |r: &&MemberRecord| {
            let status = self.members.borrow().get(&r.id).map(|m| m.status);
            status != Some(MemberStatus::Alive)
        };
        let old = known.iter().take(servers + others).filter(not_alive);
        let old = old.map(|r| self.rejoin(r.serf_addr));
        let configured = self.join.retry.iter();
        let configured = configured.map(|addr| self.join_configured(addr, attempts));
        let (_, responded) = tokio::join!(join_all(old), join_all(configured));
        responded.contains(&true)
    }

    async fn rejoin(&self, addr: SocketAddr) {
        if let Err(error) = self.joiner.join_at(addr).await {
            tracing::debug!(target: "agent", %addr, %error, "could not rejoin a saved member");
        }
    }

    /// Returns whether `addr` responded. It may be the agent's own address, since a list may
    /// contain all agents.
    async fn join_configured(&self, addr: &str, attempts: &SearchAttempts) -> bool {
        let error = match self.joiner.join(addr).await {
            Ok(Joined::OwnRegion) => {
                tracing::info!(target: "agent", addr, "joined");
                return true;
            }
            Ok(Joined::OtherRegion) => return true,
            Err(error) if error.is_own() => return true,
            Err(error) => error,
        };
        let late = self.since(attempts.began) >= QUIET_TIME;
        if late || error.is_refusal() && attempts.count > 0 {
            tracing::warn!(target: "agent", addr, %error, "could not join");
        } else {
            tracing::debug!(target: "agent", addr, %error, "could not join yet");
        }
        if let JoinError::NoGossip { servers, .. } = error {
            self.use_servers_without_gossip(servers);
        }
        false
    }

    /// A client works without gossip, as long as it reaches the servers.
    fn use_servers_without_gossip(&self, servers: Vec<SocketAddr>) {
        set(&self.gossip_transport, GossipTransport::None);
        if !self.is_server {
            set(&self.servers, servers);
        }
    }
}

impl SearchAttempts {
    fn new(now: Instant) -> Self {
        Self {
            began: now,
            count: 0,
            delay: DELAY_MIN,
        }
    }

    /// Counts an attempt; returns the delay after it.
    fn delay(&mut self, longest: Duration) -> Duration {
        let delay = self.delay.min(longest.clamp(DELAY_MIN, DELAY_MAX));
        self.delay = self.delay.saturating_mul(2).min(DELAY_MAX);
        self.count += 1;
        delay
    }
}

/// Sets a value, and notifies its receivers only if that changes it.
fn set<T: PartialEq>(sender: &watch::Sender<T>, value: T) {
    sender.send_if_modified(|current| {
        let changed = *current != value;
        *current = value;
        changed
    });
}

/// The addresses of the servers among these members.
fn servers_in(records: &[MemberRecord]) -> Vec<SocketAddr> {
    let servers = records.iter().filter(|r| r.server.is_some());
    servers.map(|r| r.rpc_addr).collect()
}

/// The addresses of live servers; without any, those of failed servers.
fn servers(members: &Members) -> Vec<SocketAddr> {
    let with = |status: MemberStatus| {
        let those = members.values().filter(move |m| m.status == status);
        let those = those.filter(|m| m.record.server.is_some());
        those.map(|m| m.record.rpc_addr).collect::<Vec<_>>()
    };
    let alive = with(MemberStatus::Alive);
    if alive.is_empty() {
        with(MemberStatus::Failed)
    } else {
        alive
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::super::member_cache::tests::member;
    use super::*;
    use tumen_env::sim::SimWorld;
    use tumen_env::{Task, spawn};
    use tumen_federation::Federation;
    use tumen_gossip as gossip;
    use tumen_gossip::{Gossip, Keyring};
    use tumen_rpc::{ClusterToken, Pool};

    const SECOND: Duration = Duration::from_secs(1);

    /// An agent's gossip on its own machine, without other members at first.
    struct Node {
        env: Env,
        record: MemberRecord,
        cache: MemberCache,
        gossip: Gossip,
        task: Task<()>,
    }

    async fn node(world: &SimWorld, number: u128, server: bool) -> Node {
        let name = format!("m{number}");
        let env = world.env(&name);
        let record = record(number, server);
        let bound = gossip::bind(env.clone(), record.serf_addr).await.unwrap();
        let keys = Keyring::new(Vec::new(), env.entropy.clone());
        let stop = CancellationToken::new();
        let (gossip, task) = bound.start(record.clone(), keys, stop).unwrap();
        Node {
            cache: MemberCache::new(Arc::new(world.store(&name))),
            env,
            record,
            gossip,
            task,
        }
    }

    fn record(number: u128, server: bool) -> MemberRecord {
        member(number, server, MemberStatus::Alive).record
    }

    impl Node {
        /// The discovery of this agent, with configured addresses to join.
        fn discovery(&self, retry_join: &[MemberRecord]) -> PeerDiscovery {
            let (env, gossip) = (self.env.clone(), self.gossip.clone());
            let process = CancellationToken::new();
            let pool = Pool::new(env.clone(), ClusterToken::default(), process.clone());
            let peers = (gossip.members(), watch::Sender::default().subscribe());
            let own = self.record.clone();
            let federation = Federation::new(env.clone(), pool.clone(), own, peers, Vec::new());
            PeerDiscovery {
                joiner: Joiner::new(env.clone(), gossip.clone(), pool, federation),
                join: JoinConfig {
                    retry: retry_join.iter().map(|r| r.serf_addr.to_string()).collect(),
                    ..JoinConfig::default()
                },
                members: gossip.members(),
                cache: self.cache.clone(),
                own_id: self.record.id,
                is_server: self.record.server.is_some(),
                servers: watch::Sender::default(),
                saved_servers: watch::Sender::default(),
                udp_blocked: gossip.udp_blocked(),
                gossip_transport: watch::Sender::default(),
                process,
                join_attempted: CancellationToken::new(),
                env,
            }
        }

        /// Waits until its members meet a condition.
        async fn until(&self, check: impl Fn(&Members) -> bool) {
            let mut members = self.gossip.members();
            let seen = async { members.wait_for(|m| check(m)).await.is_ok() };
            let waited = timeout(&*self.env.clock, 120 * SECOND, seen).await;
            let there = self.gossip.members().borrow().clone();
            assert_eq!(waited, Ok(true), "{there:#?}");
        }

        async fn until_it_sees(&self, other: &Node, status: MemberStatus) {
            let id = other.record.id;
            self.until(|m| m.get(&id).map(|m| m.status) == Some(status))
                .await;
        }
    }

    fn run(discovery: PeerDiscovery) -> Task<()> {
        let stop = CancellationToken::new();
        spawn("discovery", stop.clone(), discovery.run(stop))
    }

    fn alive(members: &Members) -> usize {
        let alive = members.values().filter(|m| m.status == MemberStatus::Alive);
        alive.count()
    }

    /// The first delays are much shorter than an interval.
    #[tokio::test(start_paused = true)]
    async fn the_search_ends_after_retry_max_intervals() {
        let world = SimWorld::new(1);
        let lone = node(&world, 1, true).await;
        let mut discovery = lone.discovery(&[record(2, true)]);
        discovery.join.interval = 15 * SECOND;
        discovery.join.tries_max = 3;
        let (process, began) = (discovery.process.clone(), lone.env.clock.now());
        discovery.run(CancellationToken::new()).await;
        assert!(process.is_cancelled());
        assert_eq!((lone.env.clock.now() - began).as_secs(), 45);
    }

    #[tokio::test(start_paused = true)]
    async fn a_server_searches_for_servers_although_clients_are_alive() {
        let world = SimWorld::new(2);
        let (two, client) = (node(&world, 2, true).await, node(&world, 3, false).await);
        let searching = run(two.discovery(&[record(1, true)]));
        client.gossip.join_one(two.record.serf_addr).await.unwrap();
        two.env.clock.sleep(60 * SECOND).await;
        let one = node(&world, 1, true).await;
        two.until_it_sees(&one, MemberStatus::Alive).await;
        searching.stop().await.unwrap();
    }

    /// No address is configured; the two were joined by a command.
    #[tokio::test(start_paused = true)]
    async fn members_joined_in_this_run_are_searched_too() {
        let world = SimWorld::new(3);
        let (one, two) = (node(&world, 1, true).await, node(&world, 2, true).await);
        let searching = run(two.discovery(&[]));
        two.gossip.join_one(one.record.serf_addr).await.unwrap();
        two.until_it_sees(&one, MemberStatus::Alive).await;
        two.env.clock.sleep(2 * SAVE_INTERVAL).await;
        world.network().power_off("m1");
        two.until_it_sees(&one, MemberStatus::Failed).await;
        one.task.stop().await.unwrap();
        world.network().power_on("m1");
        // As after three days, when the gossip itself no longer tries.
        two.gossip.force_leave("node-1", true).await.unwrap();
        two.until(|m| m.len() == 1).await;
        let again = node(&world, 1, true).await;
        two.until_it_sees(&again, MemberStatus::Alive).await;
        searching.stop().await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn an_address_that_does_not_respond_delays_nothing() {
        let world = SimWorld::new(4);
        let (one, silent) = (node(&world, 1, true).await, node(&world, 2, true).await);
        world.network().power_off("m2");
        let (new, lone) = (node(&world, 3, false).await, node(&world, 4, false).await);
        let clock = &new.env.clock;
        let began = clock.now();
        let discovery = new.discovery(&[silent.record.clone(), one.record.clone()]);
        let mut servers = discovery.servers.subscribe();
        let searching = run(discovery);
        let found = servers.wait_for(|servers| *servers == [one.record.rpc_addr]);
        drop(found.await.unwrap());
        assert!(clock.now() - began < 2 * SECOND);
        searching.stop().await.unwrap();

        let searching = run(lone.discovery(&[silent.record]));
        clock.sleep(SECOND).await;
        let stopping = clock.now();
        searching.stop().await.unwrap();
        assert!(clock.now() - stopping < SECOND);
    }

    /// In a large cluster, each restart would otherwise cause hundreds of exchanges.
    #[tokio::test(start_paused = true)]
    async fn a_restarted_agent_tries_all_clients_only_if_no_server_responds() {
        let world = SimWorld::new(5);
        let one = node(&world, 1, true).await;
        let mut clients = Vec::new();
        for number in 3..=9 {
            clients.push(node(&world, number, false).await);
        }
        let known = |server: u128, clients: &[Node]| {
            let mut known = vec![record(server, true)];
            known.extend(clients.iter().map(|c| c.record.clone()));
            known
        };
        let served = node(&world, 10, false).await;
        served.cache.save(&known(1, &clients)).await.unwrap();
        let searching = run(served.discovery(&[]));
        served.until_it_sees(&one, MemberStatus::Alive).await;
        served.env.clock.sleep(5 * SECOND).await;
        assert_eq!(alive(&served.gossip.members().borrow()), 2 + CLIENTS_FIRST);
        searching.stop().await.unwrap();

        let lost = node(&world, 11, false).await;
        // These do not know the server yet.
        let alone = &clients[CLIENTS_FIRST..];
        lost.cache.save(&known(2, alone)).await.unwrap();
        let searching = run(lost.discovery(&[]));
        lost.until(|m| alive(m) == 1 + alone.len()).await;
        searching.stop().await.unwrap();
    }
}
