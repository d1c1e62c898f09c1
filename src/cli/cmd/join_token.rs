//! `operator join-token …`

use std::time::Duration;

use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandResult, ErrorContext, OK};
use crate::http_client::escape;
use crate::output::table;
use crate::values;
use tumen_dto::join_token::{JoinToken, JoinTokenRequest};
use tumen_dto::time::DurationString;

commands! {
    /// `operator join-token …`
    Command {
        Create(CreateArgs) => create,
        List(ListArgs) => list,
        Revoke(RevokeArgs) => revoke,
    }
}

/// Create a token with which a new machine joins a secure cluster
///
/// Prints one line for `tumen agent -join-token=TOKEN`.
#[derive(Debug, clap::Args)]
pub struct CreateArgs {
    /// Role of the new agents: client or server
    #[arg(long, value_name = "ROLE", default_value = "client")]
    role: String,
    /// How long the token is valid
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = values::duration)]
    ttl: Duration,
    /// How many agents may join with it
    #[arg(long, value_name = "N", default_value_t = 1)]
    uses: u32,
    #[command(flatten)]
    general: GeneralFlags,
}

/// List the join tokens that are valid
#[derive(Debug, clap::Args)]
pub struct ListArgs {
    #[command(flatten)]
    general: GeneralFlags,
}

/// Revoke a join token
///
/// Agents that have joined with it stay, unless `-agents` is set.
#[derive(Debug, clap::Args)]
pub struct RevokeArgs {
    /// Also refuse the certificates of all agents that have joined with it
    #[arg(long)]
    agents: bool,
    /// Id of the token
    #[arg(value_name = "ID")]
    id: String,
    #[command(flatten)]
    general: GeneralFlags,
}

fn create(ctx: &mut Ctx, args: &CreateArgs) -> CommandResult {
    let request = JoinTokenRequest {
        role: args.role.clone(),
        ttl: DurationString(args.ttl),
        uses: args.uses,
    };
    let client = ctx.client(&args.general)?;
    let call = client.put_json("/v1/operator/join-token", &request);
    let made: JoinToken = call.read().context("Error creating the join token")?;
    ctx.println(made.token);
    Ok(OK)
}

fn list(ctx: &mut Ctx, args: &ListArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let call = client.get("/v1/operator/join-tokens");
    let found: Vec<JoinToken> = call.read().context("Error listing join tokens")?;
    let mut rows = table(["ID", "Role", "Uses", "Expires"]);
    for token in found {
        let expires = ctx.time(token.expiration_time.0.0);
        rows.row([token.id, token.role, token.uses.to_string(), expires]);
    }
    ctx.println(rows.render());
    Ok(OK)
}

fn revoke(ctx: &mut Ctx, args: &RevokeArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let path = format!("/v1/operator/join-token/{}", escape(&args.id));
    let agents = args.agents.then_some("true");
    let revoked = client.delete(path).query_opt("agents", agents).send();
    revoked.context("Error revoking the join token")?;
    ctx.println(format!("Revoked the join token {}", args.id));
    Ok(OK)
}
