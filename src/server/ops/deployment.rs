//! Deployments: fail, pause, resume, unblock, promote, set the health of allocations.

use std::sync::Arc;

use super::{CallCtx, stored_eval};
use crate::leader::deployment_watcher::{self, deployment_eval, stable_version};
use tumen_model::operation::{PauseDeployment, PromoteDeployment, SetDeploymentHealth};
use tumen_model::scheduling::deployment::description;
use tumen_model::scheduling::plan::DeploymentUpdate;
use tumen_model::{ClusterView, Deployment, DeploymentId, DeploymentStatus, Evaluation};
use tumen_rpc::api::{ApiError, CallResponse};
use tumen_state::{Applied, Change, Snapshot};

/// The deployment, unless it has ended; `what` is the verb for the error.
fn active(view: &Snapshot, id: DeploymentId, what: &str) -> Result<Arc<Deployment>, ApiError> {
    let found = view.deployment(id);
    let found = found.ok_or_else(|| ApiError::Refused("deployment not found".to_string()))?;
    if found.status.is_active() {
        Ok(found)
    } else {
        let text = format!("can't {what} terminal deployment");
        Err(ApiError::Refused(text))
    }
}

fn eval_of(call: &CallCtx<'_>, view: &Snapshot, d: &Deployment) -> Option<Box<Evaluation>> {
    let job = view.job(&d.job_key())?;
    Some(Box::new(deployment_eval(call.ctx, &job, d.id)))
}

pub(super) fn reply(applied: &Applied, reverted_to: Option<u64>) -> CallResponse {
    CallResponse::Deployment {
        index: applied.index,
        eval: stored_eval(applied),
        reverted_to,
    }
}

pub(super) async fn fail(call: &CallCtx<'_>, id: DeploymentId) -> Result<CallResponse, ApiError> {
    let view = call.ctx.snapshot();
    let deployment = active(&view, id, "fail")?;
    let reverts = deployment.groups.values().any(|g| g.auto_revert);
    let reverted_to = stable_version(&view, &deployment).filter(|_| reverts);
    let reverted_to = reverted_to.map(|job| job.version);
    let reason = description::FAILED_BY_USER;
    let change = deployment_watcher::fail(call.ctx, &view, &deployment, reason);
    Ok(reply(&call.propose(change).await?, reverted_to))
}

pub(super) async fn pause(
    call: &CallCtx<'_>,
    op: PauseDeployment,
) -> Result<CallResponse, ApiError> {
    let (view, PauseDeployment { id, pause }) = (call.ctx.snapshot(), op);
    let what = if pause { "pause" } else { "resume" };
    let deployment = active(&view, id, what)?;
    let (status, text) = if pause {
        (DeploymentStatus::Paused, description::PAUSED)
    } else {
        (
            DeploymentStatus::Running,
            description::of_running(&deployment.groups),
        )
    };
    let change = Change::UpdateDeployment {
        update: DeploymentUpdate {
            id,
            status,
            description: text.to_string(),
        },
        eval: eval_of(call, &view, &deployment).filter(|_| !pause),
        revert: None,
    };
    Ok(reply(&call.propose(change).await?, None))
}

pub(super) async fn unblock(
    call: &CallCtx<'_>,
    id: DeploymentId,
) -> Result<CallResponse, ApiError> {
    let deployment = call.ctx.snapshot().deployment(id);
    let deployment =
        deployment.ok_or_else(|| ApiError::Refused("deployment not found".to_string()))?;
    if deployment.status != DeploymentStatus::Blocked {
        let status = deployment.status.as_str();
        return Err(ApiError::BadRequest(format!(
            "can't unblock a {status} deployment"
        )));
    }
    Ok(reply(
        &call
            .propose(deployment_watcher::succeed(&deployment))
            .await?,
        None,
    ))
}

pub(super) async fn promote(
    call: &CallCtx<'_>,
    op: PromoteDeployment,
) -> Result<CallResponse, ApiError> {
    let view = call.ctx.snapshot();
    let deployment = active(&view, op.id, "promote")?;
    let eval = eval_of(call, &view, &deployment);
    let change = Change::PromoteDeployment { op, eval };
    Ok(reply(&call.propose(change).await?, None))
}

pub(super) async fn set_health(
    call: &CallCtx<'_>,
    op: SetDeploymentHealth,
) -> Result<CallResponse, ApiError> {
    if op.healthy.is_empty() && op.unhealthy.is_empty() {
        let text = "must specify at least one healthy/unhealthy allocation ID";
        return Err(ApiError::Refused(text.to_string()));
    }
    let view = call.ctx.snapshot();
    let deployment = active(&view, op.id, "set health of allocations for a")?;
    for alloc in op.healthy.iter().chain(&op.unhealthy) {
        let known = view.alloc(*alloc);
        if known.is_none_or(|a| a.deployment_id != Some(op.id)) {
            let text = format!("allocation {alloc} is not part of deployment {}", op.id);
            return Err(ApiError::Refused(text));
        }
    }
    let change = Change::SetDeploymentHealth {
        op,
        update: None,
        eval: eval_of(call, &view, &deployment),
        revert: None,
    };
    Ok(reply(&call.propose(change).await?, None))
}
