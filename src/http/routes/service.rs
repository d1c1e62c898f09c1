//! Routes for services and their instances.

use std::collections::{BTreeMap, BTreeSet};

use axum::http::Method;
use axum::response::Response;
use sha2::{Digest, Sha256};

use crate::context::{Ctx, unexpected_reply};
use crate::error::HttpError;
use crate::page::{Key, Listing};
use crate::respond::{self, Meta};
use tumen_dto::convert;
use tumen_dto::service::*;
use tumen_model::operation::DeleteService;
use tumen_rpc::{CallResponse, Op, read};

use super::{as_value, id_of};

/// `/v1/services`. The filter applies to the instances; a page counts services.
pub(super) async fn list(ctx: &Ctx) -> Result<Response, HttpError> {
    ctx.require_get()?;
    let mut listing = Listing::of(&ctx.params)?;
    let namespace = ctx.namespaces();
    let reply = ctx.read(read::services(namespace)).await?;
    let meta = Meta::from(&reply);
    let mut found = reply.value;
    found.retain(|instance| instance.name.starts_with(ctx.params.text("prefix")));
    let mut tags: BTreeMap<(String, String), BTreeSet<String>> = BTreeMap::new();
    for instance in listing.take_filtered(found, |s| as_value(&convert::service(s)))? {
        let service = (instance.namespace.to_string(), instance.name);
        tags.entry(service).or_default().extend(instance.tags);
    }
    let page = listing.page(
        tags,
        |((namespace, name), _)| Key::Name(namespace, name),
        &[],
        as_value,
    )?;
    let namespaces = page.items.chunk_by(|(a, _), (b, _)| a.0 == b.0);
    let shown = namespaces.map(|services| ServiceNamespaceStub {
        namespace: services[0].0.0.clone(),
        services: (services.iter())
            .map(|((_, name), tags)| ServiceStub {
                service_name: name.clone(),
                tags: tags.iter().cloned().collect(),
            })
            .collect(),
    });
    ctx.json(&shown.collect::<Vec<_>>(), meta.next(page.next_token))
}

/// Responds with the instances that the query parameters select.
pub(super) fn instances(
    ctx: &Ctx,
    found: &[tumen_model::ServiceRegistration],
    meta: Meta,
) -> Result<Response, HttpError> {
    let shown = found.iter().map(convert::service);
    super::list::page(ctx, shown, meta, |s| Key::Name(&s.namespace, &s.id))
}

/// `/v1/service/<name>` and `/v1/service/<name>/<id>`
pub(super) async fn service(ctx: &Ctx, tail: &str) -> Result<Response, HttpError> {
    if let Some((_, id)) = tail.split_once('/') {
        ctx.allow(&[Method::DELETE])?;
        return delete(ctx, id_of(id)).await;
    }
    ctx.require_get()?;
    let listing = Listing::of(&ctx.params)?;
    let choose = choose(ctx)?;
    let reply = ctx
        .read(read::service(ctx.namespace(), id_of(tail)))
        .await?;
    let meta = Meta::from(&reply);
    let services = reply.value;
    let page = listing.page(
        &services,
        |s| Key::Name(s.namespace.as_str(), &s.id),
        &[],
        |s| as_value(&convert::service(s)),
    )?;
    let mut shown: Vec<ServiceRegistration> =
        page.items.iter().map(|s| convert::service(s)).collect();
    if let Some((count, key)) = choose {
        shown.sort_by_cached_key(|s| Sha256::digest(format!("{key}\0{}", s.id)));
        shown.truncate(count);
    }
    ctx.json(&shown, meta.next(page.next_token))
}

/// Parses `choose=<number>|<key>`: the number of instances to return, and the key that selects
/// them. The same key selects the same instances as long as they exist.
fn choose(ctx: &Ctx) -> Result<Option<(usize, String)>, HttpError> {
    let text = ctx.params.text("choose");
    if text.is_empty() {
        return Ok(None);
    }
    text.split_once('|')
        .and_then(|(count, key)| Some((count.parse().ok()?, key.to_string())))
        .map(Some)
        .ok_or_else(|| {
            HttpError::bad_request(
                "failed to choose services: Parameter for choose must be in form '<number>|<key>'",
            )
        })
}

async fn delete(ctx: &Ctx, id: String) -> Result<Response, HttpError> {
    let op = Op::DeleteService(DeleteService {
        namespace: ctx.namespace(),
        id,
    });
    match ctx.call(op).await.map_err(HttpError::missing_is_500)? {
        CallResponse::Done { index } => Ok(respond::empty(Some(Meta::written(index)))),
        other => Err(unexpected_reply(&other)),
    }
}
