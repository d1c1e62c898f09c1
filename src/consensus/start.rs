//! Starts Raft on a server: opens its Raft directory, then starts openraft and the background
//! tasks.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::{
    AddressResolver, Consensus, Inner, LogConfig, MembershipError, Progress, SnapshotPolicy,
    StartError, Timers,
    bootstrap::{Participant, discard_plan},
    distance, failover,
    identity::{Identity, SharedIdentity},
    leadership,
    log::LogStore,
    network::Network,
    read_barrier::Confirmations,
    service::PeerService,
    snapshot::SnapshotFiles,
    snapshot_policy,
    state_machine::StateMachine,
    timing::Timing,
    types::{Peer, Raft, Runtime},
};
use tumen_env::files::disk::DiskLock;
use tumen_env::{Env, TaskSet};
use tumen_model::failpoints::Failpoint;
use tumen_rpc::Pool;
use tumen_state::Store;

/// The configuration for [`Consensus::start`].
pub struct Config {
    pub env: Env,
    /// The Raft directory, with log, snapshots and identity. Created if missing.
    pub dir: PathBuf,
    /// This server's entry in the membership.
    pub me: Peer,
    /// The state that the log is applied to. Empty at start.
    pub store: Store,
    pub pool: Pool,
    /// Finds the current addresses of servers; `|_| None` uses those in the membership.
    pub addresses: AddressResolver,
    pub bootstrap: Bootstrap,
    pub log: LogConfig,
    /// `None`: chosen by the disk's measured sync time.
    pub timers: Option<Timers>,
    /// The timers are at least this many times longer than the disk needs.
    pub raft_multiplier: u32,
    pub snapshots: SnapshotPolicy,
}

/// How a server without a cluster creates or joins one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bootstrap {
    /// Bootstrap a cluster of this server alone, at once.
    SingleServer,
    /// Bootstrap a cluster together with others, once there are this many servers
    /// ([`Consensus::bootstrap`]); 0: only join.
    Expect(u32),
}

/// Locks a Raft directory against other processes.
pub(super) async fn lock(env: &Env, dir: &Path) -> Result<DiskLock, StartError> {
    let lock = env.disk.lock(&dir.join("lock")).await;
    lock.map_err(|source| match source.kind() {
        io::ErrorKind::WouldBlock => StartError::InUse {
            dir: dir.to_owned(),
        },
        _ => StartError::Dir {
            what: "lock",
            dir: dir.to_owned(),
            source,
        },
    })
}

/// Removes temporary files that a crash has left.
async fn remove_temp_files(env: &Env, dir: &Path) -> io::Result<()> {
    let names = env.disk.list(dir).await?;
    for name in names.iter().filter(|name| name.ends_with(".tmp")) {
        env.disk.remove(&dir.join(name)).await?;
    }
    Ok(())
}

/// A locked Raft directory.
struct RaftDir {
    lock: DiskLock,
    identity: SharedIdentity,
    bootstrap: Arc<Participant>,
}

async fn open_dir(config: &Config) -> Result<RaftDir, StartError> {
    let (env, dir) = (&config.env, &config.dir);
    let failed = |what| {
        move |source| StartError::Dir {
            what,
            dir: dir.clone(),
            source,
        }
    };
    env.disk
        .create_dir_all(dir)
        .await
        .map_err(failed("create"))?;
    let lock = lock(env, dir).await?;
    remove_temp_files(env, dir)
        .await
        .map_err(failed("clean up"))?;
    let mut identity = Identity::open(env, dir).await?;
    if config.bootstrap == Bootstrap::SingleServer && identity.cluster.is_nil() {
        // A single server does not wait for a bootstrap with others.
        discard_plan(env, dir).await?;
        identity = Identity {
            cluster: env.entropy.uuid(),
            bootstrapped: true,
            ..identity
        };
        identity.save(env, dir).await?;
    }
    let identity = SharedIdentity::new(identity, env.clone(), dir.clone());
    let expect = match config.bootstrap {
        Bootstrap::SingleServer => 1,
        Bootstrap::Expect(n) => n,
    };
    let bootstrap = Participant::open(env, dir, expect, identity.clone()).await?;
    Ok(RaftDir {
        lock,
        identity,
        bootstrap: Arc::new(bootstrap),
    })
}

fn raft_config(
    cluster: Uuid,
    timers: Timers,
    snapshots: &SnapshotPolicy,
) -> Result<Arc<openraft::Config>, StartError> {
    let config = openraft::Config {
        cluster_name: cluster.to_string(),
        heartbeat_interval: timers.heartbeat.as_millis() as u64,
        election_timeout_min: timers.election_min.as_millis() as u64,
        election_timeout_max: timers.election_max.as_millis() as u64,
        max_payload_entries: 1024,
        snapshot_policy: openraft::SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: snapshots.keep,
        purge_batch_size: 1024.min(snapshots.keep.max(1)),
        enable_pre_vote: Some(true),
        // By default, a leader resumes its term after a restart. Followers may already have entries
        // that this leader lost in a crash before it had synced them. It would write others under
        // the same log ids, and acknowledged writes would be lost.
        enable_leader_restore: Some(Failpoint::LeaderRestored.is_active()),
        backoff: "50ms ...1s".to_owned(),
        ..openraft::Config::default()
    };
    let valid = config
        .validate()
        .map_err(|e| StartError::Timers(e.to_string()))?;
    Ok(Arc::new(valid))
}

async fn timers(config: &Config) -> Result<Timers, StartError> {
    if let Some(timers) = config.timers {
        return Ok(timers);
    }
    let measured = Timers::measure(&config.env, &config.dir).await;
    measured.map_err(|source| StartError::Dir {
        what: "measure the disk of",
        dir: config.dir.clone(),
        source,
    })
}

impl Consensus {
    /// Opens or creates the Raft directory, replays its log and starts to take part in Raft.
    ///
    /// # Errors
    /// When the directory is in use, damaged or cannot be written. No task is running then.
    pub async fn start(config: Config) -> Result<Self, StartError> {
        let RaftDir {
            lock,
            identity,
            bootstrap,
        } = open_dir(&config).await?;
        let timing = Timing::new(timers(&config).await?, config.raft_multiplier);
        let (env, dir, own) = (&config.env, &config.dir, identity.get());
        let raft_config = raft_config(own.cluster, timing.base(), &config.snapshots)?;
        let opened = LogStore::open(env, dir, own.server, own.cluster, config.log.clone());
        let (log, writer) = opened.await?;
        let network = Network {
            pool: config.pool.clone(),
            identity: identity.clone(),
            addresses: config.addresses.clone(),
            timing: timing.clone(),
            confirmed: Arc::default(),
        };
        let progress = watch::Sender::new(Progress::default());
        let applied = progress.subscribe();
        let files = SnapshotFiles {
            env: env.clone(),
            dir: dir.clone(),
        };
        let state_machine = StateMachine::new(config.store.clone(), files, progress);
        let starting = Raft::new(
            own.server,
            raft_config,
            network.clone(),
            log.clone(),
            state_machine,
        );
        let starting = Runtime::scope(env.entropy.u64(), starting);
        let raft = match timing.slowdown().scope(starting).await {
            Ok(raft) => raft,
            Err(e) => {
                let reason = e.to_string();
                drop(log);
                if let Err(e) = writer.close().await {
                    tracing::warn!(target: "raft", error = %e, "could not close the Raft log");
                }
                return Err(StartError::Recover(reason));
            }
        };
        let service = PeerService::new(env, &raft, &identity, &bootstrap);
        let inner = Arc::new(Inner {
            env: config.env,
            me: config.me,
            dir: config.dir,
            raft,
            store: config.store,
            identity,
            bootstrap,
            network,
            addresses: config.addresses,
            log,
            writer: Mutex::new(Some(writer)),
            lock: Mutex::new(Some(lock)),
            progress: applied,
            leadership: watch::Sender::default(),
            service: Arc::new(service),
            tasks: TaskSet::new(CancellationToken::new()),
            timing,
            confirmations: Confirmations::default(),
            membership_change: tokio::sync::Mutex::default(),
        });
        let consensus = Self { inner };
        let initialized = consensus.initialize_or_lead().await;
        initialized.map_err(|e| StartError::Recover(e.to_string()))?;
        consensus.spawn_tasks(config.snapshots);
        Ok(consensus)
    }

    /// Initializes Raft if this server has committed to bootstrapping a cluster, perhaps before a
    /// crash. A server that is the only voter starts an election, without waiting for the timeout.
    async fn initialize_or_lead(&self) -> Result<(), MembershipError> {
        let raft = &self.inner.raft;
        let own = self.inner.identity.get();
        let fatal = |e: openraft::error::Fatal<_>| MembershipError::Storage(e.to_string());
        if raft.is_initialized().await.map_err(fatal)? {
            if raft.voter_ids().eq([own.server]) {
                raft.trigger().elect(false).await.map_err(fatal)?;
            }
            return Ok(());
        }
        if !own.bootstrapped {
            return Ok(());
        }
        match self.inner.bootstrap.prepared().await {
            Some(plan) => self.create_cluster(&plan).await,
            None => {
                let me = BTreeMap::from([(own.server, self.inner.me.clone())]);
                self.initialize(me).await
            }
        }
    }

    fn spawn_tasks(&self, snapshots: SnapshotPolicy) {
        let (inner, tasks) = (&self.inner, &self.inner.tasks);
        let token = tasks.token().clone();
        let publishing = leadership::publish(inner.clone(), token.clone());
        tasks.spawn("raft-leadership", publishing);
        tasks.spawn("raft-failover", failover::run(inner.clone(), token.clone()));
        tasks.spawn("raft-distance", distance::run(inner.clone(), token.clone()));
        let reporting = inner.clone().report_failure(token.clone());
        tasks.spawn("raft-disk-failure", reporting);
        let detecting = inner.clone().detect_hang(token.clone());
        tasks.spawn("raft-disk-hang", detecting);
        let snapshotting = snapshot_policy::run(inner.clone(), snapshots, token);
        tasks.spawn("raft-snapshots", snapshotting);
    }
}
