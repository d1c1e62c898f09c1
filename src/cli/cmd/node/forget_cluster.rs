//! `node forget-cluster`

use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandResult, ErrorContext, OK};

/// Let the node of the queried agent join another cluster
///
/// A node keeps to the cluster that it first joined, and its tasks run on when it finds only servers
/// of another one. After this command it registers there. Tasks that the other cluster did not place
/// are then stopped.
#[derive(Debug, clap::Args)]
pub struct ForgetClusterArgs {
    #[command(flatten)]
    general: GeneralFlags,
}

pub fn forget_cluster(ctx: &mut Ctx, args: &ForgetClusterArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    client
        .put("/v1/client/forget-cluster")
        .send()
        .context("Error forgetting the cluster")?;
    ctx.println("The node joins the cluster of the servers that it finds next");
    Ok(OK)
}
