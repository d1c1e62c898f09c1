//! Takes agents out of a secure cluster for good: their certificates are refused, and the secrets that they
//! know are replaced.

use axum::response::Response;

use crate::context::Ctx;
use crate::error::HttpError;
use crate::respond;
use tumen_model::cluster::member_name::{MEMBER_ATTRIBUTE, REMOVED};
use tumen_model::cluster::trust::{CERTIFICATES, Order};
use tumen_model::operation::{RotateRootKey, VariableWrite, WriteVariable};
use tumen_model::variable::Items;
use tumen_model::{Access, Namespace, NodeId, Timestamp};
use tumen_rpc::{Op, read};

use super::{node, uuid_of};

/// A certificate that the cluster has issued.
pub(super) struct Issued {
    /// The id of its authority.
    pub(super) authority: String,
    pub(super) member: String,
    /// The name of its agent.
    pub(super) agent: String,
    is_server: bool,
}

/// `PUT /v1/node/<node>/remove`
pub(super) async fn remove_node(ctx: &Ctx, id: &str) -> Result<Response, HttpError> {
    ctx.require_put()?;
    ctx.require(Access::Management).await?;
    let id: NodeId = uuid_of(id, "node")?;
    let found = ctx.read_now(read::node(id)).await?.value;
    let node = found.ok_or_else(|| HttpError::not_found("node not found"))?;
    let member = node.attributes.get(MEMBER_ATTRIBUTE).ok_or_else(|| {
        HttpError::bad_request(
            "the node's agent cannot be cut off: it is a server, or the cluster did not make its \
             certificate. Stop the agent, and purge the node",
        )
    })?;
    refuse_certificates(ctx, member, &node.name).await?;
    replace_secrets(ctx, false).await?;
    // Only now, or the agent would register its node again.
    node::update(ctx, Op::PurgeNode(id), true).await
}

/// `PUT /v1/operator/server/<name>/remove`
pub(super) async fn remove_server(ctx: &Ctx, name: &str) -> Result<Response, HttpError> {
    ctx.require_put()?;
    ctx.require(Access::Management).await?;
    let info = ctx.app.agent.info();
    if info.authority.is_none() {
        let text =
            "this is not a secure cluster: stop the server, or use `operator raft remove-peer`";
        return Err(HttpError::bad_request(text));
    }
    // `server members` shows it with the region.
    let name = name
        .strip_suffix(&format!(".{}", info.region))
        .unwrap_or(name);
    if info.server && info.name == name {
        let text = "an agent cannot remove itself: send the request to another server";
        return Err(HttpError::bad_request(text));
    }
    let all = issued(ctx).await?;
    let members = all.iter().filter(|one| one.is_server && one.agent == name);
    let members: Vec<_> = members.map(|one| one.member.clone()).collect();
    let raft = ctx.read_now(read::raft()).await?.value;
    let peer = raft.servers.iter().find(|server| server.name == name);
    if members.is_empty() && peer.is_none() {
        return Err(HttpError::not_found(format!(
            "no server is named \"{name}\""
        )));
    }
    if let Some(peer) = peer {
        if raft.servers.len() == 1 {
            let text = "it is the only server: a cluster without one loses its state";
            return Err(HttpError::bad_request(text));
        }
        if peer.leader {
            ctx.call(Op::TransferLeadership(None)).await?;
        }
        // Before its certificate is refused: the others may need it to agree on this. By its id, they know
        // not to add it again.
        refuse_certificates(ctx, &peer.id.to_string(), name).await?;
        ctx.call(Op::RemoveServer(peer.id)).await?;
    }
    for member in members {
        refuse_certificates(ctx, &member, name).await?;
    }
    replace_secrets(ctx, true).await?;
    Ok(respond::empty(None))
}

/// Takes all agents out that joined with a token.
pub(super) async fn remove_joined(ctx: &Ctx, token: &str) -> Result<(), HttpError> {
    refuse_certificates(ctx, token, "all agents that joined with this token").await?;
    let members = format!("{token}-");
    let mut all = issued(ctx).await?.into_iter();
    let had_server = all.any(|one| one.is_server && one.member.starts_with(&members));
    replace_secrets(ctx, had_server).await
}

/// Replaces what removed agents know.
async fn replace_secrets(ctx: &Ctx, of_server: bool) -> Result<(), HttpError> {
    order(ctx, Order::GossipKey).await?;
    if of_server {
        order(ctx, Order::Authority).await?;
        let rotate = RotateRootKey {
            full: true,
            publish_time: Timestamp::UNSET,
        };
        ctx.call(Op::RotateRootKey(rotate)).await?;
    }
    Ok(())
}

/// Lists the certificates that the cluster has issued.
pub(super) async fn issued(ctx: &Ctx) -> Result<Vec<Issued>, HttpError> {
    let read = read::variables(Some(Namespace::default()), CERTIFICATES.to_owned());
    let mut all = Vec::new();
    for meta in ctx.read_now(read).await?.value {
        let name = meta.path.trim_start_matches(CERTIFICATES);
        let Some((authority, member)) = name.split_once('/') else {
            continue;
        };
        let (authority, member) = (authority.to_owned(), member.to_owned());
        let (namespace, path) = (meta.namespace, meta.path);
        let found = ctx.read_now(read::variable(namespace, path)).await?.value;
        let Some(found) = found else { continue };
        let item = |name: &str| found.items.get(name).cloned().unwrap_or_default();
        all.push(Issued {
            authority,
            member,
            agent: item("name"),
            is_server: item("role") == "server",
        });
    }
    Ok(all)
}

/// Refuses the certificates of one member, or of all that joined with a token. `reason`: for people who
/// look at the variable.
pub(super) async fn refuse_certificates(
    ctx: &Ctx,
    name: &str,
    reason: &str,
) -> Result<(), HttpError> {
    put(ctx, format!("{REMOVED}{name}"), ("removed", reason)).await
}

/// Lets the leader replace a secret of the cluster.
pub(super) async fn order(ctx: &Ctx, order: Order) -> Result<(), HttpError> {
    put(ctx, order.path(), ("by", "an operator")).await
}

pub(super) async fn put(ctx: &Ctx, path: String, item: (&str, &str)) -> Result<(), HttpError> {
    let items = Items([(item.0.to_owned(), item.1.to_owned())].into());
    write(ctx, path, VariableWrite::Put { items, lock: None }).await
}

pub(super) async fn write(ctx: &Ctx, path: String, change: VariableWrite) -> Result<(), HttpError> {
    let op = WriteVariable {
        namespace: Namespace::default(),
        path,
        cas: None,
        change,
    };
    ctx.call(Op::WriteVariable(Box::new(op))).await?;
    Ok(())
}
