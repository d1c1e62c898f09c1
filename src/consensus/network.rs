//! Sends requests to other servers, as openraft's network.
//!
//! The rpc [`Pool`] holds the connections: per server one for Raft and one for snapshots. Every
//! failure is reported as `Unreachable`, which openraft retries after a pause; a `Network` error it
//! would retry at once, in a hot loop.

use std::{collections::BTreeMap, future::Future, net::SocketAddr, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{
    FutureExt, Stream,
    future::{BoxFuture, Either, select},
    stream::BoxStream,
};
use openraft::{
    OptionalSend,
    error::{RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{RPCOption, RaftNetworkFactory, v2::RaftNetworkV2},
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest,
        TransferLeaderResponse, VoteRequest, VoteResponse,
    },
    storage::Snapshot,
};
use parking_lot::Mutex;
use sha2::{Digest, Sha256};

use super::{
    append_stream::{self, AppendResult},
    identity::SharedIdentity,
    messages::{Envelope, PeerRequest, PeerResponse, WireVoteRequest},
    timing::Timing,
    types::{LeaderId, LogId, Peer, ServerId, TypeConfig, Vote},
    wire::{self, WireEntry, WireError},
};
use tumen_rpc::{CallError, ConnKind, Pool};

/// The size of the chunks that a snapshot is sent in.
const CHUNK_BYTES: usize = 1 << 20;

/// How long sending one chunk may take.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(10);

/// The shortest timeout of an append request. openraft's own is one heartbeat.
const APPEND_TIMEOUT: Duration = Duration::from_secs(2);

/// How long the receiver may take to check and install a snapshot.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(120);

/// Looks up the current address of a server in the gossip. `None`: use the address in the Raft
/// membership.
pub type AddressResolver = Arc<dyn Fn(ServerId) -> Option<SocketAddr> + Send + Sync>;

/// Why a request to another server failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum RequestError {
    #[error("server {to} has the invalid address `{address}`")]
    Address { to: ServerId, address: String },
    #[error("could not call server {to}: {source}")]
    Call {
        to: ServerId,
        #[source]
        source: CallError,
    },
    #[error("could not encode the request to server {to} or decode its response: {source}")]
    Wire {
        to: ServerId,
        #[source]
        source: WireError,
    },
    #[error("server {to} refused the request: {reason}")]
    Refused { to: ServerId, reason: String },
    #[error("server {to} sent an unexpected response: {got}")]
    Unexpected { to: ServerId, got: &'static str },
    #[error("server {to} has lost entries that it had confirmed")]
    LostEntries { to: ServerId },
}

impl From<RequestError> for RPCError<TypeConfig> {
    fn from(error: RequestError) -> Self {
        Self::Unreachable(Unreachable::new(&error))
    }
}

impl From<RequestError> for StreamingError<TypeConfig> {
    fn from(error: RequestError) -> Self {
        Self::Unreachable(Unreachable::new(&error))
    }
}

/// Makes clients for the other servers.
#[derive(Clone)]
pub(super) struct Network {
    pub(super) pool: Pool,
    pub(super) identity: SharedIdentity,
    pub(super) addresses: AddressResolver,
    pub(super) timing: Timing,
    pub(super) confirmed: Arc<Mutex<BTreeMap<ServerId, Confirmed>>>,
}

/// The last entry that a server has confirmed to this leader. It cannot disappear while the same
/// server leads, unless an older copy of the Raft directory was restored there.
pub(super) struct Confirmed {
    vote: Vote,
    entry: Option<LogId>,
    /// Whether the loss of the entry was reported.
    lost: bool,
}

impl Network {
    pub(super) fn client(&self, id: ServerId, peer: &Peer) -> PeerClient {
        PeerClient {
            network: self.clone(),
            to: id,
            member_address: peer.rpc.clone(),
        }
    }

    /// The timeout that openraft has chosen for a request.
    fn timeout(&self, option: &RPCOption) -> Duration {
        self.timing.slowdown().request_timeout(option.soft_ttl())
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = PeerClient;

    async fn new_client(&mut self, target: ServerId, node: &Peer) -> PeerClient {
        self.client(target, node)
    }
}

/// Sends requests to one other server.
pub(super) struct PeerClient {
    network: Network,
    to: ServerId,
    /// Its address in the Raft membership.
    member_address: String,
}

impl PeerClient {
    fn address(&self) -> Result<SocketAddr, RequestError> {
        if let Some(address) = (self.network.addresses)(self.to) {
            return Ok(address);
        }
        let address = &self.member_address;
        address.parse().map_err(|_| RequestError::Address {
            to: self.to,
            address: address.clone(),
        })
    }

    /// Sends one request, without retries. The address is looked up each time: a server may move.
    pub(super) async fn send(
        &self,
        kind: ConnKind,
        request: PeerRequest,
        limit: Duration,
    ) -> Result<PeerResponse, RequestError> {
        let to = self.to;
        let identity = self.network.identity.get();
        let envelope = Envelope {
            cluster: identity.cluster.into_bytes(),
            generation: identity.generation,
            from: identity.server.0.into_bytes(),
            to: to.0.into_bytes(),
            request,
        };
        let wire_error = |source| RequestError::Wire { to, source };
        let request = wire::encode(&envelope).map_err(wire_error)?;
        let pool = &self.network.pool;
        let called = pool.call_bytes(self.address()?, kind, request.into(), limit);
        let response = called
            .await
            .map_err(|source| RequestError::Call { to, source })?;
        match wire::decode(&response).map_err(wire_error)? {
            PeerResponse::Refused(reason) => Err(RequestError::Refused { to, reason }),
            response => Ok(response),
        }
    }

    fn confirm(&self, vote: Vote, entry: Option<LogId>) {
        let mut confirmed = self.network.confirmed.lock();
        let known = confirmed.get(&self.to).filter(|known| known.vote == vote);
        let entry = entry.max(known.and_then(|known| known.entry));
        let lost = false;
        confirmed.insert(self.to, Confirmed { vote, entry, lost });
    }

    /// Whether the server lacks an entry that it had confirmed. openraft would repeat the request
    /// without a pause.
    fn has_lost(&self, vote: Vote, entry: Option<LogId>) -> bool {
        let mut confirmed = self.network.confirmed.lock();
        let known = confirmed.get_mut(&self.to);
        let Some(known) = known.filter(|known| known.vote == vote && entry <= known.entry) else {
            return false;
        };
        if !std::mem::replace(&mut known.lost, true) {
            tracing::error!(
                target: "raft", server = %self.to, address = self.member_address,
                "a server has lost entries that it had confirmed: an older copy of its directory \
                 `server/raft` was restored. Stop its agent, move the directory away, and start \
                 the agent again: it then joins as a new server"
            );
        }
        true
    }

    fn unexpected(&self, response: &PeerResponse) -> RequestError {
        RequestError::Unexpected {
            to: self.to,
            got: response.name(),
        }
    }

    async fn request_vote(
        &self,
        kind: impl FnOnce(WireVoteRequest) -> PeerRequest,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let request = kind(WireVoteRequest {
            vote: request.vote.into(),
            last: request.last_log_id.map(Into::into),
            transfer: request.leadership_transfer,
        });
        let sent = self.send(ConnKind::Raft, request, self.network.timeout(&option));
        match sent.await? {
            PeerResponse::Vote {
                vote,
                granted,
                last,
            } => {
                let vote = Vote::from(vote);
                Ok(VoteResponse::new(vote, last.map(LogId::from), granted))
            }
            response => Err(self.unexpected(&response).into()),
        }
    }

    pub(super) async fn append(
        &self,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendEntriesResponse<TypeConfig>, RPCError<TypeConfig>> {
        let append = PeerRequest::AppendEntries {
            vote: request.vote.into(),
            prev: request.prev_log_id.map(Into::into),
            entries: request.entries.iter().map(WireEntry::from).collect(),
            commit: request.leader_commit.map(Into::into),
        };
        let timers = self.network.timing.timers();
        let limit = (timers.election_max * 2).max(APPEND_TIMEOUT);
        let (vote, prev) = (request.vote, request.prev_log_id);
        match self.send(ConnKind::Raft, append, limit).await? {
            PeerResponse::Appended => {
                let last = request.entries.last().map(|entry| entry.log_id);
                self.confirm(vote, last.or(prev));
                Ok(AppendEntriesResponse::Success)
            }
            PeerResponse::PartlyAppended(id) => {
                Ok(AppendEntriesResponse::PartialSuccess(id.map(LogId::from)))
            }
            PeerResponse::Conflict if self.has_lost(vote, prev) => {
                Err(RequestError::LostEntries { to: self.to }.into())
            }
            PeerResponse::Conflict => Ok(AppendEntriesResponse::Conflict),
            PeerResponse::HigherVote(vote) => Ok(AppendEntriesResponse::HigherVote(vote.into())),
            response => Err(self.unexpected(&response).into()),
        }
    }

    /// Sends the chunks that the receiver does not have yet, then asks it to install the snapshot.
    async fn send_snapshot(&self, vote: Vote, file: Bytes) -> Result<PeerResponse, RequestError> {
        let digest: [u8; 32] = Sha256::digest(&file).into();
        let total = file.len() as u64;
        let mut offset = 0;
        loop {
            let start = usize::try_from(offset)
                .unwrap_or(file.len())
                .min(file.len());
            let end = file.len().min(start + CHUNK_BYTES);
            let chunk = PeerRequest::SnapshotChunk {
                digest,
                offset: start as u64,
                total,
                bytes: file.slice(start..end),
            };
            match self.send(ConnKind::Snapshot, chunk, CHUNK_TIMEOUT).await? {
                PeerResponse::ChunkReceived(received) if received >= total => break,
                PeerResponse::ChunkReceived(received) => offset = received,
                response => return Err(self.unexpected(&response)),
            }
        }
        let install = PeerRequest::InstallSnapshot {
            vote: vote.into(),
            digest,
        };
        self.send(ConnKind::Snapshot, install, INSTALL_TIMEOUT)
            .await
    }
}

impl RaftNetworkV2<TypeConfig> for PeerClient {
    type SnapshotData = Bytes;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<AppendEntriesResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.append(request).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, AppendResult>, RPCError<TypeConfig>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let results = append_stream::send(self, requests);
        std::future::ready(Ok(results)).boxed()
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.request_vote(PeerRequest::Vote, request, option).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.request_vote(PeerRequest::PreVote, request, option)
            .await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot<LeaderId, ServerId, Peer, Bytes>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let sending = std::pin::pin!(self.send_snapshot(vote, snapshot.snapshot));
        let cancel = std::pin::pin!(cancel);
        match select(cancel, sending).await {
            Either::Left((closed, _)) => Err(closed.into()),
            Either::Right((response, _)) => match response? {
                PeerResponse::SnapshotInstalled(vote) => Ok(SnapshotResponse::new(vote.into())),
                response => Err(self.unexpected(&response).into()),
            },
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let to = self.to;
        let transfer = PeerRequest::TransferLeader {
            from: (*request.from_leader()).into(),
            to: request.to_node_id().0.into_bytes(),
            last: request.last_log_id().copied().map(Into::into),
        };
        let sent = self.send(ConnKind::Raft, transfer, self.network.timeout(&option));
        match sent.await? {
            PeerResponse::TransferLeader(Ok(())) => Ok(Ok(())),
            PeerResponse::TransferLeader(Err(reason)) => {
                Err(RequestError::Refused { to, reason }.into())
            }
            response => Err(self.unexpected(&response).into()),
        }
    }
}
