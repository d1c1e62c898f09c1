//! Nodes: set eligibility, drain, evaluate, purge.

use std::collections::BTreeMap;

use super::{CallCtx, stored_evals};
use crate::node_evals::node_evals;
use tumen_model::cluster::node::{Drain, DrainStatus, NodeEvent};
use tumen_model::operation::{DrainNode, SetNodeEligibility};
use tumen_model::{ClusterView, Eligibility, EvalTrigger, Node, NodeId, NodeStatus};
use tumen_rpc::api::{ApiError, CallResponse};
use tumen_state::{Applied, Change, Garbage, SetNodeDrain, SetNodeStatus};

fn known(call: &CallCtx<'_>, id: NodeId) -> Result<std::sync::Arc<Node>, ApiError> {
    let node = call.ctx.snapshot().node(id);
    node.ok_or_else(|| ApiError::Refused("node not found".to_string()))
}

pub(super) fn reply(applied: &Applied) -> CallResponse {
    CallResponse::Node {
        index: applied.index,
        evals: stored_evals(applied),
    }
}

pub(super) async fn set_eligibility(
    call: &CallCtx<'_>,
    op: SetNodeEligibility,
) -> Result<CallResponse, ApiError> {
    let (ctx, SetNodeEligibility { id, eligibility }) = (call.ctx, op);
    let node = known(call, id)?;
    if node.drain.is_some() && eligibility == Eligibility::Eligible {
        return Err(ApiError::Refused(
            "can not set node's scheduling eligibility to eligible while it is draining".into(),
        ));
    }
    let changed = node.eligibility != eligibility;
    let evals = if changed && eligibility == Eligibility::Eligible {
        node_evals(ctx, &ctx.snapshot(), id, EvalTrigger::NodeUpdate)
    } else {
        Vec::new()
    };
    let message = match eligibility {
        Eligibility::Eligible => "Node marked as eligible for scheduling",
        Eligibility::Ineligible => "Node marked as ineligible for scheduling",
    };
    let event = changed.then(|| event(call, "Cluster", message));
    let change = Change::SetNodeEligibility { op, event, evals };
    Ok(reply(&call.propose(change).await?))
}

/// Starts, changes or cancels a drain.
pub(super) async fn drain(call: &CallCtx<'_>, op: DrainNode) -> Result<CallResponse, ApiError> {
    let (ctx, id, spec) = (call.ctx, op.id, op.spec);
    let node = known(call, id)?;
    let (status, message) = match (spec, node.drain) {
        (Some(_), None) => (DrainStatus::Draining, "Node drain strategy set"),
        (Some(_), Some(_)) => (DrainStatus::Draining, "Node drain strategy updated"),
        (None, _) => (DrainStatus::Canceled, "Node drain disabled"),
    };
    let view = ctx.snapshot();
    let becomes_eligible = op.mark_eligible && node.eligibility != Eligibility::Eligible;
    // Migrations are cancelled with the drain, and some allocations have a replacement by now.
    let migrating = view.allocs_of_node(id).iter().any(|a| a.is_draining());
    let evals = if spec.is_none() && (becomes_eligible || migrating) {
        node_evals(ctx, &view, id, EvalTrigger::NodeUpdate)
    } else {
        Vec::new()
    };
    let change = Change::SetNodeDrain(SetNodeDrain {
        id,
        drain: spec.map(|spec| Drain::new(spec, node.drain, ctx.now())),
        status,
        mark_eligible: op.mark_eligible,
        meta: Some(op.meta),
        event: event(call, "Drain", message),
        evals,
    });
    Ok(reply(&call.propose(change).await?))
}

fn event(call: &CallCtx<'_>, subsystem: &str, message: &str) -> NodeEvent {
    NodeEvent {
        message: message.to_string(),
        subsystem: subsystem.to_string(),
        details: BTreeMap::new(),
        time: call.ctx.now(),
        create_index: 0,
    }
}

pub(super) async fn evaluate(call: &CallCtx<'_>, id: NodeId) -> Result<CallResponse, ApiError> {
    known(call, id)?;
    let evals = node_evals(call.ctx, &call.ctx.snapshot(), id, EvalTrigger::NodeUpdate);
    Ok(reply(&call.propose(Change::UpsertEvals(evals)).await?))
}

/// Marks a node down, so that its allocations are replaced, and deletes it.
pub(super) async fn purge(call: &CallCtx<'_>, id: NodeId) -> Result<CallResponse, ApiError> {
    let ctx = call.ctx;
    known(call, id)?;
    let evals = node_evals(ctx, &ctx.snapshot(), id, EvalTrigger::NodeUpdate);
    let down = Change::SetNodeStatus(SetNodeStatus {
        id,
        status: NodeStatus::Down,
        description: "node was purged".to_string(),
        event: None,
        evals,
    });
    let applied = call.propose(down).await?;
    let garbage = Garbage {
        nodes: vec![id],
        ..Garbage::default()
    };
    let removed = ctx.propose(Change::Collect(garbage)).await?;
    Ok(CallResponse::Node {
        index: removed.index,
        evals: stored_evals(&applied),
    })
}
