//! Cluster bootstrap: `bootstrap_expect` new servers agree on one cluster, exactly once.
//!
//! This is a two-phase commit. The server with the lowest id coordinates:
//!
//! 1. Prepare: it sends a [`Plan`] to all future voters. Each writes the plan to its disk and
//!    accepts no other until this one is aborted.
//! 2. Commit: when all have prepared, it writes the cluster's id to its own disk and initializes
//!    Raft. The others join by replication.
//!
//! If one server refuses or does not respond, the coordinator aborts the plan and tries again
//! later. Servers that missed the abort ask the coordinator for the plan's status.
//!
//! There are never two clusters: a server is prepared for one plan at a time, and a plan needs all
//! of its voters, not a majority, so two committed plans share no voter. A prepared server is
//! released by its coordinator alone, or by an operator (`operator raft bootstrap-reset`).
//!
//! [`decision`] chooses what to do, [`Participant`] keeps the prepared plan, and
//! [`Consensus::bootstrap`] drives both.

mod decision;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::Duration,
};

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex, watch};
use tokio::time::Instant;
use uuid::Uuid;

use decision::{Decision, decide};

use super::{
    Consensus, MembershipError,
    identity::SharedIdentity,
    messages::{PeerRequest, PeerResponse},
    types::{Peer, ServerId},
    wire,
};
use tumen_env::Env;
use tumen_env::files::atomic_file::{self, AtomicFileError, Magic};
use tumen_model::Members;
use tumen_rpc::ConnKind;

/// The file with the prepared plan, in the Raft directory.
const FILE: &str = "promise";
const MAGIC: Magic = *b"TPM\x01";

/// How long the set of new servers must have been stable before an attempt: agents start at about
/// the same time, and every server that appears meanwhile would make the attempt fail.
const SETTLE_TIME: Duration = Duration::from_millis(300);

/// The timeout of a bootstrap request to another server.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// How often a prepared server asks the coordinator for the plan's status.
const STATUS_INTERVAL: Duration = Duration::from_millis(500);

/// The operator is warned whenever the coordinator has not responded for this long.
const SILENCE_WARNING: Duration = Duration::from_secs(15);

/// The shortest pause after a failed attempt; the longest is twice as long.
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// The cluster that an attempt is to create.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Plan {
    attempt: [u8; 16],
    coordinator: [u8; 16],
    cluster: [u8; 16],
    expect: u32,
    voters: Vec<Voter>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Voter {
    id: [u8; 16],
    name: String,
    rpc: String,
    build: String,
}

impl Plan {
    fn cluster(&self) -> Uuid {
        Uuid::from_bytes(self.cluster)
    }

    fn coordinator(&self) -> ServerId {
        ServerId(Uuid::from_bytes(self.coordinator))
    }

    pub(super) fn voters(&self) -> BTreeMap<ServerId, Peer> {
        let peer = |voter: &Voter| Peer {
            name: voter.name.clone(),
            rpc: voter.rpc.clone(),
            build: voter.build.clone(),
        };
        let id = |voter: &Voter| ServerId(Uuid::from_bytes(voter.id));
        self.voters.iter().map(|v| (id(v), peer(v))).collect()
    }
}

/// The status of a plan, as its coordinator knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum PlanStatus {
    Pending,
    /// The cluster exists.
    Committed,
    /// The cluster will never exist: servers that prepared for it are free.
    Aborted,
}

/// This server's part in the two-phase commit: the plan that it has prepared for, which is on disk
/// before the coordinator is notified.
pub(super) struct Participant {
    env: Env,
    path: PathBuf,
    expect: u32,
    identity: SharedIdentity,
    /// Locked while the plan or the server's cluster changes.
    prepared: Mutex<Option<Plan>>,
}

impl Participant {
    pub(super) async fn open(
        env: &Env,
        dir: &Path,
        expect: u32,
        identity: SharedIdentity,
    ) -> Result<Self, AtomicFileError> {
        let path = dir.join(FILE);
        let prepared = load(env, &path).await?;
        Ok(Self {
            env: env.clone(),
            path,
            expect,
            identity,
            prepared: Mutex::new(prepared),
        })
    }

    pub(super) async fn prepared(&self) -> Option<Plan> {
        self.prepared.lock().await.clone()
    }

    /// Prepares for `plan`, or says why not.
    pub(super) async fn prepare(&self, plan: &Plan) -> Result<(), String> {
        let mut prepared = self.prepared.lock().await;
        let own = self.identity.get();
        if !own.cluster.is_nil() {
            return Err(format!("it already belongs to cluster {}", own.cluster));
        }
        if plan.expect != self.expect {
            let (here, there) = (self.expect, plan.expect);
            return Err(format!(
                "its bootstrap_expect is {here}, the coordinator's {there}"
            ));
        }
        match &*prepared {
            Some(other) if other == plan => return Ok(()),
            Some(other) => {
                let (cluster, by) = (other.cluster(), other.coordinator());
                return Err(format!(
                    "it is waiting for server {by} to bootstrap cluster {cluster}"
                ));
            }
            None => {}
        }
        let bytes = wire::encode(plan).map_err(|e| e.to_string())?;
        let saved = atomic_file::save(&*self.env.disk, &self.path, MAGIC, &bytes).await;
        saved.map_err(|e| e.to_string())?;
        *prepared = Some(plan.clone());
        Ok(())
    }

    /// Releases this server from the plan of this attempt, which was aborted or is complete.
    pub(super) async fn release(&self, attempt: [u8; 16]) -> Result<(), AtomicFileError> {
        let mut prepared = self.prepared.lock().await;
        if prepared
            .as_ref()
            .is_some_and(|plan| plan.attempt == attempt)
        {
            self.clear(&mut prepared).await?;
        }
        Ok(())
    }

    /// Joins `cluster`, unless this server has prepared for another one.
    pub(super) async fn join(&self, cluster: Uuid, generation: u64) -> Result<(), String> {
        let mut prepared = self.prepared.lock().await;
        if let Some(plan) = prepared.as_ref().filter(|plan| plan.cluster() != cluster) {
            return Err(format!(
                "this server is waiting for server {} to bootstrap cluster {}",
                plan.coordinator(),
                plan.cluster()
            ));
        }
        let joined = self.identity.join(cluster, generation).await;
        joined.map_err(|e| e.to_string())?;
        self.clear(&mut prepared).await.map_err(|e| e.to_string())
    }

    /// Commits the plan on its coordinator: from here on it cannot be aborted.
    async fn commit(&self, plan: &Plan) -> Result<(), String> {
        let prepared = self.prepared.lock().await;
        if prepared.as_ref() != Some(plan) {
            return Err("the coordinator itself is no longer prepared".to_owned());
        }
        let committed = self.identity.bootstrap(plan.cluster()).await;
        committed.map_err(|e| e.to_string())
    }

    /// The status of a plan that this server coordinated.
    pub(super) async fn status(&self, attempt: [u8; 16], cluster: [u8; 16]) -> PlanStatus {
        let prepared = self.prepared.lock().await;
        if self.identity.get().cluster == Uuid::from_bytes(cluster) {
            PlanStatus::Committed
        } else if prepared
            .as_ref()
            .is_some_and(|plan| plan.attempt == attempt)
        {
            PlanStatus::Pending
        } else {
            PlanStatus::Aborted
        }
    }

    async fn clear(&self, prepared: &mut Option<Plan>) -> Result<(), AtomicFileError> {
        if prepared.is_some() {
            remove(&self.env, &self.path).await?;
            *prepared = None;
        }
        Ok(())
    }
}

async fn remove(env: &Env, path: &Path) -> Result<(), AtomicFileError> {
    let removed = env.disk.remove(path).await;
    removed.map_err(|source| AtomicFileError::Io {
        what: "remove",
        path: path.to_owned(),
        source,
    })
}

async fn load(env: &Env, path: &Path) -> Result<Option<Plan>, AtomicFileError> {
    let bytes = atomic_file::load(&*env.disk, path, MAGIC).await?;
    let plan = bytes.map(|bytes| {
        wire::decode(&bytes).map_err(|_| AtomicFileError::Damaged {
            path: path.to_owned(),
            why: "its content is unknown",
        })
    });
    plan.transpose()
}

/// Removes the prepared plan of a server that is not running; returns the plan's coordinator.
pub(super) async fn discard_plan(
    env: &Env,
    dir: &Path,
) -> Result<Option<(ServerId, Peer)>, AtomicFileError> {
    let path = dir.join(FILE);
    let Some(plan) = load(env, &path).await? else {
        return Ok(None);
    };
    remove(env, &path).await?;
    let id = plan.coordinator();
    let peer = plan.voters().remove(&id).unwrap_or_default();
    Ok(Some((id, peer)))
}

impl Consensus {
    /// Bootstraps a cluster with other new servers, or waits to be added to one. Returns when this
    /// server belongs to a cluster; at once if `bootstrap_expect` is 0.
    pub async fn bootstrap(&self, mut members: watch::Receiver<Members>) {
        let clock = self.inner.env.clock.clone();
        let expect = self.inner.bootstrap.expect;
        let mut identity = self.inner.identity.changes();
        let (mut decision, mut since) = (Decision::Wait, clock.now());
        let mut last_response = clock.now();
        while expect > 0 && identity.borrow_and_update().cluster.is_nil() {
            let newest = decide(self.id().0, expect, &members.borrow_and_update());
            if newest != decision {
                newest.log();
                (decision, since) = (newest, clock.now());
            }
            if self.inner.bootstrap.prepared().await.is_none() {
                last_response = clock.now();
            }
            let step = self.bootstrap_step(&decision, since, &mut last_response);
            let next = step.await;
            tokio::select! {
                biased;
                _ = identity.changed() => {}
                Ok(()) = members.changed() => {}
                () = clock.sleep_until(next) => {}
            }
        }
    }

    /// Performs the step that is due; returns when to call this again. `last_response` is when the
    /// coordinator last responded, or when the operator was last warned that it does not.
    async fn bootstrap_step(
        &self,
        decision: &Decision,
        since: Instant,
        last_response: &mut Instant,
    ) -> Instant {
        let (env, participant) = (&self.inner.env, &self.inner.bootstrap);
        let retry = |after: Duration| env.clock.now() + after + env.entropy.jitter(after);
        match (participant.prepared().await, decision) {
            // This server crashed before it had committed its own plan.
            (Some(plan), _) if plan.coordinator() == self.id() => {
                self.abort(&plan).await;
                env.clock.now()
            }
            (Some(plan), _) => {
                if self.check_plan_status(&plan).await {
                    *last_response = env.clock.now();
                } else if env.clock.now() >= *last_response + SILENCE_WARNING {
                    *last_response = env.clock.now();
                    tracing::warn!(
                        target: "raft", coordinator = %plan.coordinator(),
                        "waiting for the server that coordinates the bootstrap of the cluster; if \
                         it is gone for good: `tumen operator raft bootstrap-reset`"
                    );
                }
                retry(STATUS_INTERVAL)
            }
            (None, Decision::Coordinate(voters)) => {
                let settled = since + SETTLE_TIME;
                if voters.len() > 1 && env.clock.now() < settled {
                    return settled;
                }
                if let Err(reason) = self.coordinate(voters.clone()).await {
                    tracing::info!(target: "raft", reason, "cluster bootstrap aborted, will retry");
                }
                retry(RETRY_AFTER)
            }
            (None, Decision::Wait | Decision::Join { .. } | Decision::Mismatch(..)) => {
                retry(STATUS_INTERVAL)
            }
        }
    }

    /// Runs both phases as the coordinator. An error says which servers did not prepare.
    async fn coordinate(&self, voters: Vec<Voter>) -> Result<(), String> {
        let (entropy, participant) = (&self.inner.env.entropy, &self.inner.bootstrap);
        let plan = Plan {
            attempt: entropy.uuid().into_bytes(),
            coordinator: self.id().0.into_bytes(),
            cluster: entropy.uuid().into_bytes(),
            expect: participant.expect,
            voters,
        };
        participant.prepare(&plan).await?;
        let others = plan.voters().into_iter().filter(|(id, _)| *id != self.id());
        let requests = others.map(|(id, peer)| {
            let request = PeerRequest::PrepareBootstrap(plan.clone());
            async move {
                let client = self.inner.network.client(id, &peer);
                match client.send(ConnKind::Raft, request, REQUEST_TIMEOUT).await {
                    Ok(PeerResponse::BootstrapAck) => Ok(()),
                    Ok(other) => Err(format!("`{}` sent {}", peer.name, other.name())),
                    Err(error) => Err(format!("`{}`: {error}", peer.name)),
                }
            }
        });
        let responses = join_all(requests).await;
        let refusals: Vec<String> = responses.into_iter().filter_map(Result::err).collect();
        if !refusals.is_empty() {
            self.abort(&plan).await;
            return Err(refusals.join("; "));
        }
        participant.commit(&plan).await?;
        let created = self.create_cluster(&plan).await;
        created.map_err(|e| e.to_string())
    }

    /// Initializes Raft for a committed plan; called again at start if this server crashed in
    /// between.
    pub(super) async fn create_cluster(&self, plan: &Plan) -> Result<(), MembershipError> {
        match self.initialize(plan.voters()).await {
            Ok(()) | Err(MembershipError::Initialized) => {}
            Err(error) => return Err(error),
        }
        tracing::info!(
            target: "raft", cluster = %plan.cluster(), servers = plan.voters.len(),
            "bootstrapped a cluster"
        );
        let released = self.inner.bootstrap.release(plan.attempt).await;
        released.map_err(|e| MembershipError::Storage(e.to_string()))
    }

    /// Aborts a plan of this server and notifies the servers that may have prepared for it.
    async fn abort(&self, plan: &Plan) {
        if let Err(error) = self.inner.bootstrap.release(plan.attempt).await {
            tracing::warn!(target: "raft", %error, "could not abort the cluster bootstrap");
            return;
        }
        let others = plan.voters().into_iter().filter(|(id, _)| *id != self.id());
        let requests = others.map(|(id, peer)| async move {
            let client = self.inner.network.client(id, &peer);
            let abort = PeerRequest::AbortBootstrap(plan.attempt);
            // A server that misses this asks for the plan's status.
            drop(client.send(ConnKind::Raft, abort, REQUEST_TIMEOUT).await);
        });
        join_all(requests).await;
    }

    /// Requests the status of a prepared plan from its coordinator, and discards the plan if it was
    /// aborted. Returns whether the coordinator responded.
    async fn check_plan_status(&self, plan: &Plan) -> bool {
        let id = plan.coordinator();
        let peer = plan.voters().remove(&id).unwrap_or_default();
        let request = PeerRequest::BootstrapStatus {
            attempt: plan.attempt,
            cluster: plan.cluster,
        };
        let client = self.inner.network.client(id, &peer);
        let response = client.send(ConnKind::Raft, request, REQUEST_TIMEOUT).await;
        if let Ok(PeerResponse::BootstrapStatus(PlanStatus::Aborted)) = response
            && let Err(error) = self.inner.bootstrap.release(plan.attempt).await
        {
            tracing::warn!(target: "raft", %error, "could not discard an aborted bootstrap plan");
        }
        response.is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_operator_releases_a_prepared_server() {
        use super::super::{identity::Identity, recovery::reset_bootstrap};
        let (env, dir) = (Env::sim(3), Path::new("/raft"));
        let no_server = reset_bootstrap(&env, dir).await.unwrap_err().to_string();
        assert_eq!(no_server, "`/raft` holds no server's Raft state");
        env.disk.create_dir_all(dir).await.unwrap();
        let identity = Identity::open(&env, dir).await.unwrap();
        let identity = SharedIdentity::new(identity, env.clone(), dir.to_owned());
        let open = || Participant::open(&env, dir, 3, identity.clone());
        let coordinator = Uuid::from_u128(1).into_bytes();
        let plan = Plan {
            attempt: [1; 16],
            coordinator,
            cluster: [2; 16],
            expect: 3,
            voters: vec![Voter {
                id: coordinator,
                name: "s1".to_owned(),
                rpc: "10.0.0.1:4647".to_owned(),
                build: String::new(),
            }],
        };
        open().await.unwrap().prepare(&plan).await.unwrap();
        let (id, peer) = reset_bootstrap(&env, dir).await.unwrap();
        assert_eq!((id.0, &*peer.name), (Uuid::from_u128(1), "s1"));
        assert_eq!(open().await.unwrap().prepared().await, None);
        let again = reset_bootstrap(&env, dir).await.unwrap_err().to_string();
        assert_eq!(
            again,
            "the server of `/raft` is not waiting for a cluster bootstrap"
        );
        identity.join(Uuid::from_u128(7), 0).await.unwrap();
        let joined = reset_bootstrap(&env, dir).await.unwrap_err().to_string();
        assert!(joined.contains("already belongs to cluster"), "{joined}");
    }
}
