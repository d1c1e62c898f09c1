//! `operator raft …`

use super::data_dir;
use super::recovery::{self, BootstrapResetArgs, RecoverArgs};
use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext, OK};
use crate::output::table;
use tumen_dto::operator::{LeadershipTransfer, RaftConfiguration};

commands! {
    /// `operator raft …`
    Command {
        ListPeers(ListPeersArgs) => list_peers,
        RemovePeer(RemovePeerArgs) => remove_peer,
        TransferLeadership(TransferArgs) => transfer_leadership,
        Info(data_dir::InfoArgs) => data_dir::info,
        Logs(data_dir::LogsArgs) => data_dir::logs,
        State(data_dir::StateArgs) => data_dir::state,
        MigrateBackend(data_dir::MigrateArgs) => data_dir::migrate_backend,
        Recover(RecoverArgs) => recovery::recover,
        BootstrapReset(BootstrapResetArgs) => recovery::bootstrap_reset,
    }
}

/// List the servers of the Raft cluster
#[derive(Debug, clap::Args)]
pub struct ListPeersArgs {
    /// Allow a stale read from any server, even without a leader
    #[arg(long)]
    stale: bool,
    #[command(flatten)]
    general: GeneralFlags,
}

/// Remove a server from the Raft cluster
///
/// Only for servers that have failed permanently: a running server joins again.
#[derive(Debug, clap::Args)]
pub struct RemovePeerArgs {
    /// Id of the server to remove
    #[arg(long, value_name = "ID")]
    peer_id: Option<String>,
    #[command(flatten)]
    general: GeneralFlags,
}

/// Transfer the leadership to another server
///
/// Without a flag, the server with the most complete log becomes the leader.
#[derive(Debug, clap::Args)]
pub struct TransferArgs {
    /// Id of the new leader
    #[arg(long, value_name = "ID")]
    peer_id: Option<String>,
    /// RPC address of the new leader
    #[arg(long, value_name = "ADDRESS")]
    peer_address: Option<String>,
    #[command(flatten)]
    general: GeneralFlags,
}

fn list_peers(ctx: &mut Ctx, args: &ListPeersArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let call = client.get("/v1/operator/raft/configuration");
    let call = if args.stale {
        call.query("stale", true)
    } else {
        call
    };
    let found: RaftConfiguration = call
        .read()
        .context("Failed to retrieve raft configuration")?;
    let mut rows = table(["Node", "ID", "Address", "State", "Voter", "RaftProtocol"]);
    for server in found.servers {
        let state = if server.leader { "leader" } else { "follower" };
        rows.row([
            server.node,
            server.id,
            server.address,
            state.to_owned(),
            server.voter.to_string(),
            server.raft_protocol,
        ]);
    }
    ctx.println(rows.render());
    Ok(OK)
}

fn remove_peer(ctx: &mut Ctx, args: &RemovePeerArgs) -> CommandResult {
    let id = args.peer_id.as_deref().unwrap_or_default();
    if id.is_empty() {
        return Err(CommandError::usage("Missing peer id required"));
    }
    let client = ctx.client(&args.general)?;
    let call = client.delete("/v1/operator/raft/peer").query("id", id);
    call.send().context("Error removing peer")?;
    ctx.println(format!("Removed peer with id \"{id}\""));
    Ok(OK)
}

fn transfer_leadership(ctx: &mut Ctx, args: &TransferArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let (id, address) = (&args.peer_id, &args.peer_address);
    let call = client.put("/v1/operator/raft/transfer-leadership");
    let call = call.query_opt("id", id.as_ref());
    let call = call.query_opt("address", address.as_ref());
    let moved: LeadershipTransfer = call
        .read()
        .context("Error transferring leadership to peer")?;
    let to = match address {
        Some(address) if id.is_none() => format!("address \"{address}\""),
        _ => format!("id \"{}\"", moved.to.id),
    };
    ctx.println(format!("Transferred leadership to peer with {to}"));
    Ok(OK)
}
