//! Variables: read, write, delete, lock.
//!
//! Every access to a variable passes [`read`], [`list`] or [`write`], after [`access`](super::access)
//! has checked the rights of the caller.

use std::sync::Arc;

use uuid::Uuid;

use super::CallCtx;
use crate::leader::LeaderTasks;
use crate::{Ctx, secrets};
use tumen_model::cluster::trust;
use tumen_model::operation::{VariableWrite, WriteVariable};
use tumen_model::variable::{self, Items, VariableLock};
use tumen_model::{Index, Namespace, Variable, VariableMeta};
use tumen_rpc::api::{ApiError, CallResponse};
use tumen_state::tables::variable::StoredVariable;
use tumen_state::variable_command::{VariableAction, VariableChange};
use tumen_state::{Change, ChangeError, ChangeResult, Snapshot};

/// One variable, decrypted.
pub(super) async fn read(
    ctx: &Ctx,
    view: &Snapshot,
    namespace: &Namespace,
    path: &str,
) -> Result<Option<Arc<Variable>>, ApiError> {
    let Some(stored) = view.variable(namespace, path) else {
        return Ok(None);
    };
    let items = secrets::open(ctx, &stored).await?;
    let meta = stored.meta.clone();
    Ok(Some(Arc::new(Variable { meta, items })))
}

/// The variables whose path starts with `prefix`, without their items.
pub(super) fn list(
    view: &Snapshot,
    namespace: Option<&Namespace>,
    prefix: &str,
) -> Vec<VariableMeta> {
    let listed = |row: &&Arc<StoredVariable>| !trust::is_hidden(&row.meta.path, prefix);
    match namespace {
        Some(namespace) => {
            let found = view.variables_with_prefix(namespace, prefix);
            found.filter(listed).map(|row| row.meta.clone()).collect()
        }
        None => {
            let all = view.variables();
            let found = all.filter(|row| row.meta.path.starts_with(prefix));
            found.filter(listed).map(|row| row.meta.clone()).collect()
        }
    }
}

pub(super) async fn write(
    call: &CallCtx<'_>,
    tasks: &LeaderTasks,
    op: WriteVariable,
) -> Result<CallResponse, ApiError> {
    let ctx = call.ctx;
    check(&ctx.snapshot(), &op)?;
    if let VariableWrite::RenewLock(lock) = op.change {
        return renew(ctx, tasks, op, lock).await;
    }
    let _writing = ctx.secrets.writing.read().await;
    let (namespace, path, cas) = (op.namespace.clone(), op.path.clone(), op.cas);
    let (action, items) = action(ctx, op).await?;
    let change = VariableChange {
        namespace: namespace.clone(),
        path: path.clone(),
        cas,
        action,
    };
    let change = Change::ChangeVariable(Box::new(change));
    let applied = call.commit(change).await?;
    let index = applied.index;
    match applied.outcome {
        ChangeResult::Variable(meta) => {
            if let Some(lock) = &meta.lock {
                tasks.locks.renew((namespace, path), lock);
            }
            let variable = Arc::new(Variable { meta: *meta, items });
            Ok(CallResponse::Variable { index, variable })
        }
        ChangeResult::Refused(ChangeError::VariableIndex(found)) => {
            conflict(ctx, namespace, path, found).await
        }
        ChangeResult::Refused(ChangeError::VariableLocked) => Ok(locked(namespace, path)),
        ChangeResult::Refused(other) => Err(ApiError::Refused(other.to_string())),
        ChangeResult::Done { .. }
        | ChangeResult::Registered { .. }
        | ChangeResult::Planned(_)
        | ChangeResult::Dispatched(_)
        | ChangeResult::Acl(_) => Ok(CallResponse::Done { index }),
    }
}

/// What the state machine has to do, and the items for the response.
async fn action(ctx: &Ctx, op: WriteVariable) -> Result<(VariableAction, Items), ApiError> {
    let (namespace, path) = (&op.namespace, &op.path);
    let seal = async |items: &Items| secrets::seal(ctx, namespace, path, items).await;
    Ok(match op.change {
        VariableWrite::Put { items, lock } => {
            let sealed = seal(&items).await?;
            let put = VariableAction::Put {
                items: sealed,
                lock,
            };
            (put, items)
        }
        VariableWrite::Delete => (VariableAction::Delete, Items::default()),
        VariableWrite::Lock {
            id,
            ttl,
            delay,
            items,
        } => {
            let replace = items.is_some();
            let items = items.unwrap_or_default();
            let id = id.unwrap_or_else(|| ctx.env.entropy.uuid());
            let lock = VariableAction::Lock {
                lock: VariableLock { id, ttl, delay },
                items: seal(&items).await?,
                replace,
            };
            (lock, items)
        }
        VariableWrite::ReleaseLock(lock) | VariableWrite::RenewLock(lock) => {
            let expired = false;
            (VariableAction::Unlock { lock, expired }, Items::default())
        }
    })
}

/// Restarts the time of a lock. Nothing is stored.
async fn renew(
    ctx: &Ctx,
    tasks: &LeaderTasks,
    op: WriteVariable,
    id: Uuid,
) -> Result<CallResponse, ApiError> {
    // A leader that was replaced must not promise that the lock is kept.
    ctx.raft.read_barrier().await?;
    let view = ctx.snapshot();
    let stored = view.variable(&op.namespace, &op.path);
    let stored = stored.filter(|stored| stored.meta.lock.is_some_and(|lock| lock.id == id));
    let Some((stored, lock)) = stored.and_then(|stored| Some((stored.clone(), stored.meta.lock?)))
    else {
        return Ok(locked(op.namespace, op.path));
    };
    tasks.locks.renew(stored.key(), &lock);
    Ok(CallResponse::Variable {
        index: stored.meta.modify_index,
        variable: Arc::new(Variable {
            meta: stored.meta.clone(),
            items: Items::default(),
        }),
    })
}

/// The response to a write that expected another modify index.
async fn conflict(
    ctx: &Ctx,
    namespace: Namespace,
    path: String,
    index: Index,
) -> Result<CallResponse, ApiError> {
    let found = read(ctx, &ctx.snapshot(), &namespace, &path).await?;
    Ok(CallResponse::VariableConflict {
        index,
        variable: found.unwrap_or_else(|| Arc::new(unknown(namespace, path))),
    })
}

/// The response to a write by somebody who does not hold the lock. It reveals nothing.
fn locked(namespace: Namespace, path: String) -> CallResponse {
    CallResponse::VariableConflict {
        index: 0,
        variable: Arc::new(unknown(namespace, path)),
    }
}

fn unknown(namespace: Namespace, path: String) -> Variable {
    Variable {
        meta: VariableMeta {
            namespace,
            path,
            ..VariableMeta::default()
        },
        items: Items::default(),
    }
}

fn check(view: &Snapshot, op: &WriteVariable) -> Result<(), ApiError> {
    let invalid = |text: String| Err(ApiError::BadRequest(text));
    variable::check_path(&op.path).map_err(ApiError::BadRequest)?;
    if view.namespace(&op.namespace).is_none() {
        let (path, namespace) = (&op.path, op.namespace.as_str());
        return invalid(format!(
            "variable {path:?} is in nonexistent namespace {namespace:?}"
        ));
    }
    let items = match &op.change {
        VariableWrite::Put { items, .. } if items.is_empty() => {
            return invalid("empty variables are invalid".to_string());
        }
        VariableWrite::Put { items, .. } => Some(items),
        VariableWrite::Lock { items, ttl, .. } => {
            variable::check_ttl(*ttl).map_err(ApiError::BadRequest)?;
            items.as_ref()
        }
        VariableWrite::Delete | VariableWrite::RenewLock(_) | VariableWrite::ReleaseLock(_) => None,
    };
    if items.is_some_and(|items| items.size() > variable::ITEMS_MAX) {
        return invalid("variables are limited to 64KiB in total size".to_string());
    }
    Ok(())
}
