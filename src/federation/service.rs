//! Serves connections of kind `Region` and `Tunnel` on a server.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;

use super::Federation;
use super::tunnel::TunnelSender;
use super::wire::{RegionRequest, RegionResponse};
use crate::model::error_chain;
use crate::rpc::handshake::Connection;
use crate::rpc::services::{decode, encode};
use crate::rpc::{AgentApi, PeerRole, Reject, Request, Service, TunnelService};

/// What a server does for other regions, and for its own clients that ask about them.
pub struct RegionService {
    pub federation: Federation,
    pub agent: Arc<dyn AgentApi>,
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
        })
    }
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
