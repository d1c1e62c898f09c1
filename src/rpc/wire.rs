//! Defines the messages on connections of kind `Api`, `Agent` and `Stream`. Append only.
//! Connections of kind `Node` carry [`NodeRequest`](super::NodeRequest). All requests to a single
//! agent are sent as [`Permitted`].

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    agent::{AgentError, KeyringOp},
    agent_log::LogOpen,
    api::{ApiError, Call, CallResponse, Query, QueryResponse},
    inspection::InspectionOpen,
    node::{ExecOpen, NodeError, StreamOpen},
    reach::{AgentPorts, Reach},
};
use tumen_model::acl::permit::Permit;
use tumen_model::cluster::root_key::RootKey;
use tumen_model::level::{HintSince, UnitSince, VariantSince};
use tumen_model::{Caller, Member, Timestamp};

/// A request to an agent, with the permit of its caller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Permitted<T> {
    pub request: T,
    #[serde(with = "HintSince::<6>")]
    pub permit: Option<Permit>,
}

impl<T> Permitted<T> {
    /// A request without a permit.
    pub fn bare(request: T) -> Self {
        Self {
            request,
            permit: None,
        }
    }
}

/// A request to the cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ApiRequest {
    Read {
        /// Whether a server forwarded it. It is not forwarded again.
        forwarded: bool,
        query: Query,
    },
    Call {
        forwarded: bool,
        call: Call,
    },
    /// From another server. → [`ApiResponse::RootKey`]
    GetRootKey(#[serde(with = "VariantSince::<3>")] Uuid),
    /// From the leader. → [`ApiResponse::RootKey`], empty
    PutRootKey(#[serde(with = "VariantSince::<3>")] RootKey),
}

/// The response to an [`ApiRequest`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ApiResponse {
    Read(Result<QueryResponse, ApiError>),
    Call(Result<CallResponse, ApiError>),
    RootKey(#[serde(with = "VariantSince::<3>")] Result<Option<RootKey>, String>),
}

/// A request to an agent about itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AgentRequest {
    /// → [`AgentResponse::Members`]
    Members,
    /// → [`AgentResponse::Keys`]
    Keyring(KeyringOp),
    /// → [`AgentResponse::Time`]
    #[serde(with = "UnitSince::<6>")]
    Time,
    /// Probes the ports of the sender. → [`AgentResponse::Reach`]
    Probe(#[serde(with = "VariantSince::<6>")] AgentPorts),
}

/// The response to an [`AgentRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AgentResponse {
    Members(Vec<Member>),
    Keys(Result<Vec<String>, AgentError>),
    Time(#[serde(with = "VariantSince::<6>")] Option<Timestamp>),
    Reach(#[serde(with = "VariantSince::<6>")] Result<Reach, AgentError>),
}

/// Opens a stream. The first frame of the response is a [`StreamOpened`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StreamRequest {
    Files(StreamOpen),
    Exec(ExecOpen),
    Log(#[serde(with = "VariantSince::<4>")] LogOpen),
    Inspect(#[serde(with = "VariantSince::<5>")] InspectionOpen),
}

impl StreamRequest {
    /// The caller, in the requests that name it where there are no permits.
    pub(super) fn caller_mut(&mut self) -> Option<&mut Caller> {
        match self {
            Self::Log(open) => Some(&mut open.caller),
            Self::Inspect(open) => Some(&mut open.caller),
            Self::Files(_) | Self::Exec(_) => None,
        }
    }
}

/// Whether the other end opened the stream.
pub type StreamOpened = Result<(), NodeError>;
