//! Communication between agents and between layers: traits, and their transport over TCP.
//!
//! The traits [`Api`] (the cluster), [`AgentApi`] (one agent) and [`NodeApi`] (one client) are what
//! other layers call. Below them are [`frame`]s encoded by the [`codec`], a [`handshake`], the
//! [`pool`] of connections, the accept loop ([`serve`]) and [`stream`]s. The other layers implement
//! the traits.

#![cfg_attr(
    test,
    allow(
        clippy::disallowed_methods,
        reason = "tests use tokio's clock and tasks"
    )
)]

pub mod agent;
mod agent_log;
pub mod api;
mod call_error;
mod caller_api;
pub mod codec;
mod conn_limiter;
pub mod frame;
mod frame_io;
mod gateway;
pub mod handshake;
mod inspection;
mod join;
pub mod node;
mod permits;
pub mod pool;
mod pooled_conn;
#[doc(hidden)]
pub mod postcard_types;
pub mod reach;
mod remote;
mod remote_agent;
mod remote_node;
#[cfg(test)]
mod remote_tests;
mod rights;
mod root_keys;
pub mod serve;
mod server_list;
pub mod services;
pub mod stream;
mod task_socket;
#[cfg(test)]
mod tests;
mod tls;
#[cfg(test)]
mod tls_tests;
pub mod watch_cache;
pub mod wire;

pub use agent::{AgentApi, AgentError, AgentInfo, Health, KeyringOp, KeyringReport, MemberTls};
pub use agent_log::{AgentStreams, LogFrames, LogOpen};
pub use api::{
    Api, ApiError, Body, Call, CallResponse, Op, Query, QueryResponse, Read, Reply, TypedRead, read,
};
pub use call_error::CallError;
pub use caller_api::{CallerApi, CallerNodes};
pub use conn_limiter::{ConnLimiter, ConnPermit};
pub use gateway::{Gateway, gateways};
pub use handshake::{ClusterToken, ConnKind, Tokens};
pub use inspection::{Inspection, InspectionOpen};
pub use join::{
    JOIN_PROTOCOL, JoinApi, JoinCaller, JoinRequest, JoinResponse, Membership, request_join,
};
pub use node::{NodeApi, NodeError, NodeRequest, NodeResponse, Nodes};
pub use permits::{AclStatus, Permits};
pub use pool::Pool;
pub use remote::{ForwardingApi, LeaderWatch, RemoteApi};
pub use remote_agent::{keyring_at, keyring_for, members_at, probe_from, time_at};
pub use remote_node::request_node;
pub use remote_node::{RemoteNode, RemoteNodes};
pub use root_keys::{RootKeyApi, fetch_root_key, send_root_key};
pub use serve::{Reject, Request, Service, Services, StreamService, TunnelService, serve};
pub use server_list::ServerList;
pub use services::{AgentService, ApiService, NodeService};
pub use task_socket::{TaskSocket, task_sockets};
pub use tls::{Certified, PeerRole, RpcTls, RpcTlsConfig};
