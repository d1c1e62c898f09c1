//! `/v1/agent/monitor`: the log of any agent.

use std::net::SocketAddr;
use std::time::Duration;

use axum::body::Bytes;
use axum::response::Response;
use futures_util::{StreamExt, stream};

use crate::context::Ctx;
use crate::error::HttpError;
use crate::handle::StreamingResponse;
use crate::{identity, respond};
use tumen_dto::client::StreamFrame;
use tumen_env::timeout;
use tumen_model::Access;
use tumen_rpc::{LogFrames, LogOpen, Read, read};

const HEARTBEAT: Duration = Duration::from_secs(10);

/// Streams first the lines in the agent's buffer, then new ones.
pub(super) async fn monitor(ctx: &Ctx) -> Result<Response, HttpError> {
    ctx.require_get()?;
    let plain = ctx.params.flag("plain", false)?;
    Ok(stream_log(ctx, open(ctx).await?, plain))
}

/// Responds with a log, as long as the caller may read it.
pub(super) fn stream_log(ctx: &Ctx, frames: LogFrames, plain: bool) -> Response {
    let state = (frames, ctx.app.env.clock.clone());
    let chunks = stream::unfold(state, move |(mut frames, clock)| async move {
        let line = match timeout(&*clock, HEARTBEAT, frames.next()).await {
            Ok(frame) => frame?.map_or_else(
                |error| format!("[the log ends: {error}]\n").into(),
                |frame| frame.data,
            ),
            Err(_) => Bytes::new(),
        };
        Some((encode_line(line, plain), (frames, clock)))
    });
    let chunks = chunks
        .take_until(ctx.token.clone().cancelled_owned())
        .take_until(ctx.revoked(None, Read::Authorize(Access::ReadAgent)));
    let kind = if plain {
        "text/plain"
    } else {
        "application/json"
    };
    let mut response = respond::content(kind, respond::streamed(chunks));
    response.extensions_mut().insert(StreamingResponse);
    response
}

async fn open(ctx: &Ctx) -> Result<LogFrames, HttpError> {
    let open = LogOpen {
        level: match ctx.params.text("log_level") {
            "" => "info".to_string(),
            level => level.to_string(),
        },
        json: ctx.params.flag("log_json", false)?,
        caller: identity::caller(&ctx.headers),
    };
    let addr = target(ctx).await?;
    if addr == ctx.app.agent.info().rpc_addr {
        return Ok(open.frames(ctx.app.agent.logs())?);
    }
    let mut frames = ctx.app.nodes.agent_log(addr, open).await?;
    Ok(stream::poll_fn(move |cx| frames.poll_recv(cx)).boxed())
}

/// The rpc address of the agent that `node_id` or `server_id` names; by default of this one.
pub(super) async fn target(ctx: &Ctx) -> Result<SocketAddr, HttpError> {
    let (agent, own) = (&ctx.app.agent, ctx.app.agent.info());
    let (node, server) = (ctx.params.text("node_id"), ctx.params.text("server_id"));
    let is_own = |id: &str| {
        id.is_empty() || id == own.name || own.node_id.is_some_and(|node| node.to_string() == id)
    };
    if is_own(node) && is_own(server) {
        return Ok(own.rpc_addr);
    }
    if !node.is_empty() && !server.is_empty() {
        return Err(HttpError::bad_request(
            "Cannot target node and server simultaneously",
        ));
    }
    let id = if node.is_empty() { server } else { node };
    let member = agent.members().into_values().find(|member| {
        let record = &member.record;
        id == record.name
            || id == record.id.to_string()
            || id == format!("{}.{}", record.name, record.region)
    });
    let found = match (member, id.parse()) {
        _ if id == "leader" && own.server => agent.leader(),
        _ if id == "leader" => ctx.read_now(read::raft()).await?.value.leader,
        (Some(member), _) => Some(member.record.rpc_addr),
        // An agent with both roles is a member with the id of its server.
        (None, Ok(node)) => ctx
            .read_now(read::node(node))
            .await?
            .value
            .map(|node| node.rpc_addr),
        (None, Err(_)) => None,
    };
    found.ok_or_else(|| HttpError::not_found(format!("Unknown node or server {id}")))
}

/// A line as plain text or as a frame; an empty one is a heartbeat.
fn encode_line(line: Bytes, plain: bool) -> serde_json::Result<Bytes> {
    if plain {
        return Ok(line);
    }
    let frame = StreamFrame {
        file_event: if line.is_empty() { "" } else { "log" }.to_string(),
        data: line.into(),
        ..StreamFrame::default()
    };
    serde_json::to_vec(&frame).map(Bytes::from)
}
