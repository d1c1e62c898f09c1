//! The handle through which other tasks use the [`Core`](super::core::Core): it sends requests to
//! the event loop and waits for the replies.

use std::{collections::BTreeMap, net::SocketAddr};

use tokio::sync::{mpsc, oneshot};
use uuid::Uuid;

use super::{
    handshake::{AgentInfo, JoinRefusal},
    keyring::Keyring,
    push_pull::{PushPullError, RemoteState, Summary},
    records::{MemberEntry, RecordError, Stamp},
};
use tumen_env::Metrics;
use tumen_model::MemberRecord;

pub(super) type Change = Box<dyn FnOnce(&mut MemberRecord) + Send>;

pub(super) enum Request {
    /// This agent's info, and its digest.
    Info(oneshot::Sender<(AgentInfo, u64)>),
    CheckJoin(AgentInfo, oneshot::Sender<Result<(), Box<JoinRefusal>>>),
    Summary(oneshot::Sender<Summary>),
    /// The records that the sender of these stamps lacks, and the ids of those that we lack.
    Compare(
        BTreeMap<Uuid, Stamp>,
        oneshot::Sender<(Vec<MemberEntry>, Vec<Uuid>)>,
    ),
    Records(Vec<Uuid>, oneshot::Sender<Vec<MemberEntry>>),
    Merge(RemoteState, oneshot::Sender<()>),
    /// A datagram that was received over TCP, and the member that sent it.
    TcpDatagram(SocketAddr, Vec<u8>, oneshot::Sender<Vec<Vec<u8>>>),
    /// The port of this member refuses connections.
    PortRefused(SocketAddr, oneshot::Sender<()>),
    Update(Change, oneshot::Sender<Result<(), RecordError>>),
    ForceLeave(String, bool, oneshot::Sender<bool>),
    Leave(oneshot::Sender<()>),
}

#[derive(Clone)]
pub(super) struct Handle {
    pub(super) requests: mpsc::Sender<Request>,
    pub(super) keys: Keyring,
    pub(super) metrics: Metrics,
}

impl Handle {
    async fn call<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<T>) -> Request,
    ) -> Result<T, PushPullError> {
        let (reply, result) = oneshot::channel();
        self.requests
            .send(request(reply))
            .await
            .map_err(|_| PushPullError::Stopped)?;
        result.await.map_err(|_| PushPullError::Stopped)
    }

    pub(super) async fn info(&self) -> Result<(AgentInfo, u64), PushPullError> {
        self.call(Request::Info).await
    }

    pub(super) async fn check_join(
        &self,
        remote: AgentInfo,
    ) -> Result<Result<(), Box<JoinRefusal>>, PushPullError> {
        self.call(|reply| Request::CheckJoin(remote, reply)).await
    }

    pub(super) async fn summary(&self) -> Result<Summary, PushPullError> {
        self.call(Request::Summary).await
    }

    pub(super) async fn compare(
        &self,
        remote: BTreeMap<Uuid, Stamp>,
    ) -> Result<(Vec<MemberEntry>, Vec<Uuid>), PushPullError> {
        self.call(|reply| Request::Compare(remote, reply)).await
    }

    pub(super) async fn records_of(
        &self,
        ids: Vec<Uuid>,
    ) -> Result<Vec<MemberEntry>, PushPullError> {
        self.call(|reply| Request::Records(ids, reply)).await
    }

    pub(super) async fn merge(&self, remote: RemoteState) -> Result<(), PushPullError> {
        self.call(|reply| Request::Merge(remote, reply)).await
    }

    /// Passes on a datagram that was received over TCP; returns the replies.
    pub(super) async fn tcp_datagram(
        &self,
        from: SocketAddr,
        datagram: Vec<u8>,
    ) -> Result<Vec<Vec<u8>>, PushPullError> {
        self.call(|reply| Request::TcpDatagram(from, datagram, reply))
            .await
    }

    pub(super) async fn port_refused(&self, addr: SocketAddr) -> Result<(), PushPullError> {
        self.call(|reply| Request::PortRefused(addr, reply)).await
    }

    pub(super) async fn update(
        &self,
        change: Change,
    ) -> Result<Result<(), RecordError>, PushPullError> {
        self.call(|reply| Request::Update(change, reply)).await
    }

    /// `false` if no member has this name.
    pub(super) async fn force_leave(
        &self,
        name: String,
        prune: bool,
    ) -> Result<bool, PushPullError> {
        self.call(|reply| Request::ForceLeave(name, prune, reply))
            .await
    }

    pub(super) async fn leave(&self) -> Result<(), PushPullError> {
        self.call(Request::Leave).await
    }
}
