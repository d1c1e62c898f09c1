//! Handles the requests of other servers: checks that a request is meant for this server, its
//! cluster and its recovery generation, then passes it to openraft.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use openraft::{
    async_runtime::WatchReceiver,
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, TransferLeaderRequest, VoteRequest,
        VoteResponse,
    },
    storage::Snapshot,
};
use parking_lot::Mutex;
use tokio::{sync::Notify, time::Instant};
use uuid::Uuid;

use super::{
    bootstrap::Participant,
    identity::SharedIdentity,
    messages::{Envelope, PeerRequest, PeerResponse, WireVoteRequest},
    snapshot,
    snapshot_receiver::SnapshotReceiver,
    types::{Entry, LogId, Raft, ServerId, TypeConfig, Vote},
    wire::{self, WireEntry, WireLogId, WireVote},
};
use tumen_env::Env;
use tumen_rpc::{Reject, Request, Service};
use tumen_state::State;

/// The service behind `ConnKind::Raft` and `ConnKind::Snapshot`.
pub(super) struct PeerService {
    env: Env,
    raft: Raft,
    identity: SharedIdentity,
    bootstrap: Arc<Participant>,
    snapshot_receiver: Mutex<SnapshotReceiver>,
    /// Notified when another server suspects that the leader's process has died.
    pub(super) leader_suspected: Notify,
    /// When this server last accepted entries or a heartbeat; `None`: not since it started.
    pub(super) last_append: Mutex<Option<Instant>>,
    /// The cluster was recovered without this server, which must not take part in it any more.
    excluded: AtomicBool,
}

/// The instructions for the operator of an excluded server.
const REJOIN: &str = "the cluster was recovered by hand without this server: stop its agent, move \
                      the directory `server/raft` in its data directory away, and start the agent \
                      again; it then joins as a new server";

impl Service for PeerService {
    fn handle(&self, request: Request) -> BoxFuture<'_, Result<Bytes, Reject>> {
        async move {
            let envelope: Envelope =
                wire::decode(&request.bytes).map_err(|e| Reject(e.to_string()))?;
            let response = match self.check(&envelope).await {
                Ok(()) => self.respond(envelope.request).await,
                Err(reason) => Err(reason),
            };
            let response = response.unwrap_or_else(PeerResponse::Refused);
            let encoded = wire::encode(&response).map_err(|e| Reject(e.to_string()))?;
            Ok(Bytes::from(encoded))
        }
        .boxed()
    }
}

impl PeerService {
    pub(super) fn new(
        env: &Env,
        raft: &Raft,
        identity: &SharedIdentity,
        bootstrap: &Arc<Participant>,
    ) -> Self {
        Self {
            env: env.clone(),
            raft: raft.clone(),
            identity: identity.clone(),
            bootstrap: bootstrap.clone(),
            snapshot_receiver: Mutex::default(),
            leader_suspected: Notify::new(),
            last_append: Mutex::default(),
            excluded: AtomicBool::new(false),
        }
    }

    /// Refuses requests that are meant for another server, cluster or generation. A server without
    /// a cluster joins the sender's.
    async fn check(&self, envelope: &Envelope) -> Result<(), String> {
        let own = self.identity.get();
        let to = ServerId(Uuid::from_bytes(envelope.to));
        if to != own.server {
            return Err(format!("this is server {}, not {to}", own.server));
        }
        if envelope.request.is_bootstrap() {
            return Ok(());
        }
        let cluster = Uuid::from_bytes(envelope.cluster);
        if cluster.is_nil() {
            return Err("the sender does not belong to a cluster yet".to_owned());
        }
        if own.cluster.is_nil() {
            return self.bootstrap.join(cluster, envelope.generation).await;
        }
        if cluster != own.cluster {
            return Err(format!(
                "this server belongs to cluster {}, not {cluster}",
                own.cluster
            ));
        }
        if envelope.generation > own.generation && !self.excluded.swap(true, Relaxed) {
            tracing::error!(target: "raft", "{REJOIN}");
            self.raft.runtime_config().elect(false);
        }
        // Two excluded servers could otherwise be a majority of the old cluster.
        if self.excluded.load(Relaxed) {
            return Err(format!(
                "the cluster was recovered without server {}",
                own.server
            ));
        }
        if envelope.generation < own.generation {
            return Err("the cluster was recovered without the sender".to_owned());
        }
        Ok(())
    }

    async fn respond(&self, request: PeerRequest) -> Result<PeerResponse, String> {
        if self.raft.metrics().borrow_watched().running_state.is_err() {
            return Err("Raft has stopped on this server".to_owned());
        }
        match request {
            PeerRequest::AppendEntries {
                vote,
                prev,
                entries,
                commit,
            } => self.append(vote, prev, entries, commit).await,
            PeerRequest::Vote(request) => {
                let voted = self.raft.vote(vote_request(request)).await;
                Ok(vote_response(voted.map_err(|e| e.to_string())?))
            }
            PeerRequest::PreVote(request) => {
                let voted = self.raft.pre_vote(vote_request(request)).await;
                Ok(vote_response(voted.map_err(|e| e.to_string())?))
            }
            PeerRequest::TransferLeader { from, to, last } => {
                let to = ServerId(Uuid::from_bytes(to));
                let last = last.map(LogId::from);
                let request = TransferLeaderRequest::new(from.into(), to, last);
                let handled = self.raft.handle_transfer_leader(request).await;
                let accepted = handled.map_err(|e| e.to_string())?;
                Ok(PeerResponse::TransferLeader(
                    accepted.map_err(|e| e.to_string()),
                ))
            }
            PeerRequest::SnapshotChunk {
                digest,
                offset,
                total,
                bytes,
            } => self.add_chunk(digest, offset, total, &bytes),
            PeerRequest::InstallSnapshot { vote, digest } => {
                self.install_snapshot(vote.into(), digest).await
            }
            PeerRequest::PrepareBootstrap(plan) => {
                self.bootstrap.prepare(&plan).await?;
                Ok(PeerResponse::BootstrapAck)
            }
            PeerRequest::AbortBootstrap(attempt) => {
                let released = self.bootstrap.release(attempt).await;
                released.map_err(|e| e.to_string())?;
                Ok(PeerResponse::BootstrapAck)
            }
            PeerRequest::BootstrapStatus { attempt, cluster } => {
                let status = self.bootstrap.status(attempt, cluster).await;
                Ok(PeerResponse::BootstrapStatus(status))
            }
            PeerRequest::LeaderSuspected(leader) => {
                let suspect = ServerId(Uuid::from_bytes(leader));
                if self.raft.current_leader().await == Some(suspect) {
                    self.leader_suspected.notify_one();
                }
                Ok(PeerResponse::LeaderSuspectedAck)
            }
        }
    }

    async fn append(
        &self,
        vote: WireVote,
        prev: Option<WireLogId>,
        entries: Vec<WireEntry>,
        commit: Option<WireLogId>,
    ) -> Result<PeerResponse, String> {
        let entries: Result<Vec<Entry>, _> =
            entries.into_iter().map(WireEntry::into_entry).collect();
        let request = AppendEntriesRequest {
            vote: vote.into(),
            prev_log_id: prev.map(LogId::from),
            entries: entries.map_err(|e| e.to_string())?,
            leader_commit: commit.map(LogId::from),
        };
        let appended = self.raft.append_entries(request).await;
        let appended = appended.map_err(|e| e.to_string())?;
        if !matches!(appended, AppendEntriesResponse::HigherVote(_)) {
            *self.last_append.lock() = Some(self.env.clock.now());
        }
        Ok(match appended {
            AppendEntriesResponse::Success => PeerResponse::Appended,
            AppendEntriesResponse::PartialSuccess(id) => {
                PeerResponse::PartlyAppended(id.map(Into::into))
            }
            AppendEntriesResponse::Conflict => PeerResponse::Conflict,
            AppendEntriesResponse::HigherVote(vote) => PeerResponse::HigherVote(vote.into()),
        })
    }

    fn add_chunk(
        &self,
        digest: [u8; 32],
        offset: u64,
        total: u64,
        bytes: &[u8],
    ) -> Result<PeerResponse, String> {
        let mut receiver = self.snapshot_receiver.lock();
        let received = receiver.add(digest, offset, total, bytes);
        let received = received.map_err(|e| e.to_string())?;
        Ok(PeerResponse::ChunkReceived(received))
    }

    async fn install_snapshot(&self, vote: Vote, digest: [u8; 32]) -> Result<PeerResponse, String> {
        let file = self.snapshot_receiver.lock().take(digest);
        let file = file.ok_or("the snapshot was not received completely")?;
        let checked = file.clone();
        let decode = move || snapshot::decode(&checked);
        let decoded = self.env.run_cpu_bound("raft-check-snapshot", decode).await;
        let (meta, state) = decoded
            .map_err(|e| e.to_string())?
            .map_err(|e| e.to_string())?;
        if let Err(error) = State::dump_level(&state) {
            self.snapshot_receiver.lock().reject(digest);
            return Err(error.to_string());
        }
        // openraft panics on a snapshot whose last entry is from a later leader than the sender.
        if meta
            .last_log_id
            .is_some_and(|id| id.leader_id > vote.leader_id)
        {
            return Err("the snapshot is newer than its sender's term".to_owned());
        }
        let snapshot = Snapshot {
            meta,
            snapshot: file,
        };
        let installed = self.raft.install_full_snapshot(vote, snapshot).await;
        let vote = installed.map_err(|e| e.to_string())?.vote;
        Ok(PeerResponse::SnapshotInstalled(vote.into()))
    }
}

fn vote_request(request: WireVoteRequest) -> VoteRequest<TypeConfig> {
    VoteRequest {
        vote: request.vote.into(),
        last_log_id: request.last.map(LogId::from),
        leadership_transfer: request.transfer,
    }
}

fn vote_response(response: VoteResponse<TypeConfig>) -> PeerResponse {
    PeerResponse::Vote {
        vote: response.vote.into(),
        granted: response.vote_granted,
        last: response.last_log_id.map(Into::into),
    }
}
