//! `/v1/operator/tls/{authorities,rotate}`: the certificate authorities of a secure cluster.

use std::collections::BTreeSet;

use axum::response::Response;

use crate::context::Ctx;
use crate::error::HttpError;
use crate::respond;
use tumen_dto::operator::TlsAuthority;
use tumen_model::cluster::member_name::{MemberName, RemovedAgents};
use tumen_model::cluster::trust::{AUTHORITIES, Order};
use tumen_model::operation::VariableWrite;
use tumen_model::{Access, Namespace};
use tumen_rpc::read;

use super::removal::{issued, order, write};

/// `/v1/operator/tls/authorities`: the newest first.
pub(super) async fn list(ctx: &Ctx) -> Result<Response, HttpError> {
    ctx.require_get()?;
    ctx.require(Access::Management).await?;
    let read = read::variables(Some(Namespace::default()), AUTHORITIES.to_owned());
    let mut found = ctx.read_now(read).await?.value;
    found.sort_by_key(|meta| std::cmp::Reverse(meta.create_index));
    let trust = ctx.read_now(read::trust()).await?.value;
    let removed: RemovedAgents = trust.removed.into_iter().collect();
    let mut issued = issued(ctx).await?;
    issued.retain(|one| !removed.includes(&MemberName::from(one.member.as_str())));
    let shown = found.iter().map(|meta| {
        let id = meta.path.trim_start_matches(AUTHORITIES).to_owned();
        let agents = issued.iter().filter(|one| one.authority == id);
        let agents: BTreeSet<String> = agents.map(|one| one.agent.clone()).collect();
        TlsAuthority {
            create_time: meta.create_time.into(),
            agents: agents.into_iter().collect(),
            id,
        }
    });
    ctx.plain_json(&shown.collect::<Vec<_>>())
}

/// `/v1/operator/tls/rotate`: makes a new authority. With `finish`, it ends the trust in the old ones
/// instead, although some agents still have certificates of theirs.
pub(super) async fn rotate(ctx: &Ctx) -> Result<Response, HttpError> {
    ctx.require_put()?;
    ctx.require(Access::Management).await?;
    if ctx.app.agent.info().authority.is_none() {
        let text = "this is not a secure cluster: its certificates come from you";
        return Err(HttpError::bad_request(text));
    }
    if ctx.params.flag("finish", false)? {
        let trust = ctx.read_now(read::trust()).await?.value;
        for old in trust.authorities.iter().skip(1) {
            write(ctx, format!("{AUTHORITIES}{old}"), VariableWrite::Delete).await?;
        }
    } else {
        order(ctx, Order::Authority).await?;
    }
    Ok(respond::empty(None))
}
