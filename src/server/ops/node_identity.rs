//! Signed identities of nodes.
//!
//! With one, a node can register again that the servers have forgotten, also where new nodes need an
//! introduction. Other programs can verify it with the keys that verify the identities of tasks.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::identity::{encode, seconds, verified};
use crate::{Ctx, secrets};
use tumen_model::acl::identity::{AUDIENCE, DEFAULT, Token};
use tumen_model::operation::NodeCredentials;
use tumen_model::{Jwt, Node, NodeId};
use tumen_rpc::api::ApiError;
use tumen_state::Snapshot;

/// What an identity says. Times are in seconds since the epoch.
#[derive(Debug, Serialize, Deserialize)]
struct Claims {
    aud: String,
    exp: i64,
    iat: i64,
    jti: Uuid,
    nbf: i64,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    nomad_node_class: String,
    nomad_node_datacenter: String,
    nomad_node_id: Uuid,
    nomad_node_pool: String,
    sub: String,
}

/// A new identity for the node that asks for it.
pub(super) async fn create(
    ctx: &Ctx,
    view: &Snapshot,
    from: NodeCredentials,
) -> Result<Token, ApiError> {
    let node = view.authenticated_node(from);
    let node = node.ok_or(ApiError::Denied)?;
    let pool = view.pool(&node.node_pool).unwrap_or_default();
    let (now, ttl) = (ctx.now(), pool.identity_ttl());
    let expires = now.plus(ttl);
    let parts = ["node", &ctx.identities.region, &node.node_pool];
    let claims = Claims {
        aud: AUDIENCE.to_string(),
        exp: seconds(expires),
        iat: seconds(now),
        jti: ctx.env.entropy.uuid(),
        nbf: seconds(now),
        nomad_node_class: node.node_class.clone(),
        nomad_node_datacenter: node.datacenter.clone(),
        nomad_node_id: node.id.0,
        nomad_node_pool: node.node_pool.clone(),
        sub: format!("{}:{}:{DEFAULT}", parts.join(":"), node.id),
    };
    let key = secrets::active_key(ctx).await?;
    Ok(Token {
        text: encode(&key, &claims),
        renew_at: now.plus(ttl * 2 / 3),
    })
}

/// Whether a token is the identity of this node.
pub(super) fn is_of(ctx: &Ctx, token: &Jwt, node: &Node) -> bool {
    let claims = verified::<Claims>(ctx, &ctx.snapshot(), token);
    claims.is_some_and(|claims| {
        NodeId(claims.nomad_node_id) == node.id && claims.exp > seconds(ctx.now())
    })
}
