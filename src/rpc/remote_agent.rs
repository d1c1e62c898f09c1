//! Client side of the agent API over the network.

use std::{net::SocketAddr, time::Duration};

use super::{
    agent::{AgentError, KeyringOp},
    call_error::CallError,
    handshake::ConnKind,
    permits::Permits,
    pool::Pool,
    reach::{AgentPorts, Reach},
    rights::Guarded,
    wire::{AgentRequest, AgentResponse, Permitted},
};
use tumen_model::{Caller, Member, Timestamp};

/// The members that the agent at an rpc address knows.
pub async fn members_at(
    pool: &Pool,
    addr: SocketAddr,
    limit: Duration,
) -> Result<Vec<Member>, CallError> {
    let request = Permitted::bare(AgentRequest::Members);
    match pool.call(addr, ConnKind::Agent, &request, limit).await? {
        AgentResponse::Members(members) => Ok(members),
        _ => Err(mismatch(addr)),
    }
}

/// The time on the wall clock of the agent at an rpc address.
pub async fn time_at(
    pool: &Pool,
    addr: SocketAddr,
    limit: Duration,
) -> Result<Timestamp, CallError> {
    let request = Permitted::bare(AgentRequest::Time);
    match pool.call(addr, ConnKind::Agent, &request, limit).await? {
        AgentResponse::Time(Some(time)) => Ok(time),
        _ => Err(mismatch(addr)),
    }
}

/// Lets the agent at an rpc address probe the ports of this one.
pub async fn probe_from(
    pool: &Pool,
    addr: SocketAddr,
    own: AgentPorts,
    limit: Duration,
) -> Result<Result<Reach, AgentError>, CallError> {
    let request = Permitted::bare(AgentRequest::Probe(own));
    match pool.call(addr, ConnKind::Agent, &request, limit).await? {
        AgentResponse::Reach(reach) => Ok(reach),
        _ => Err(mismatch(addr)),
    }
}

/// Performs a keyring operation on the agent at an rpc address.
pub async fn keyring_at(
    pool: &Pool,
    addr: SocketAddr,
    op: KeyringOp,
    limit: Duration,
) -> Result<Result<Vec<String>, AgentError>, CallError> {
    keyring_for(pool, (&Permits::NONE, &Caller::Anonymous), addr, op, limit).await
}

/// [`keyring_at`] for a caller.
pub async fn keyring_for(
    pool: &Pool,
    (permits, caller): (&Permits, &Caller),
    addr: SocketAddr,
    op: KeyringOp,
    limit: Duration,
) -> Result<Result<Vec<String>, AgentError>, CallError> {
    let request = AgentRequest::Keyring(op);
    let request = match permits.obtain(caller, addr, request.needs()).await {
        Ok(permit) => Permitted { request, permit },
        Err(error) => return Ok(Err(AgentError::Failed(error.to_string()))),
    };
    match pool.call(addr, ConnKind::Agent, &request, limit).await? {
        AgentResponse::Keys(result) => Ok(result),
        _ => Err(mismatch(addr)),
    }
}

fn mismatch(addr: SocketAddr) -> CallError {
    CallError::Rejected {
        addr,
        reason: "the response does not match the request".to_owned(),
    }
}
