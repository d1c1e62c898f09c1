//! `node config`

use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext, OK};

/// Show or change a client's list of servers
#[derive(Debug, clap::Args)]
pub struct ConfigArgs {
    /// With -update-servers: the new addresses
    #[arg(value_name = "ADDRESS")]
    addresses: Vec<String>,
    /// Show the client's list of servers
    #[arg(long)]
    servers: bool,
    /// Replace the client's list of servers
    #[arg(long)]
    update_servers: bool,
    #[command(flatten)]
    general: GeneralFlags,
}

pub fn config(ctx: &mut Ctx, args: &ConfigArgs) -> CommandResult {
    let error = match (args.update_servers, args.addresses.is_empty()) {
        (false, _) if !args.servers => "The '-servers' or '-update-servers' flag(s) must be set",
        (true, true) => "If the '-update-servers' flag is set, at least one address must follow",
        (false, false) => "The '-servers' flag takes no arguments",
        _ => "",
    };
    if !error.is_empty() {
        return Err(CommandError::usage(error));
    }
    let client = ctx.client(&args.general)?;
    if args.update_servers {
        let call = client.put("/v1/agent/servers");
        let addresses = args.addresses.iter();
        let call = addresses.fold(call, |call, address| call.query("address", address));
        call.send().context("Error updating server list")?;
        ctx.println("Updated server list");
        return Ok(OK);
    }
    let servers: Vec<String> = client
        .get("/v1/agent/servers")
        .read()
        .context("Error querying server list")?;
    for server in servers {
        ctx.println(server);
    }
    Ok(OK)
}
