//! Serves connections of kind `Region` and `Tunnel` on a server.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;

use super::Federation;
use super::tunnel::TunnelSender;
use super::wire::{RegionRequest, RegionResponse};
use tumen_model::Caller;
use tumen_model::error_chain;
use tumen_rpc::handshake::Connection;
use tumen_rpc::services::{decode, encode};
use tumen_rpc::{
    AgentApi, Api, Call, Op, PeerRole, Query, Read, Reject, Request, Service, TunnelService,
};

/// What a server does for other regions, and for its own clients that ask about them.
pub struct RegionService {
    pub federation: Federation,
    pub agent: Arc<dyn AgentApi>,
    /// The API of this region.
    pub api: Arc<dyn Api>,
    /// The other region that this one copies from.
    pub authoritative_region: Option<String>,
    /// See [`tunnel_listener`](super::tunnel_listener).
    pub http: TunnelSender,
}

impl RegionService {
    async fn respond(&self, request: &Request) -> Result<RegionResponse, Reject> {
        let federation = &self.federation;
        Ok(match decode(request, "region request")? {
            RegionRequest::Servers => RegionResponse::Servers(federation.other_servers().await),
            RegionRequest::ForceLeave { name, from_client } => {
                if from_client {
                    federation.force_leave(&name).await;
                } else {
                    federation.forget(&name);
                }
                RegionResponse::Done
            }
            _ if request.role != PeerRole::Server => {
                let reason = "only servers may send this, and the certificate is not a server's";
                return Err(Reject(reason.to_owned()));
            }
            RegionRequest::Gossip(report) => RegionResponse::Gossip {
                report: federation.receive(report).map_err(Reject)?,
                has_leader: self.agent.leader().is_some(),
            },
            RegionRequest::Read(query) => {
                let read = self.api.read(self.admit_query(*query)?);
                let read = request.cancelled.run_until_cancelled(read).await;
                let read = read.ok_or_else(|| Reject("the request was cancelled".to_owned()))?;
                RegionResponse::Read(Box::new(read))
            }
            RegionRequest::Call(call) => {
                RegionResponse::Call(Box::new(self.api.call(self.admit_call(*call)?).await))
            }
        })
    }

    /// The query as it is run here, if other regions may send it.
    fn admit_query(&self, query: Query) -> Result<Query, Reject> {
        let caller = match &query.read {
            Read::Replicated => self.check_authoritative().map(|()| user(query.caller))?,
            // It tells no more than whether a deployment has ended, to whoever knows its id.
            Read::Rollout(..) => Caller::Agent,
            _ => return Err(not_between_regions()),
        };
        Ok(Query { caller, ..query })
    }

    /// The call as it is run here, if other regions may send it.
    fn admit_call(&self, call: Call) -> Result<Call, Reject> {
        match &call.op {
            Op::ChangeAcl(_) | Op::ChangeNamespace(_) | Op::UpsertPool(_) | Op::DeletePool(_) => {
                self.check_authoritative()?;
            }
            Op::Multiregion(_) => {}
            _ => return Err(not_between_regions()),
        }
        let caller = user(call.caller);
        Ok(Call { caller, ..call })
    }

    /// Two regions that name each other would pass a write back and forth.
    fn check_authoritative(&self) -> Result<(), Reject> {
        let Some(other) = &self.authoritative_region else {
            return Ok(());
        };
        Err(Reject(format!(
            "region {:?} is not authoritative, it copies from {other:?}: all servers need the same \
             `server.authoritative_region`",
            self.federation.region()
        )))
    }
}

/// The agents, nodes and tasks of another region have no rights here. Only tokens count.
fn user(caller: Caller) -> Caller {
    match caller {
        Caller::Anonymous | Caller::Token(_) => caller,
        Caller::Unknown
        | Caller::Node(_)
        | Caller::Task(_)
        | Caller::Agent
        | Caller::Workload(_)
        | Caller::Introduced(_) => Caller::Unknown,
    }
}

fn not_between_regions() -> Reject {
    Reject("other regions may not send this request".to_owned())
}

impl Service for RegionService {
    fn handle(&self, request: Request) -> BoxFuture<'_, Result<Bytes, Reject>> {
        Box::pin(async move { encode(&request, "region response", &self.respond(&request).await?) })
    }
}

impl TunnelService for RegionService {
    fn open(&self, conn: Connection, peer: SocketAddr, role: PeerRole) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let served = self
                .federation
                .accept_tunnel(conn, (peer, role), &self.http);
            if let Err(error) = served.await {
                let error = error_chain(&error);
                tracing::debug!(target: "federation", %peer, error, "could not open a tunnel");
            }
        })
    }
}
