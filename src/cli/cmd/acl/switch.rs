//! `acl enable` and `acl disable`

use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext, OK};
use crate::http_client::Client;

/// Enable ACLs on all agents of the cluster
///
/// From then on, requests need a token. No agent has to restart.
#[derive(Debug, clap::Args)]
pub struct EnableArgs {
    #[command(flatten)]
    general: GeneralFlags,
}

/// Disable ACLs on all agents of the cluster
///
/// It needs a management token. Tokens and policies are kept. No server may have `acl.enabled` in its
/// configuration: one that starts with it enables ACLs again.
#[derive(Debug, clap::Args)]
pub struct DisableArgs {
    #[command(flatten)]
    general: GeneralFlags,
}

pub fn enable(ctx: &mut Ctx, args: &EnableArgs) -> CommandResult {
    enable_acls(&ctx.client(&args.general)?)?;
    ctx.println("ACLs are enabled. If there is no token yet, run `tumen acl bootstrap` now");
    Ok(OK)
}

pub(crate) fn enable_acls(client: &Client) -> Result<(), CommandError> {
    let call = client.put("/v1/acl/enable");
    call.send().context("Error enabling ACLs").map(drop)
}

pub fn disable(ctx: &mut Ctx, args: &DisableArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let call = client.put("/v1/acl/disable");
    call.send().context("Error disabling ACLs")?;
    ctx.println("ACLs are disabled: whoever reaches an agent controls the cluster");
    Ok(OK)
}
