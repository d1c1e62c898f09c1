//! Commands of operators: configuration, garbage collection, servers and leadership.

use uuid::Uuid;

use super::CallCtx;
use crate::leader::gc::{self, GcThresholds};
use tumen_consensus::{Consensus, ServerId, TransferError};
use tumen_model::{ClusterView, EvalId};
use tumen_rpc::api::{ApiError, CallResponse, RaftServer};
use tumen_state::command::Garbage;
use tumen_state::{Change, ChangeError, ChangeResult};

/// Stores a configuration. If the modify index is not the expected one, that is no error: nothing
/// is updated.
pub(super) async fn set_config(
    call: &CallCtx<'_>,
    change: Change,
) -> Result<CallResponse, ApiError> {
    let applied = call.commit(change).await?;
    let updated = match &applied.outcome {
        ChangeResult::Refused(ChangeError::ConfigIndex { .. }) => false,
        ChangeResult::Refused(other) => return Err(ApiError::Refused(other.to_string())),
        ChangeResult::Done { .. }
        | ChangeResult::Registered { .. }
        | ChangeResult::Planned(_)
        | ChangeResult::Variable(_)
        | ChangeResult::Dispatched(_)
        | ChangeResult::Acl(_) => true,
    };
    Ok(CallResponse::Updated {
        index: applied.index,
        updated,
    })
}

pub(super) async fn collect(call: &CallCtx<'_>) -> Result<CallResponse, ApiError> {
    let index = gc::collect(call.ctx, GcThresholds::FORCED).await?;
    Ok(CallResponse::Done { index })
}

/// The garbage collection finds allocations by their evaluation, so those that have any stay.
pub(super) async fn delete_evals(
    call: &CallCtx<'_>,
    evals: Vec<EvalId>,
) -> Result<CallResponse, ApiError> {
    let view = call.ctx.snapshot();
    if !view.scheduler_config().pause_eval_broker {
        let text = "eval broker is enabled; eval broker must be paused to delete evals";
        return Err(ApiError::Refused(text.to_string()));
    }
    if let Some(id) = evals
        .iter()
        .find(|id| !view.allocs_of_eval(**id).is_empty())
    {
        return Err(ApiError::Refused(format!(
            "eval {id} is not safe to delete: it has allocations"
        )));
    }
    call.done(Change::Collect(Garbage {
        evals,
        ..Garbage::default()
    }))
    .await
}

fn consensus<'a>(call: &CallCtx<'a>) -> Result<&'a Consensus, ApiError> {
    let cluster = call.ctx.cluster.as_ref();
    let cluster = cluster.ok_or_else(|| ApiError::Unsupported("changing servers".to_string()))?;
    Ok(&cluster.consensus)
}

pub(super) async fn remove_server(call: &CallCtx<'_>, id: Uuid) -> Result<CallResponse, ApiError> {
    let consensus = consensus(call)?;
    if !consensus.members().iter().any(|m| m.id.0 == id) {
        return Err(ApiError::Refused(format!(
            "id \"{id}\" was not found in the Raft configuration"
        )));
    }
    let removed = consensus.remove(ServerId(id)).await;
    removed.map_err(|error| ApiError::Refused(error.to_string()))?;
    Ok(CallResponse::Done {
        index: call.ctx.snapshot().index(),
    })
}

/// Transfers leadership; returns when another server leads.
pub(super) async fn transfer_leadership(
    call: &CallCtx<'_>,
    to: Option<Uuid>,
) -> Result<CallResponse, ApiError> {
    let consensus = consensus(call)?;
    let server = |id: Option<Uuid>| -> Option<RaftServer> {
        let servers = call.ctx.raft.view().servers;
        servers.into_iter().find(|s| Some(s.id) == id)
    };
    let from = consensus.id().0;
    let transferred = if to == Some(from) {
        Ok(()) // it leads already
    } else {
        consensus.transfer_leadership(to.map(ServerId)).await
    };
    transferred.map_err(|error| match error {
        TransferError::NotLeader => ApiError::NotLeader { hint: None },
        TransferError::NotVoter(_) => ApiError::BadRequest(error.to_string()),
        TransferError::NoOtherVoter | TransferError::TimedOut(_) | TransferError::Stopped => {
            ApiError::Refused(error.to_string())
        }
    })?;
    let leader = consensus
        .leadership()
        .borrow()
        .leader
        .as_ref()
        .map(|l| l.id.0);
    match (server(Some(from)), server(leader)) {
        (Some(from), Some(to)) => Ok(CallResponse::Transferred { from, to }),
        _ => Err(ApiError::Unknown(
            "the new leader is not known yet".to_string(),
        )),
    }
}
