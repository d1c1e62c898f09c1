//! Autopilot: adds servers to the Raft cluster, promotes them to voters, and removes dead ones.
//!
//! A new server in the gossip pool becomes a learner at once, and a voter when it has been healthy
//! for the stabilization time. A server that left is removed at once, a failed one after
//! [`DEAD_SERVER_TIMEOUT`], but never so many that the others would lose their quorum
//! ([`Membership::can_remove`]). [`Membership::next_step`] decides on one change at a time; the
//! task applies it and checks again.
//!
//! It also raises the cluster's [`Level`] when the last server with an older version was upgraded
//! or removed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;
use uuid::Uuid;

use super::spawn_essential;
use crate::Ctx;
use crate::ops::trust_of;
use tumen_consensus::{Consensus, Member as Peer, MembershipError, ServerId, Status};
use tumen_env::{TaskSet, timeout};
use tumen_model::cluster::autopilot::AutopilotConfig;
use tumen_model::operation::SetConfig;
use tumen_model::scheduling::view::SchedulerConfig;
use tumen_model::{ClusterView, Level, Member, MemberStatus, Members, Timestamp};
use tumen_rpc::api::{ClusterHealth, ServerHealth};
use tumen_state::{Change, Command};

/// How often the leader checks the servers if gossip reports no change.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a server may have failed before it is removed.
const DEAD_SERVER_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest stabilization time while there are fewer than three voters.
const FAST_STABILIZATION: Duration = Duration::from_secs(2);
/// Further servers stay learners, ready to replace a voter.
const VOTERS_MAX: usize = 5;
/// Within this time, at most a minority of the voters is removed for having failed.
const REMOVAL_WINDOW: Duration = Duration::from_secs(600);
/// How long one membership change may take.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// One membership change.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Step {
    Add(Uuid),
    Promote(Uuid),
    Remove { id: Uuid, failed: bool },
}

/// Since when a server has been healthy or failed.
#[derive(Clone, Copy, Debug, Default)]
struct Since {
    healthy: Option<(Instant, Timestamp)>,
    failed: Option<Instant>,
}

/// The Raft cluster as the leader sees it at one moment.
struct Membership<'a> {
    now: Instant,
    config: AutopilotConfig,
    cluster: Uuid,
    peers: &'a [Peer],
    members: &'a Members,
    since: &'a BTreeMap<Uuid, Since>,
    /// How many servers were removed for having failed within [`REMOVAL_WINDOW`].
    removed: usize,
    /// The cluster's level: a server that does not support it cannot join.
    level: Level,
}

impl Membership<'_> {
    /// The next membership change, if one is needed.
    fn next_step(&self) -> Option<Step> {
        // An operator removed the leader itself. It leads until there is a successor, which
        // continues.
        if !self.peers.iter().any(|peer| peer.leader) {
            return None;
        }
        let remove = |peer: &Peer, failed| Step::Remove {
            id: peer.id.0,
            failed,
        };
        let left = self.peers.iter().find(|peer| self.has_left(peer));
        left.map(|peer| remove(peer, false))
            .or_else(|| {
                let new = self.new_servers().find(|m| self.is_compatible(m));
                new.map(|m| Step::Add(m.record.id))
            })
            .or_else(|| self.stable_learner().map(Step::Promote))
            .or_else(|| self.dead_server().map(|peer| remove(peer, true)))
    }

    /// Whether a server left for good, or another one runs at its address.
    fn has_left(&self, peer: &Peer) -> bool {
        if peer.leader || !self.can_remove(peer, 0) {
            return false;
        }
        let member = self.members.get(&peer.id.0);
        let replaced = member.is_none_or(|m| m.status == MemberStatus::Failed)
            && self.members.values().any(|other| {
                let alive = other.status == MemberStatus::Alive && other.record.server.is_some();
                alive && other.record.rpc_addr.to_string() == peer.rpc
            });
        replaced || member.is_some_and(|m| m.status == MemberStatus::Left)
    }

    /// The live servers that are not in the Raft cluster yet.
    fn new_servers(&self) -> impl Iterator<Item = &Member> {
        self.members.values().filter(|member| {
            let role = member.record.server.as_ref();
            let ours = role.is_some_and(|r| r.cluster.is_none_or(|c| c == self.cluster));
            let known = self.peers.iter().any(|p| p.id.0 == member.record.id);
            ours && !known && member.status == MemberStatus::Alive
        })
    }

    /// Whether a server can read what the others write.
    fn is_compatible(&self, member: &Member) -> bool {
        Level::shared(member.record.protocol.1) >= self.level
    }

    /// A learner that has been healthy long enough to vote.
    fn stable_learner(&self) -> Option<Uuid> {
        let voters = self.peers.iter().filter(|p| p.voter).count();
        if voters >= VOTERS_MAX {
            return None;
        }
        let stabilization = self.config.server_stabilization_time;
        let stabilization = match voters {
            0..3 => stabilization.min(FAST_STABILIZATION),
            _ => stabilization,
        };
        let is_stable = |peer: &&Peer| {
            let since = self.since.get(&peer.id.0).and_then(|s| s.healthy);
            !peer.voter && since.is_some_and(|(at, _)| self.now >= at + stabilization)
        };
        self.peers.iter().find(is_stable).map(|p| p.id.0)
    }

    /// A server that failed so long ago that it is removed.
    fn dead_server(&self) -> Option<&Peer> {
        if !self.config.cleanup_dead_servers {
            return None;
        }
        let is_dead = |peer: &&Peer| {
            let since = self.since.get(&peer.id.0).and_then(|s| s.failed);
            let timed_out = since.is_some_and(|at| self.now >= at + DEAD_SERVER_TIMEOUT);
            timed_out && !peer.leader && self.can_remove(peer, self.removed)
        };
        // Learners first: they do not count for the quorum.
        let (voters, learners): (Vec<&Peer>, Vec<&Peer>) = self.peers.iter().partition(|p| p.voter);
        learners.into_iter().chain(voters).find(is_dead)
    }

    /// Whether the cluster keeps its quorum without `peer`: the live voters must be a majority
    /// before and after the change. `removed`: how many voters were removed lately; at most a
    /// minority may be.
    fn can_remove(&self, peer: &Peer, removed: usize) -> bool {
        if !peer.voter {
            return true;
        }
        let voters = self.peers.iter().filter(|p| p.voter).count();
        let others = self.peers.iter().filter(|p| p.voter && p.id != peer.id);
        let live = others.filter(|p| self.is_live(p)).count();
        let min_voters = (self.config.min_quorum as usize).max(1);
        live > voters / 2 && voters > min_voters && removed <= (voters - 1) / 2
    }

    fn is_live(&self, peer: &Peer) -> bool {
        let since = self.since.get(&peer.id.0);
        peer.leader || since.is_some_and(|s| s.healthy.is_some())
    }
}

/// The newest level that every server supports, if the cluster does not have it yet.
fn next_level(peers: &[Peer], members: &Members, level: Level) -> Option<Level> {
    let levels = peers.iter().map(|peer| {
        let member = members.get(&peer.id.0)?;
        Some(Level::shared(member.record.protocol.1))
    });
    levels.min()?.filter(|newest| *newest > level)
}

/// Lets all servers write what only the newest level has that they share, if the cluster does not
/// have it yet. Older programs cannot join any more.
pub(super) async fn raise_level(ctx: &Ctx) {
    let Some(cluster) = &ctx.cluster else {
        return;
    };
    let (peers, members) = (
        cluster.consensus.members(),
        cluster.members.borrow().clone(),
    );
    let Some(level) = next_level(&peers, &members, ctx.snapshot().level()) else {
        return;
    };
    let command = Command {
        level,
        ..Command::new(
            ctx.now(),
            Change::RaiseLevel(cluster.consensus.cluster_id()),
        )
    };
    match ctx.raft.propose(command).await {
        Ok(_) => tracing::info!(target: "server", %level, "format level raised"),
        Err(error) => {
            tracing::warn!(target: "server", %level, %error, "could not raise the format level");
        }
    }
}

/// The task of one term.
struct Autopilot {
    ctx: Arc<Ctx>,
    consensus: Consensus,
    members: watch::Receiver<Members>,
    /// From the agent's configuration.
    initial_config: AutopilotConfig,
    initial_scheduler: SchedulerConfig,
    since: BTreeMap<Uuid, Since>,
    /// When servers were removed for having failed.
    removed: Vec<Instant>,
    /// Servers that cannot join because they are too old.
    too_old: BTreeSet<Uuid>,
    health: watch::Sender<ClusterHealth>,
}

/// Starts the task; returns the health of the servers, which it keeps up to date.
pub(super) fn start(ctx: &Arc<Ctx>, term: &TaskSet) -> watch::Receiver<ClusterHealth> {
    let (health, receiver) = watch::channel(ClusterHealth::default());
    if let Some(cluster) = ctx.cluster.clone() {
        let autopilot = Autopilot {
            ctx: ctx.clone(),
            consensus: cluster.consensus,
            members: cluster.members,
            initial_config: cluster.autopilot,
            initial_scheduler: cluster.scheduler,
            since: BTreeMap::new(),
            removed: Vec::new(),
            too_old: BTreeSet::new(),
            health,
        };
        spawn_essential(ctx, term, "autopilot", autopilot.run());
    }
    receiver
}

impl Autopilot {
    async fn run(mut self) {
        let clock = self.ctx.env.clock.clone();
        self.store_initial_config().await;
        // After a timeout, the next change finishes it.
        drop(
            timeout(
                &*clock,
                CHANGE_TIMEOUT,
                self.consensus.finish_membership_change(),
            )
            .await,
        );
        loop {
            let peers = self.consensus.members();
            let mut members = self.members.borrow_and_update().clone();
            // One that was removed for good may still run.
            let removed = trust_of(&self.ctx.snapshot()).removed;
            members.retain(|id, _| !removed.contains(&id.to_string()));
            let config = self.ctx.snapshot().autopilot_config();
            self.update_health(&config, &peers, &members);
            let now = clock.now();
            self.removed.retain(|at| now < *at + REMOVAL_WINDOW);
            let view = Membership {
                now,
                config,
                cluster: self.consensus.cluster_id(),
                peers: &peers,
                members: &members,
                since: &self.since,
                removed: self.removed.len(),
                level: self.ctx.snapshot().level(),
            };
            let too_old = view.new_servers().filter(|m| !view.is_compatible(m));
            for Member { record, .. } in too_old {
                if self.too_old.insert(record.id) {
                    tracing::warn!(
                        target: "server", server = record.name, version = record.build,
                        "a server cannot join: its version is too old for this cluster, upgrade it"
                    );
                }
            }
            raise_level(&self.ctx).await;
            if let Some(step) = view.next_step()
                && self.apply(&step, &members).await
            {
                continue;
            }
            let mut members = self.members.clone();
            tokio::select! {
                biased;
                Ok(()) = members.changed() => {}
                () = clock.sleep(CHECK_INTERVAL) => {}
            }
        }
    }

    /// Stores the leader's own configuration in a cluster where nobody has changed it yet.
    async fn store_initial_config(&self) {
        let unset = AutopilotConfig::default();
        if self.initial_config != unset && self.ctx.snapshot().autopilot_config() == unset {
            let change = Change::SetAutopilotConfig(SetConfig {
                config: self.initial_config,
                cas: Some(unset.modify_index),
            });
            self.ctx.propose_or_log("autopilot config", change).await;
        }
        let unset = SchedulerConfig::default();
        if self.initial_scheduler != unset && self.ctx.snapshot().scheduler_config() == unset {
            let change = Change::SetSchedulerConfig(SetConfig {
                config: self.initial_scheduler,
                cas: Some(unset.modify_index),
            });
            self.ctx.propose_or_log("scheduler config", change).await;
        }
    }

    /// Records since when each server has been healthy or failed, and publishes the health of all.
    fn update_health(&mut self, config: &AutopilotConfig, peers: &[Peer], members: &Members) {
        let status = self.consensus.status();
        self.since
            .retain(|id, _| peers.iter().any(|p| p.id.0 == *id));
        let servers = peers.iter().map(|peer| {
            let member = members.get(&peer.id.0);
            let alive = member.is_some_and(|m| m.status == MemberStatus::Alive);
            let healthy = is_healthy(config, &status, peer);
            let since = self.since.entry(peer.id.0).or_default();
            let now = (self.ctx.env.clock.now(), self.ctx.now());
            since.healthy = healthy.then(|| since.healthy.unwrap_or(now));
            since.failed = (!healthy && !alive).then(|| since.failed.unwrap_or(now.0));
            ServerHealth {
                id: peer.id.0,
                name: peer.name.clone(),
                addr: peer.rpc.clone(),
                status: member.map_or(MemberStatus::Failed, |m| m.status),
                build: member.map(|m| m.record.build.clone()).unwrap_or_default(),
                leader: peer.leader,
                voter: peer.voter,
                healthy,
                last_contact: peer
                    .last_contact
                    .filter(|_| !peer.leader)
                    .unwrap_or_default(),
                last_term: status.last_log_term,
                last_index: if peer.leader {
                    status.last_log_index
                } else {
                    peer.match_index.unwrap_or(0)
                },
                stable_since: since.healthy.map(|(_, wall)| wall),
            }
        });
        let servers: Vec<ServerHealth> = servers.collect();
        let voters = servers.iter().filter(|s| s.voter).count();
        let live = servers.iter().filter(|s| s.voter && s.healthy).count();
        let tolerance = live.saturating_sub(voters / 2 + 1);
        let health = ClusterHealth {
            healthy: servers.iter().all(|s| s.healthy),
            failure_tolerance: u32::try_from(tolerance).unwrap_or(0),
            leader: Some(status.id.0),
            servers,
        };
        self.health.send_if_modified(|current| {
            let changed = *current != health;
            *current = health;
            changed
        });
    }

    /// Applies a membership change; returns whether it succeeded.
    async fn apply(&mut self, step: &Step, members: &Members) -> bool {
        let (id, done) = match step {
            Step::Add(id) => (id, "server added as learner"),
            Step::Promote(id) => (id, "server promoted to voter"),
            Step::Remove { id, failed: true } => (id, "dead server removed"),
            Step::Remove { id, failed: false } => (id, "server removed: it has left"),
        };
        let name = members.get(id).map(|m| m.record.name.clone());
        let server = name.unwrap_or_else(|| id.to_string());
        let change = self.change_membership(step, members);
        match timeout(&*self.ctx.env.clock, CHANGE_TIMEOUT, change).await {
            Ok(Ok(())) => {
                tracing::info!(target: "server", server, "{done}");
                if let Step::Remove { failed: true, .. } = step {
                    self.removed.push(self.ctx.env.clock.now());
                }
                true
            }
            Ok(Err(error)) => {
                tracing::warn!(target: "server", server, ?step, %error, "membership change failed");
                false
            }
            Err(_) => {
                tracing::warn!(target: "server", server, ?step, "membership change timed out");
                false
            }
        }
    }

    async fn change_membership(
        &self,
        step: &Step,
        members: &Members,
    ) -> Result<(), MembershipError> {
        match step {
            Step::Add(id) => match members.get(id) {
                Some(member) => {
                    let peer = tumen_consensus::Peer {
                        name: member.record.name.clone(),
                        rpc: member.record.rpc_addr.to_string(),
                        build: member.record.build.clone(),
                    };
                    self.consensus.add_learner(ServerId(*id), peer).await
                }
                None => Ok(()),
            },
            Step::Promote(id) => self.consensus.promote([ServerId(*id)].into()).await,
            Step::Remove { id, .. } => self.consensus.remove(ServerId(*id)).await,
        }
    }
}

/// Whether a server responds to the leader and keeps up with its log.
fn is_healthy(config: &AutopilotConfig, status: &Status, peer: &Peer) -> bool {
    let last = status.last_log_index;
    let trailing = last - peer.match_index.unwrap_or(0).min(last);
    let contact_max = config.last_contact_threshold.max(status.contact_max);
    let in_contact = peer
        .last_contact
        .is_some_and(|contact| contact <= contact_max);
    peer.leader || trailing <= config.max_trailing_logs && in_contact
}

#[cfg(test)]
mod tests {
    use super::*;
    use tumen_model::{MemberRecord, ServerRole};

    const OURS: Uuid = Uuid::from_u128(99);

    /// The next step for servers given as text: `1L` is the leader, `2` a voter, `3l` a learner;
    /// `+` has been healthy for a minute, `~` for 5 s, `-` failed a minute ago. `members` are
    /// written the same way, with `x` for a server that left, `?` for one of another cluster and `o`
    /// for one with an old version.
    fn next(peers: &str, members: &str) -> String {
        let now = Instant::now() + Duration::from_secs(3600);
        let id = |word: &str| Uuid::from_u128(word[..1].parse().unwrap());
        let addr = |word: &str| format!("10.0.0.{}:4647", &word[..1]);
        let words = || peers.split_whitespace();
        let since = words().map(|word| {
            let ago = |seconds| now - Duration::from_secs(seconds);
            let since = Since {
                healthy: match word {
                    w if w.contains('+') => Some((ago(60), Timestamp(1))),
                    w if w.contains('~') => Some((ago(5), Timestamp(1))),
                    _ => None,
                },
                failed: word.contains('-').then(|| ago(60)),
            };
            (id(word), since)
        });
        let peer = |word: &str| Peer {
            id: ServerId(id(word)),
            name: String::new(),
            rpc: addr(word),
            voter: !word.contains('l'),
            leader: word.contains('L'),
            last_contact: None,
            match_index: None,
        };
        let member = |word: &str| {
            let rpc_addr = addr(word).parse().unwrap();
            let cluster = word.contains('?').then(|| Uuid::from_u128(1));
            let record = MemberRecord {
                id: id(word),
                name: String::new(),
                region: String::new(),
                datacenter: String::new(),
                server: Some(ServerRole { expect: 3, cluster }),
                client: false,
                http_addr: rpc_addr,
                rpc_addr,
                serf_addr: rpc_addr,
                build: String::new(),
                revision: String::new(),
                protocol: (
                    1,
                    if word.contains('o') {
                        1
                    } else {
                        Level::NEWEST.number()
                    },
                ),
                version: 1,
            };
            let status = match word {
                w if w.contains('x') => MemberStatus::Left,
                w if w.contains('-') => MemberStatus::Failed,
                _ => MemberStatus::Alive,
            };
            (id(word), Member { record, status })
        };
        let view = Membership {
            now,
            config: AutopilotConfig::default(),
            cluster: OURS,
            peers: &words().map(peer).collect::<Vec<_>>(),
            members: &members.split_whitespace().map(member).collect(),
            since: &since.collect(),
            removed: 0,
            level: Level::NEWEST,
        };
        match view.next_step() {
            None => "nothing".to_owned(),
            Some(Step::Add(id)) => format!("add {}", id.as_u128()),
            Some(Step::Promote(id)) => format!("promote {}", id.as_u128()),
            Some(Step::Remove { id, .. }) => format!("remove {}", id.as_u128()),
        }
    }

    #[test]
    fn servers_are_added_promoted_and_removed() {
        let check = |peers, members, expected: &str| {
            assert_eq!(next(peers, members), expected, "{peers} | {members}");
        };
        check("1L+ 2+ 3+", "1 2 3", "nothing");
        check("1L+ 2+ 3+", "1 2 3 4", "add 4");
        check("1L+ 2+ 3+", "1 2 3 4?", "nothing");
        check("1L+ 2+ 3+", "1 2 3 4o", "nothing");
        check("1L+ 2+ 3+ 4l~", "1 2 3 4", "nothing");
        check("1L+ 2+ 3+ 4l+", "1 2 3 4", "promote 4");
        check("1L+ 2l~", "1 2", "promote 2");
        // Five servers vote, the sixth stays a learner.
        check("1L+ 2+ 3+ 4+ 5+ 6l+", "1 2 3 4 5 6", "nothing");
        check("1L+ 2+ 3-", "1 2 3-", "remove 3");
        check("1L+ 2+ 3+", "1 2 3x", "remove 3");
    }

    #[test]
    fn a_removed_leader_changes_nothing() {
        assert_eq!(next("2+ 3+ 4l+", "1 2 3 4"), "nothing");
    }

    #[test]
    fn servers_that_the_quorum_needs_are_not_removed() {
        assert_eq!(next("1L+ 2- 3-", "1 2- 3-"), "nothing");
        assert_eq!(next("1L+ 2-", "1 2-"), "nothing");
        assert_eq!(next("1L+ 2- 3- 4+ 5+", "1 2- 3- 4 5"), "remove 2");
    }
}
