//! `/v1/operator/raft/…`: configuration, removal of a server, leadership transfer.

use axum::http::Method;
use axum::response::Response;
use uuid::Uuid;

use crate::context::{Ctx, unexpected_reply};
use crate::error::HttpError;
use crate::respond;
use tumen_dto::convert;
use tumen_dto::operator::*;
use tumen_rpc::{CallResponse, Op, read};

/// `/v1/operator/raft/…`
pub(super) async fn raft(ctx: &Ctx, tail: &str) -> Result<Response, HttpError> {
    match tail {
        "configuration" => {
            ctx.require_get()?;
            let reply = ctx.read_now(read::raft()).await?;
            let region = ctx.app.agent.info().region.clone();
            ctx.plain_json(&convert::raft(&reply.value, &region))
        }
        "peer" => remove_peer(ctx).await,
        "transfer-leadership" => transfer_leadership(ctx).await,
        _ => Err(HttpError::no_such_path()),
    }
}

async fn remove_peer(ctx: &Ctx) -> Result<Response, HttpError> {
    ctx.allow(&[Method::DELETE])?;
    if ctx.params.get("address").is_some() {
        return Err(HttpError::bad_request(
            "Removing a peer by address is not supported in the current raft protocol version",
        ));
    }
    let id = match ctx.params.text("id") {
        "" => {
            return Err(HttpError::bad_request(
                "Must specify the peer's ID to remove",
            ));
        }
        id => id,
    };
    let unknown = || {
        HttpError::failed(format!(
            "id \"{id}\" was not found in the Raft configuration"
        ))
    };
    let server: Uuid = id.parse().map_err(|_| unknown())?;
    match ctx.call(Op::RemoveServer(server)).await? {
        CallResponse::Done { .. } => Ok(respond::empty(None)),
        other => Err(unexpected_reply(&other)),
    }
}

/// Transfers leadership to the server with the given id or address, by default to the one whose
/// log is the most up to date.
async fn transfer_leadership(ctx: &Ctx) -> Result<Response, HttpError> {
    ctx.require_put()?;
    let to = match (ctx.params.text("id"), ctx.params.text("address")) {
        ("", "") => None,
        ("", address) => {
            let reply = ctx.read_now(read::raft()).await?;
            let servers = reply.value.servers;
            let found = servers.iter().find(|s| s.addr.to_string() == address);
            let found = found.ok_or_else(|| {
                HttpError::bad_request(format!(
                    "address \"{address}\" was not found in the Raft configuration"
                ))
            })?;
            Some(found.id)
        }
        (id, _) => Some(id.parse().map_err(|_| {
            HttpError::bad_request("id must be a uuid: uuid string is wrong length")
        })?),
    };
    match ctx.call(Op::TransferLeadership(to)).await? {
        CallResponse::Transferred { from, to } => {
            let side = |server: &tumen_rpc::api::RaftServer| LeadershipSide {
                id: server.id.to_string(),
                address: server.addr.to_string(),
            };
            ctx.plain_json(&LeadershipTransfer {
                noop: from.id == to.id,
                from: side(&from),
                to: side(&to),
                err: None,
            })
        }
        other => Err(unexpected_reply(&other)),
    }
}
