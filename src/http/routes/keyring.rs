//! `/v1/operator/keyring/…`: the root keys, which encrypt variables.

use axum::http::Method;
use axum::response::Response;

use crate::context::{Ctx, unexpected_reply};
use crate::error::HttpError;
use crate::page::Key;
use crate::respond::{self, Meta};
use tumen_dto::convert;
use tumen_dto::variable::{KeyringRotateResponse, RootKeyMeta};
use tumen_model::Timestamp;
use tumen_model::operation::{RemoveRootKey, RotateRootKey};
use tumen_rpc::{CallResponse, Op, read};

use super::uuid_of;

pub(super) async fn keyring(ctx: &Ctx, tail: &str) -> Result<Response, HttpError> {
    match tail {
        "keys" => list(ctx).await,
        "rotate" => rotate(ctx).await,
        _ => match tail.strip_prefix("key/") {
            Some(id) => remove(ctx, id).await,
            None => Err(HttpError::no_such_path()),
        },
    }
}

async fn list(ctx: &Ctx) -> Result<Response, HttpError> {
    ctx.require_get()?;
    let reply = ctx.read(read::root_keys()).await?;
    let meta = Meta::from(&reply);
    let mut keys = reply.value;
    keys.sort_by_key(|key| (key.meta.create_time, key.meta.id));
    super::list::page_as(
        ctx,
        keys,
        meta,
        |key| Key::Created(key.meta.create_time.0.unsigned_abs(), key.meta.id),
        |key| RootKeyMeta {
            missing: key.missing,
            ..convert::root_key(&key.meta)
        },
    )
}

async fn rotate(ctx: &Ctx) -> Result<Response, HttpError> {
    ctx.require_put()?;
    let algorithm = ctx.params.text("algo");
    if !["", "aes256-gcm"].contains(&algorithm) {
        return Err(HttpError::bad_request(format!(
            "unknown encryption algorithm \"{algorithm}\": only aes256-gcm is supported"
        )));
    }
    let publish_time = ctx.params.number("publish_time")?.unwrap_or(0);
    let op = RotateRootKey {
        full: ctx.params.switch("full")?,
        publish_time: Timestamp(publish_time),
    };
    match ctx.call(Op::RotateRootKey(op)).await? {
        CallResponse::RootKey { index, key } => {
            let key = convert::root_key(&key);
            let response = KeyringRotateResponse { index, key };
            ctx.json(&response, Meta::written(index))
        }
        other => Err(unexpected_reply(&other)),
    }
}

async fn remove(ctx: &Ctx, id: &str) -> Result<Response, HttpError> {
    ctx.allow(&[Method::DELETE])?;
    let op = RemoveRootKey {
        id: uuid_of(id, "root key")?,
        force: ctx.params.switch("force")?,
    };
    match ctx.call(Op::RemoveRootKey(op)).await? {
        CallResponse::Done { index } => Ok(respond::empty(Some(Meta::written(index)))),
        other => Err(unexpected_reply(&other)),
    }
}
