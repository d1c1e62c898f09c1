//! The servers' Raft group, behind one handle.
//!
//! **Owns** the Raft directory (log, snapshots, identity), openraft, and the traffic between
//! servers. **Does not** know what commands mean, nor who should be a member: `server` decides
//! both.
//!
//! In: commands ([`Consensus::propose`]) and other servers' requests ([`Consensus::service`]). Out:
//! the state in [`Config::store`], and [`Leadership`] and [`Progress`] as watches.
//!
//! | file | what |
//! |---|---|
//! | `start` | opens the Raft directory and starts everything |
//! | `bootstrap` | new servers create one cluster |
//! | `membership` | adds, promotes and removes servers |
//! | `leadership`, `failover` | publishes the current leader; replaces a dead leader at once |
//! | `read_barrier` | confirms leadership before a linearizable read |
//! | `timing`, `distance` | Raft's timers; the round trips that they follow |
//! | `recovery` | recovers a cluster that has lost its quorum, offline |
//! | `inspect` | reads a Raft directory for an operator |
//! | `disk_failure` | what happens when the disk fails |
//! | `log` | the write-ahead log, in segments |
//! | `state_machine`, `snapshot*` | applies entries; writes, sends and installs snapshots |
//! | `network`, `append_stream`, `service`, `messages` | client, server and messages of the traffic between servers |
//!
//! Tasks: the log's writer ([`log`]), those of `Consensus::spawn_tasks`, and openraft's own. All
//! end with [`Consensus::shutdown`], after which the directory may be opened again.
//!
//! Invariants, each with a test:
//! - R1: nothing is acknowledged before it is synced on a majority.
//! - R2: a torn tail of the log is truncated, damage is refused; neither loses an acknowledged
//!   write.
//! - R3: leadership is never resumed without an election (see `raft_config`).
//! - R4: a server accepts only requests that are meant for it, its cluster and its generation.

#![cfg_attr(
    test,
    allow(
        clippy::disallowed_methods,
        reason = "tests use tokio's clock and tasks"
    )
)]

mod api_error;
mod append_stream;
mod bootstrap;
mod disk_failure;
mod distance;
mod error;
mod failover;
mod identity;
mod inspect;
mod last_contact;
mod leadership;
mod log;
mod membership;
mod messages;
mod metrics;
mod network;
#[doc(hidden)]
pub mod postcard_types;
mod read_barrier;
mod recovery;
mod runtime;
mod service;
mod snapshot;
mod snapshot_policy;
mod snapshot_receiver;
mod start;
mod state_machine;
#[cfg(test)]
mod tests;
mod timing;
mod types;
mod wire;

use std::{collections::BTreeSet, io, path::PathBuf, sync::Arc, time::Duration};

use openraft::{Instant as _, ServerState, async_runtime::WatchReceiver};
use parking_lot::Mutex;
use tokio::sync::watch;
use uuid::Uuid;

use bootstrap::Participant;
use error::WriteFailure;
use identity::SharedIdentity;
use log::{LogStore, WriterHandle};
use network::Network;
use read_barrier::Confirmations;
use service::PeerService;
use timing::Timing;
use tumen_env::files::disk::DiskLock;
use tumen_env::{Env, TaskSet, timeout};
use tumen_model::level::EncodeError;
use tumen_rpc::Service;
use tumen_state::{Applied, Command, Snapshot, Store};
use types::{Proposal, Raft, TypeConfig};

pub use api_error::not_leader;
pub use error::{Leader, MembershipError, ProposeError, ReadError, StartError, TransferError};
pub use identity::IdentityError;
pub use inspect::{EntryContent, LogEntry, RaftInfo, read_entries, read_info, read_state};
pub use leadership::Leadership;
pub use log::{LogConfig, LogError};
pub use network::AddressResolver;
pub use recovery::{RecoveryError, RecoveryReport, recover, reset_bootstrap};
pub use snapshot_policy::SnapshotPolicy;
pub use start::{Bootstrap, Config};
pub use state_machine::Progress;
pub use timing::{SLOWDOWN_MAX, Timers};
pub use types::{Peer, ServerId};

/// The maximum size of a command. A request between servers contains at most 4 MiB.
pub const COMMAND_BYTES_MAX: usize = 2 << 20;

/// How long a proposal waits for a new leader to be confirmed by its quorum, if the servers are next
/// to each other.
const LEASE_TIMEOUT: Duration = Duration::from_millis(500);

/// A handle to this server's Raft node. Clones share it.
#[derive(Clone)]
pub struct Consensus {
    inner: Arc<Inner>,
}

struct Inner {
    env: Env,
    me: Peer,
    dir: PathBuf,
    raft: Raft,
    store: Store,
    identity: SharedIdentity,
    bootstrap: Arc<Participant>,
    network: Network,
    addresses: AddressResolver,
    log: LogStore,
    writer: Mutex<Option<WriterHandle>>,
    lock: Mutex<Option<DiskLock>>,
    progress: watch::Receiver<Progress>,
    leadership: watch::Sender<Leadership>,
    service: Arc<PeerService>,
    tasks: TaskSet,
    timing: Timing,
    confirmations: Confirmations,
    /// Locked during a membership change.
    membership_change: tokio::sync::Mutex<()>,
}

impl Inner {
    /// A server's rpc address: our own, the one in the gossip, or the one in the membership.
    fn rpc_of(&self, id: ServerId, metrics: &openraft::RaftMetrics<TypeConfig>) -> String {
        if id == self.identity.get().server {
            return self.me.rpc.clone();
        }
        if let Some(address) = (self.addresses)(id) {
            return address.to_string();
        }
        let known = metrics.membership_config.membership().get_node(&id);
        known.map(|peer| peer.rpc.clone()).unwrap_or_default()
    }
}

/// One server of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub id: ServerId,
    pub name: String,
    pub rpc: String,
    pub voter: bool,
    pub leader: bool,
    /// The time since its last response to the leader; known to the leader alone.
    pub last_contact: Option<Duration>,
    /// The index of the last entry that it is known to have (Raft's match index); known to the
    /// leader alone.
    pub match_index: Option<u64>,
}

/// A server's current role in Raft.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Learner,
    Follower,
    Candidate,
    Leader,
    Stopped,
}

impl Role {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Learner => "NonVoter",
            Self::Follower => "Follower",
            Self::Candidate => "Candidate",
            Self::Leader => "Leader",
            Self::Stopped => "Shutdown",
        }
    }
}

/// The Raft status of this server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    pub id: ServerId,
    /// Nil until the server has joined a cluster.
    pub cluster: Uuid,
    pub role: Role,
    pub term: u64,
    pub last_log_index: u64,
    pub last_log_term: u64,
    pub commit_index: u64,
    pub applied_index: u64,
    pub last_snapshot_index: u64,
    pub last_snapshot_term: u64,
    pub members: Vec<Member>,
    /// The index of the newest membership change.
    pub members_index: u64,
    /// As they are now: they follow the distance to the other servers.
    pub timers: Timers,
    /// The longest `last_contact` of a member that responds.
    pub contact_max: Duration,
}

impl Consensus {
    /// This server's id, for the life of its Raft directory.
    pub fn id(&self) -> ServerId {
        self.inner.identity.get().server
    }

    /// The cluster's id; nil until there is one.
    pub fn cluster_id(&self) -> Uuid {
        self.inner.identity.get().cluster
    }

    /// Waits until this server has joined a cluster; returns the cluster's id.
    pub async fn joined(&self) -> Uuid {
        let mut identity = self.inner.identity.changes();
        let joined = identity
            .wait_for(|identity| !identity.cluster.is_nil())
            .await;
        joined.expect("this server holds the sender").cluster
    }

    /// Handles the requests of other servers; serve it for `ConnKind::Raft` and
    /// `ConnKind::Snapshot`.
    pub fn service(&self) -> Arc<dyn Service> {
        self.inner.service.clone()
    }

    /// Commits and applies one command.
    ///
    /// Returns when it is applied on this server, so that a read here sees it. Not safe to
    /// cancel: a dropped proposal may still be applied.
    pub async fn propose(&self, command: Command) -> Result<Applied, ProposeError> {
        let proposal = self.proposal(command)?;
        let (clock, metrics) = (&self.inner.env.clock, &self.inner.env.metrics);
        let start = clock.now();
        let deadline = start + self.inner.timing.with_distance(LEASE_TIMEOUT);
        let mut pause = Duration::from_millis(2);
        loop {
            let written = self.inner.raft.client_write(proposal.clone()).await;
            match written.map_err(WriteFailure::from) {
                Ok(written) => {
                    metrics.since("tumen.raft.commit", &[], start);
                    return written.data.ok_or(ProposeError::Unknown);
                }
                Err(WriteFailure::Other(error)) => return Err(self.explain(error)),
                Err(WriteFailure::Lease) if clock.now() >= deadline => {
                    return Err(ProposeError::NotLeader { hint: None });
                }
                Err(WriteFailure::Lease) => {
                    clock.sleep(pause).await;
                    pause = (pause * 2).min(Duration::from_millis(100));
                }
            }
        }
    }

    fn proposal(&self, mut command: Command) -> Result<Proposal, ProposeError> {
        command.level = command.level.max(self.snapshot().level());
        let proposal = Proposal::new(command).map_err(|error| match error {
            EncodeError::NeedsLevel(level) => ProposeError::NeedsLevel(level),
            EncodeError::Postcard(error) => ProposeError::Encode(error.to_string()),
        })?;
        let (bytes, max) = (proposal.bytes().len(), COMMAND_BYTES_MAX);
        if bytes > max {
            return Err(ProposeError::TooLarge { bytes, max });
        }
        Ok(proposal)
    }

    /// Adds what openraft's errors lack: the cause, if the disk has failed, and the leader's
    /// current address.
    fn explain(&self, error: ProposeError) -> ProposeError {
        match (error, self.failed()) {
            (ProposeError::Stopped | ProposeError::Storage(_), Some(why)) => {
                ProposeError::Storage(why)
            }
            (ProposeError::NotLeader { hint: Some(hint) }, _) => {
                let metrics = self.inner.raft.metrics();
                let rpc = self.inner.rpc_of(hint.id, &metrics.borrow_watched());
                ProposeError::NotLeader {
                    hint: Some(Leader { rpc, ..hint }),
                }
            }
            (error, _) => error,
        }
    }

    /// The current leader; changes with every term and leader.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.inner.leadership.subscribe()
    }

    /// How far this server has applied the log.
    pub fn progress(&self) -> watch::Receiver<Progress> {
        self.inner.progress.clone()
    }

    /// The state that the log is applied to.
    pub fn store(&self) -> &Store {
        &self.inner.store
    }

    /// The newest state on this server, at or after the published progress.
    pub fn snapshot(&self) -> Snapshot {
        self.inner.store.snapshot()
    }

    /// Waits until this server has applied `index`. `false` if Raft was shut down first.
    pub async fn wait_applied(&self, index: u64) -> bool {
        let mut progress = self.progress();
        progress
            .wait_for(|progress| progress.applied >= index)
            .await
            .is_ok()
    }

    /// The members in the newest configuration, committed or not.
    pub fn members(&self) -> Vec<Member> {
        self.status().members
    }

    /// This server's status.
    pub fn status(&self) -> Status {
        let watched = self.inner.raft.metrics();
        let metrics = watched.borrow_watched().clone();
        let identity = self.inner.identity.get();
        let role = match metrics.state {
            _ if metrics.running_state.is_err() => Role::Stopped,
            ServerState::Learner => Role::Learner,
            ServerState::Follower => Role::Follower,
            ServerState::Candidate => Role::Candidate,
            ServerState::Leader => Role::Leader,
            ServerState::Shutdown => Role::Stopped,
        };
        let (_, last) = self.inner.log.bounds();
        let membership = metrics.membership_config.membership();
        let voters: BTreeSet<ServerId> = membership.voter_ids().collect();
        let last_contact =
            |id: &ServerId| Some(metrics.heartbeat.as_ref()?.get(id)?.as_ref()?.elapsed());
        let match_index =
            |id: &ServerId| Some(metrics.replication.as_ref()?.get(id)?.as_ref()?.index);
        let member = |(id, peer): (&ServerId, &Peer)| Member {
            id: *id,
            name: peer.name.clone(),
            rpc: self.inner.rpc_of(*id, &metrics),
            voter: voters.contains(id),
            leader: role != Role::Stopped && metrics.current_leader == Some(*id),
            last_contact: last_contact(id),
            match_index: match_index(id),
        };
        Status {
            id: identity.server,
            cluster: identity.cluster,
            role,
            term: metrics.current_term,
            last_log_index: last.map_or(0, |id| id.index),
            last_log_term: last.map_or(0, |id| id.leader_id.term),
            commit_index: metrics.local_committed.map_or(0, |id| id.index),
            applied_index: self.inner.progress.borrow().applied,
            last_snapshot_index: metrics.snapshot.map_or(0, |id| id.index),
            last_snapshot_term: metrics.snapshot.map_or(0, |id| id.leader_id.term),
            members: membership.nodes().map(member).collect(),
            members_index: metrics.membership_config.log_id().map_or(0, |id| id.index),
            timers: self.inner.timing.timers(),
            contact_max: self.inner.timing.contact_max(),
        }
    }

    /// Transfers leadership to `to`, or to the most advanced other voter, and waits until this
    /// server no longer leads.
    pub async fn transfer_leadership(&self, to: Option<ServerId>) -> Result<(), TransferError> {
        let limit = self.inner.timing.timers().election_max * 2;
        let me = self.id();
        if !self.leadership().borrow().is_leader {
            return Err(TransferError::NotLeader);
        }
        let voters: Vec<ServerId> = self.inner.raft.voter_ids().filter(|id| *id != me).collect();
        let target = match to {
            Some(id) if voters.contains(&id) => id,
            Some(id) => return Err(TransferError::NotVoter(id)),
            None => self
                .most_advanced(&voters)
                .ok_or(TransferError::NoOtherVoter)?,
        };
        let triggered = self.inner.raft.trigger().transfer_leader(target).await;
        triggered.map_err(|_| TransferError::Stopped)?;
        let mut leadership = self.leadership();
        let moved = leadership.wait_for(|l| !l.is_leader && l.leader.is_some());
        match timeout(&*self.inner.env.clock, limit, moved).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(TransferError::Stopped),
            Err(_) => Err(TransferError::TimedOut(limit)),
        }
    }

    fn most_advanced(&self, voters: &[ServerId]) -> Option<ServerId> {
        let watched = self.inner.raft.metrics();
        let metrics = watched.borrow_watched();
        let replication = metrics.replication.as_ref();
        let matched = |id: &ServerId| replication.and_then(|r| r.get(id).copied().flatten());
        voters.iter().copied().max_by_key(matched)
    }

    /// Stops everything and waits for it; the directory is free on return. Further calls do
    /// nothing.
    ///
    /// # Errors
    /// When the log has failed, or its last writes fail.
    pub async fn shutdown(&self) -> io::Result<()> {
        self.inner.tasks.shutdown().await;
        if self.inner.raft.shutdown().await.is_err() {
            tracing::warn!(target: "raft", "openraft had panicked");
        }
        let writer = self.inner.writer.lock().take();
        let closed = match writer {
            Some(writer) => writer.close().await,
            None => Ok(()),
        };
        drop(self.inner.lock.lock().take());
        closed
    }
}
