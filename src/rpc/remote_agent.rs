//! Client side of the agent API over the network.

use std::{net::SocketAddr, time::Duration};

use super::{
    agent::{AgentError, KeyringOp},
    call_error::CallError,
    handshake::ConnKind,
    pool::Pool,
    wire::{AgentRequest, AgentResponse},
};
use tumen_model::Member;

/// The members that the agent at an rpc address knows.
pub async fn members_at(
    pool: &Pool,
    addr: SocketAddr,
    limit: Duration,
) -> Result<Vec<Member>, CallError> {
    match pool
        .call(addr, ConnKind::Agent, &AgentRequest::Members, limit)
        .await?
    {
        AgentResponse::Members(members) => Ok(members),
        AgentResponse::Keys(_) => Err(mismatch(addr)),
    }
}

/// Performs a keyring operation on the agent at an rpc address.
pub async fn keyring_at(
    pool: &Pool,
    addr: SocketAddr,
    op: KeyringOp,
    limit: Duration,
) -> Result<Result<Vec<String>, AgentError>, CallError> {
    match pool
        .call(addr, ConnKind::Agent, &AgentRequest::Keyring(op), limit)
        .await?
    {
        AgentResponse::Keys(result) => Ok(result),
        AgentResponse::Members(_) => Err(mismatch(addr)),
    }
}

fn mismatch(addr: SocketAddr) -> CallError {
    CallError::Rejected {
        addr,
        reason: "the response does not match the request".to_owned(),
    }
}
