//! `/v1/operator/join-token…`: what new machines need to join a secure cluster.

use std::time::Duration;

use axum::http::Method;
use axum::response::Response;

use crate::context::Ctx;
use crate::error::HttpError;
use crate::respond;
use tumen_dto::join_token::{JoinToken as TokenJson, JoinTokenRequest};
use tumen_model::cluster::join_token::{self, JoinToken, StoredToken};
use tumen_model::operation::{VariableWrite, WriteVariable};
use tumen_model::{Access, Namespace, Timestamp};
use tumen_rpc::{Op, read};

use super::removal::remove_joined;

/// The lifetime of a token whose request names none.
const TTL: Duration = Duration::from_secs(3600);

/// `/v1/operator/join-tokens`
pub(super) async fn list(ctx: &Ctx) -> Result<Response, HttpError> {
    ctx.require_get()?;
    ctx.require(Access::Management).await?;
    let now = Timestamp(ctx.app.env.clock.wall());
    let mut found = tokens(ctx).await?;
    found.retain(|(_, token)| token.expires > now && token.uses > 0);
    let shown: Vec<_> = found.iter().map(|(id, token)| json(id, token)).collect();
    ctx.plain_json(&shown)
}

/// `/v1/operator/join-token`
pub(super) async fn create(ctx: &Ctx) -> Result<Response, HttpError> {
    ctx.require_put()?;
    ctx.require(Access::Management).await?;
    let info = ctx.app.agent.info();
    let authority = info.authority.ok_or_else(|| {
        HttpError::bad_request("this is not a secure cluster: agents join it without a token")
    })?;
    let request: JoinTokenRequest = ctx.decode_or_default()?;
    let server = match request.role.as_str() {
        "" | "client" => false,
        "server" => true,
        other => {
            let text = format!("unknown role \"{other}\": it must be client or server");
            return Err(HttpError::bad_request(text));
        }
    };
    remove_expired(ctx).await?;
    let ttl = Some(request.ttl.0).filter(|ttl| !ttl.is_zero());
    let expires = Timestamp(ctx.app.env.clock.wall()).plus(ttl.unwrap_or(TTL));
    let mut secret = [0; 16];
    ctx.app.env.entropy.fill(&mut secret);
    let stored = StoredToken::new(&secret, server, request.uses.max(1), expires);
    let token = JoinToken {
        authority,
        secret,
        server,
        servers: ctx.app.agent.servers(),
    };
    let put = VariableWrite::Put {
        items: stored.items(),
        lock: None,
    };
    write(ctx, &token.id(), put).await?;
    ctx.plain_json(&TokenJson {
        token: token.to_string(),
        ..json(&token.id(), &stored)
    })
}

/// `/v1/operator/join-token/<id>`
pub(super) async fn revoke(ctx: &Ctx, id: &str) -> Result<Response, HttpError> {
    ctx.allow(&[Method::DELETE])?;
    ctx.require(Access::Management).await?;
    let found = tokens(ctx).await?;
    let found = found.iter().find(|(known, _)| known == id);
    if found.is_some() {
        write(ctx, id, VariableWrite::Delete).await?;
    }
    // A token that is used up is not listed any more, but the agents that joined with it are known.
    let known = found.is_some_and(|(_, token)| token.uses > 0);
    if ctx.params.flag("agents", false)? && join_token::is_id(id) {
        remove_joined(ctx, id).await?;
    } else if !known {
        return Err(HttpError::not_found("join token not found"));
    }
    Ok(respond::empty(None))
}

async fn remove_expired(ctx: &Ctx) -> Result<(), HttpError> {
    let now = Timestamp(ctx.app.env.clock.wall());
    for (id, token) in tokens(ctx).await? {
        if token.expires <= now {
            write(ctx, &id, VariableWrite::Delete).await?;
        }
    }
    Ok(())
}

/// All tokens with their ids.
async fn tokens(ctx: &Ctx) -> Result<Vec<(String, StoredToken)>, HttpError> {
    let read = read::variables(Some(Namespace::default()), join_token::DIRECTORY.to_owned());
    let mut tokens = Vec::new();
    for meta in ctx.read_now(read).await?.value {
        let (namespace, path) = (meta.namespace, meta.path);
        let id = path.trim_start_matches(join_token::DIRECTORY).to_owned();
        let found = ctx.read_now(read::variable(namespace, path)).await?.value;
        tokens.extend(found.and_then(|v| Some((id, StoredToken::read(&v.items)?))));
    }
    Ok(tokens)
}

async fn write(ctx: &Ctx, id: &str, change: VariableWrite) -> Result<(), HttpError> {
    let op = WriteVariable {
        namespace: Namespace::default(),
        path: join_token::path(id),
        cas: None,
        change,
    };
    ctx.call(Op::WriteVariable(Box::new(op))).await?;
    Ok(())
}

fn json(id: &str, token: &StoredToken) -> TokenJson {
    let role = if token.server { "server" } else { "client" };
    TokenJson {
        expiration_time: token.expires.into(),
        id: id.to_owned(),
        role: role.to_owned(),
        token: String::new(),
        uses: token.uses,
    }
}
