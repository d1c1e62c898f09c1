//! The messages on connections of kind `Region` and `Tunnel`. Append only.

use serde::{Deserialize, Serialize};

use super::NoPath;
use tumen_model::Member;
use tumen_rpc::{ApiError, Call, CallResponse, Query, QueryResponse};

/// A request to a server.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum RegionRequest {
    /// From a server of any region. → [`RegionResponse::Gossip`]
    Gossip(Report),
    /// From a client of the same region. → [`RegionResponse::Servers`]
    Servers,
    /// → [`RegionResponse::Done`]
    ForceLeave {
        name: String,
        /// Whether the receiver is to tell all other servers.
        from_client: bool,
    },
    /// From the leader of another region. → [`RegionResponse::Read`]
    Read(Box<Query>),
    /// From the leader of another region. → [`RegionResponse::Call`]
    Call(Box<Call>),
}

/// The response to a [`RegionRequest`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum RegionResponse {
    Gossip {
        report: Report,
        /// Whether the server knows a leader, and so is a good one to send requests to.
        has_leader: bool,
    },
    /// Those of other regions.
    Servers(Vec<Member>),
    Done,
    Read(Box<Result<QueryResponse, ApiError>>),
    Call(Box<Result<CallResponse, ApiError>>),
}

/// What a server knows about regions.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Report {
    /// Its own region.
    pub(super) region: String,
    /// The servers of that region.
    pub(super) own: Vec<Member>,
    /// The servers of the other regions that it reaches.
    pub(super) others: Vec<Member>,
}

/// The first message of a tunnel. After the [`TunnelOpened`], the connection carries HTTP.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TunnelOpen {
    pub(super) region: String,
    /// Whether the receiver is to pass the tunnel on to that region.
    pub(super) from_client: bool,
}

pub(super) type TunnelOpened = Result<(), NoPath>;
