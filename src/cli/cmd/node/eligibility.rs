//! `node eligibility`

use super::drain::NodeArg;
use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext, OK};
use tumen_dto::node::NodeEligibilityRequest;

/// Enable or disable scheduling on a node
#[derive(Debug, clap::Args)]
pub struct EligibilityArgs {
    #[command(flatten)]
    node: NodeArg,
    /// Let the node receive new allocations
    #[arg(long)]
    enable: bool,
    /// Keep new allocations off the node
    #[arg(long)]
    disable: bool,
    #[command(flatten)]
    general: GeneralFlags,
}

pub fn eligibility(ctx: &mut Ctx, args: &EligibilityArgs) -> CommandResult {
    if args.enable == args.disable {
        return Err(CommandError::usage(
            "Either the '-enable' or '-disable' flag must be set",
        ));
    }
    let client = ctx.client(&args.general)?;
    let node = args.node.find(&client)?;
    let eligibility = if args.enable {
        "eligible"
    } else {
        "ineligible"
    };
    let request = NodeEligibilityRequest {
        node_id: node.id.clone(),
        eligibility: eligibility.to_owned(),
    };
    let call = client.put_json(format!("/v1/node/{}/eligibility", node.id), &request);
    call.send()
        .context("Error updating scheduling eligibility")?;
    ctx.println(format!(
        "Node \"{}\" scheduling eligibility set: {eligibility} for scheduling",
        node.id
    ));
    Ok(OK)
}
