//! Introduces new nodes: signed tokens with which their clients may register.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{CallCtx, node_identity};
use crate::identity::{Enforcement, encode, seconds, verified};
use crate::{Ctx, secrets};
use tumen_model::acl::identity::{AUDIENCE, IntroductionRequest, Token};
use tumen_model::{Caller, Node};
use tumen_rpc::api::ApiError;

/// What a token says. Times are in seconds since the epoch.
#[derive(Debug, Serialize, Deserialize)]
struct Introduction {
    aud: String,
    exp: i64,
    iat: i64,
    jti: Uuid,
    nbf: i64,
    /// Empty: a node of any name.
    nomad_node_name: String,
    nomad_node_pool: String,
    sub: String,
}

pub(super) async fn create(ctx: &Ctx, request: &IntroductionRequest) -> Result<Token, ApiError> {
    let config = &ctx.identities.introductions;
    let ttl = match request.ttl {
        Duration::ZERO => config.ttl,
        ttl if ttl > config.ttl_max => {
            let max = tumen_model::text::duration::format(config.ttl_max);
            let text = format!("the TTL of an introduction token can be at most {max}");
            return Err(ApiError::BadRequest(text));
        }
        ttl => ttl,
    };
    let now = ctx.now();
    let expires = now.plus(ttl);
    let (name, pool) = (request.node_name.clone(), request.node_pool.clone());
    let claims = Introduction {
        aud: AUDIENCE.to_string(),
        exp: seconds(expires),
        iat: seconds(now),
        jti: ctx.env.entropy.uuid(),
        nbf: seconds(now),
        sub: format!("node-introduction:{pool}:{name}"),
        nomad_node_name: name,
        nomad_node_pool: pool,
    };
    let key = secrets::active_key(ctx).await?;
    Ok(Token {
        text: encode(&key, &claims),
        renew_at: expires,
    })
}

/// Returns an error if a new node must not register.
pub(super) fn check(call: &CallCtx<'_>, node: &Node) -> Result<(), ApiError> {
    let enforcement = call.ctx.identities.introductions.enforcement;
    if enforcement == Enforcement::None {
        return Ok(());
    }
    let Some(problem) = problem(call, node) else {
        return Ok(());
    };
    tracing::warn!(target: "server", node = node.name, id = %node.id, problem, "new node");
    if enforcement == Enforcement::Warn {
        return Ok(());
    }
    Err(ApiError::Refused(format!(
        "{problem}: create a token with `tumen node intro create`, and start the agent with \
         -client-intro-token"
    )))
}

fn problem(call: &CallCtx<'_>, node: &Node) -> Option<String> {
    let Caller::Introduced(token) = call.caller else {
        return Some("the node has no introduction token".to_string());
    };
    if node_identity::is_of(call.ctx, token, node) {
        return None; // it was introduced before
    }
    let found = verified::<Introduction>(call.ctx, &call.ctx.snapshot(), token);
    let now = seconds(call.ctx.now());
    let Some(found) = found.filter(|found| found.exp > now) else {
        return Some("the node's introduction token is invalid or has expired".to_string());
    };
    for (what, wanted, own) in [
        ("name", &found.nomad_node_name, &node.name),
        ("node pool", &found.nomad_node_pool, &node.node_pool),
    ] {
        if !wanted.is_empty() && wanted != own {
            let text = format!("the introduction token is for the {what} {wanted:?}, not {own:?}");
            return Some(text);
        }
    }
    None
}
