//! Routes for node pools.

use std::time::Duration;

use axum::http::Method;
use axum::response::Response;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use sha2::{Digest, Sha256};

use super::{job, node};
use crate::context::{Ctx, unexpected_reply};
use crate::error::HttpError;
use crate::page::Key;
use crate::respond::{self, Meta};
use tumen_dto::node::NodePool;
use tumen_model::cluster::pool;
use tumen_rpc::{CallResponse, Op, read};

pub(super) fn to_dto(pool: &pool::NodePool) -> NodePool {
    NodePool {
        create_index: pool.create_index,
        description: pool.description.clone(),
        hash: (!pool::is_built_in(&pool.name)).then(|| hash(pool)),
        meta: pool.meta.clone(),
        modify_index: pool.modify_index,
        name: pool.name.clone(),
        node_identity_ttl: i64::try_from(pool.identity_ttl().as_nanos()).unwrap_or(i64::MAX),
        scheduler_configuration: None,
    }
}

/// A hash of all fields of a pool that users can set.
fn hash(pool: &pool::NodePool) -> String {
    let mut hash = Sha256::new();
    let pairs = pool.meta.iter().flat_map(|(k, v)| [k, v]);
    for text in [&pool.name, &pool.description].into_iter().chain(pairs) {
        hash.update(text.as_bytes());
        hash.update([0]);
    }
    if !pool.identity_ttl.is_zero() {
        hash.update(pool.identity_ttl.as_nanos().to_be_bytes());
    }
    STANDARD.encode(hash.finalize())
}

/// `/v1/node/pools`
pub(super) async fn list(ctx: &Ctx) -> Result<Response, HttpError> {
    if ctx.is_put() {
        return upsert(ctx, None).await;
    }
    ctx.require_get()?;
    let prefix = ctx.params.text("prefix");
    let reply = ctx.read(read::pools()).await?;
    let meta = Meta::from(&reply);
    let pools = reply.value;
    let named = pools.iter().filter(|p| p.name.starts_with(prefix));
    super::list::page(ctx, named.map(to_dto), meta, |pool| Key::Text(&pool.name))
}

/// `/v1/node/pool/<name>` and below.
pub(super) async fn one(ctx: &Ctx, tail: &str) -> Result<Response, HttpError> {
    let (name, part) = match tail.split_once('/') {
        Some((name, part)) => (name, Some(part)),
        None => (tail, None),
    };
    match part {
        None if ctx.is_put() => return upsert(ctx, Some(name)).await,
        None if ctx.method == Method::DELETE => {
            return write(ctx, Op::DeletePool(name.to_string())).await;
        }
        _ => ctx.require_get()?,
    }
    let reply = match part {
        None => ctx.read(read::pools()).await?,
        // Only the query for the nodes or jobs may block.
        Some(_) => ctx.read_now(read::pools()).await?,
    };
    let meta = Meta::from(&reply);
    let pools = reply.value;
    let Some(found) = pools.iter().find(|p| p.name == name) else {
        return Err(HttpError::missing("node pool not found", meta));
    };
    match part {
        None => ctx.json(&to_dto(found), meta),
        Some("nodes") => node::filtered(ctx, |n| name == pool::ALL || n.node_pool == name).await,
        Some("jobs") => job::filtered(ctx, |j| name == pool::ALL || j.spec.node_pool == name).await,
        Some(_) => Err(HttpError::no_such_path()),
    }
}

async fn upsert(ctx: &Ctx, path: Option<&str>) -> Result<Response, HttpError> {
    let wanted: NodePool = ctx.decode()?;
    if path.is_some_and(|name| name != wanted.name) {
        return Err(HttpError::bad_request(
            "Node pool name does not match request path",
        ));
    }
    if wanted.scheduler_configuration.is_some() {
        return Err(HttpError::unavailable(
            "a scheduler configuration of a node pool",
        ));
    }
    let ttl = u64::try_from(wanted.node_identity_ttl);
    let ttl = ttl.map_err(|_| HttpError::bad_request("NodeIdentityTTL must not be negative"))?;
    let new = pool::NodePool {
        name: wanted.name,
        description: wanted.description,
        meta: wanted.meta,
        identity_ttl: Duration::from_nanos(ttl),
        ..pool::NodePool::default()
    };
    write(ctx, Op::UpsertPool(new)).await
}

async fn write(ctx: &Ctx, op: Op) -> Result<Response, HttpError> {
    let called = ctx.call(op).await;
    match called.map_err(|error| error.in_region(&ctx.app.agent.info().region))? {
        CallResponse::Done { index } => Ok(respond::empty(Some(Meta::written(index)))),
        other => Err(unexpected_reply(&other)),
    }
}
