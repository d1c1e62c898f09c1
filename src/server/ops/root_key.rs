//! The keyring: rotate, remove keys.

use super::CallCtx;
use crate::Ctx;
use crate::secrets::{self, NewKey};
use tumen_model::cluster::root_key::RootKeyInfo;
use tumen_model::operation::{RemoveRootKey, RotateRootKey};
use tumen_rpc::api::{ApiError, CallResponse};
use tumen_state::variable_command::RootKeyChange;
use tumen_state::{Change, Snapshot};

/// All root keys. Keys that this server lacks are fetched from the others.
pub(super) async fn list(ctx: &Ctx, view: &Snapshot) -> Vec<RootKeyInfo> {
    let mut keys = Vec::new();
    for meta in view.root_keys() {
        let missing = secrets::key(ctx, meta.id).await.is_none();
        keys.push(RootKeyInfo {
            meta: *meta,
            missing,
        });
    }
    keys
}

pub(super) async fn rotate(
    call: &CallCtx<'_>,
    op: RotateRootKey,
) -> Result<CallResponse, ApiError> {
    let publish_at = Some(op.publish_time).filter(|time| time.is_set());
    if op.full && publish_at.is_some() {
        return Err(ApiError::BadRequest(
            "a full rotation cannot wait for a publish time: it encrypts with the new key at once"
                .to_string(),
        ));
    }
    let new = NewKey {
        request: Some(call.request),
        publish_at,
        reencrypt: op.full,
        only_first: false,
    };
    let key = secrets::create_key(call.ctx, new).await?;
    Ok(CallResponse::RootKey {
        index: key.modify_index,
        key,
    })
}

pub(super) async fn remove(
    call: &CallCtx<'_>,
    op: RemoveRootKey,
) -> Result<CallResponse, ApiError> {
    let RemoveRootKey { id, force } = op;
    let change = RootKeyChange::Remove { id, force };
    let _quiet = call.ctx.secrets.writing.write().await;
    call.done(Change::ChangeRootKey(change)).await
}
