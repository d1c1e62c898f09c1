//! `node intro …`

use std::time::Duration;

use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandResult, ErrorContext, OK};
use crate::json::FormatFlags;
use crate::values;
use tumen_dto::acl::{IntroductionRequest, IntroductionResponse};
use tumen_dto::time::DurationString;

commands! {
    /// `node intro …`
    Command {
        Create(CreateArgs) => create,
    }
}

/// Create a token with which a new node may register
///
/// Prints it for `tumen agent -client-intro-token=TOKEN`. Nodes need one where the servers have
/// `client_introduction { enforcement = "strict" }`.
#[derive(Debug, clap::Args)]
pub struct CreateArgs {
    /// Name of the node; default: any
    #[arg(long, value_name = "NAME", default_value = "")]
    node_name: String,
    /// Node pool of the node
    #[arg(long, value_name = "POOL", default_value = "default")]
    node_pool: String,
    /// How long the token is valid; default: what the servers have configured
    #[arg(long, value_name = "DURATION", value_parser = values::duration)]
    ttl: Option<Duration>,
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    general: GeneralFlags,
}

fn create(ctx: &mut Ctx, args: &CreateArgs) -> CommandResult {
    let request = IntroductionRequest {
        node_name: args.node_name.clone(),
        node_pool: args.node_pool.clone(),
        ttl: DurationString(args.ttl.unwrap_or_default()),
    };
    let client = ctx.client(&args.general)?;
    let call = client.put_json("/v1/acl/identity/client-introduction-token", &request);
    let made: IntroductionResponse = call.read().context("Error generating introduction token")?;
    let object = serde_json::json!({"JWT": made.jwt});
    if let Some(done) = ctx.print_formatted(&args.format, || Ok(object)) {
        return done;
    }
    ctx.println(&made.jwt);
    Ok(OK)
}
