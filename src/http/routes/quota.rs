//! Routes for quotas.

use axum::http::Method;
use axum::response::Response;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use sha2::{Digest, Sha256};

use super::namespace::write;
use crate::context::Ctx;
use crate::error::HttpError;
use crate::page::Key;
use crate::respond::Meta;
use tumen_dto::quota::{QuotaLimit, QuotaResources, QuotaSpec, QuotaUsage};
use tumen_model::namespace::NamespaceWrite;
use tumen_model::quota::{self, Quota, QuotaAmounts};
use tumen_rpc::read;

/// The limit of a quota, or with other `amounts` what is used of it.
fn limit(quota: &Quota, amounts: QuotaAmounts) -> QuotaLimit {
    let QuotaAmounts {
        cpu_mhz,
        memory_mb,
        count,
    } = quota.limit;
    let text = format!("{}\0{cpu_mhz} {memory_mb} {count}", quota.region);
    QuotaLimit {
        hash: STANDARD.encode(Sha256::digest(text)),
        region: quota.region.clone(),
        region_limit: QuotaResources {
            cpu: amounts.cpu_mhz,
            count: amounts.count,
            memory_mb: amounts.memory_mb,
            ..QuotaResources::default()
        },
        variables_limit: None,
    }
}

fn spec(usage: &quota::QuotaUsage) -> QuotaSpec {
    let quota = &usage.quota;
    QuotaSpec {
        create_index: quota.create_index,
        description: quota.description.clone(),
        limits: vec![limit(quota, quota.limit)],
        modify_index: quota.modify_index,
        name: quota.name.clone(),
    }
}

fn usage(usage: &quota::QuotaUsage) -> QuotaUsage {
    let quota = &usage.quota;
    let used = limit(quota, usage.used);
    QuotaUsage {
        create_index: quota.create_index,
        modify_index: quota.modify_index,
        name: quota.name.clone(),
        used: [(used.hash.clone(), used)].into(),
    }
}

/// The quota that a request describes.
fn from_dto(ctx: &Ctx, wanted: QuotaSpec) -> Result<Quota, HttpError> {
    let own = ctx.app.agent.info().region.clone();
    let [given] = <[QuotaLimit; 1]>::try_from(wanted.limits).map_err(|_| {
        HttpError::bad_request(format!("a quota needs one limit, for the region {own:?}"))
    })?;
    if !["", "global", &own].contains(&given.region.as_str()) {
        return Err(HttpError::bad_request(format!(
            "the limit is for the region {:?}, but this cluster is the region {own:?}",
            given.region
        )));
    }
    let limit = given.region_limit;
    let unsupported = [
        (limit.cores != 0, "a limit for cores (use cpu)"),
        (!limit.devices.is_empty(), "a limit for devices"),
        (limit.memory_max_mb != 0, "a limit for memory_max"),
        (limit.storage.is_some(), "a limit for storage"),
        (
            given.variables_limit.unwrap_or(0) != 0,
            "a limit for variables",
        ),
    ];
    if let Some((_, what)) = unsupported.into_iter().find(|(given, _)| *given) {
        return Err(HttpError::unavailable(what));
    }
    Ok(Quota {
        name: wanted.name,
        description: wanted.description,
        region: own,
        limit: QuotaAmounts {
            cpu_mhz: limit.cpu,
            memory_mb: limit.memory_mb,
            count: limit.count,
        },
        ..Quota::default()
    })
}

/// The quotas whose names begin with the parameter `prefix`.
async fn read(ctx: &Ctx) -> Result<(Vec<quota::QuotaUsage>, Meta), HttpError> {
    ctx.require_get()?;
    let prefix = ctx.params.text("prefix");
    let reply = ctx.read(read::quotas()).await?;
    let meta = Meta::from(&reply);
    let mut all = reply.value;
    all.retain(|one| one.quota.name.starts_with(prefix));
    Ok((all, meta))
}

/// `/v1/quotas`
pub(super) async fn list(ctx: &Ctx) -> Result<Response, HttpError> {
    let (all, meta) = read(ctx).await?;
    super::list::page(ctx, all.iter().map(spec), meta, |one| Key::Text(&one.name))
}

/// `/v1/quota-usages`
pub(super) async fn usages(ctx: &Ctx) -> Result<Response, HttpError> {
    let (all, meta) = read(ctx).await?;
    super::list::page(ctx, all.iter().map(usage), meta, |one| Key::Text(&one.name))
}

/// `/v1/quota`, `/v1/quota/<name>` and `/v1/quota/usage/<name>`
pub(super) async fn one(ctx: &Ctx, tail: Option<&str>) -> Result<Response, HttpError> {
    if ctx.is_put() {
        let wanted: QuotaSpec = ctx.decode()?;
        if tail.is_some_and(|name| name != wanted.name) {
            return Err(HttpError::bad_request(
                "Quota name does not match request path",
            ));
        }
        return write(ctx, NamespaceWrite::PutQuota(from_dto(ctx, wanted)?)).await;
    }
    let tail = tail.ok_or_else(HttpError::method)?;
    if ctx.method == Method::DELETE {
        return write(ctx, NamespaceWrite::DeleteQuota(tail.to_string())).await;
    }
    let (all, meta) = read(ctx).await?;
    let name = tail.strip_prefix("usage/").unwrap_or(tail);
    match all.iter().find(|one| one.quota.name == name) {
        Some(found) if name == tail => ctx.json(&spec(found), meta),
        Some(found) => ctx.json(&usage(found), meta),
        None => Err(HttpError::missing("Quota not found", meta)),
    }
}
