//! `job deployments`

use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandResult, ErrorContext, OK};
use crate::http_client::{Response, escape};
use crate::json::FormatFlags;
use crate::{lookup, show};
use tumen_dto::deployment::Deployment;

/// List a job's deployments
#[derive(Debug, clap::Args)]
pub struct DeploymentsArgs {
    /// Id or prefix of the job
    job: String,
    /// Show the latest deployment in detail
    #[arg(long)]
    latest: bool,
    /// Include those of an earlier job with the same id
    #[arg(long)]
    all: bool,
    /// Print full ids
    #[arg(long)]
    verbose: bool,
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    general: GeneralFlags,
}

pub fn deployments(ctx: &mut Ctx, args: &DeploymentsArgs) -> CommandResult {
    const ATTEMPT: &str = "Error retrieving deployments";
    let client = ctx.client(&args.general)?;
    let job = lookup::job(ctx, &client, &args.job)?;
    let path = if args.latest {
        "deployment"
    } else {
        "deployments"
    };
    let call = client
        .get(format!("/v1/job/{}/{path}", escape(&job.id)))
        .namespace(lookup::namespace_of(&job))
        .query("all", args.all);
    let response = call
        .send()
        .and_then(Response::newest_first)
        .context(ATTEMPT)?;
    if let Some(done) = ctx.print_formatted(&args.format, || response.json().context(ATTEMPT)) {
        return done;
    }
    let text = if args.latest {
        let latest: Option<Deployment> = response.json().context(ATTEMPT)?;
        latest.map_or_else(
            || "No deployment found".to_owned(),
            |d| show::deployment::block(&d, args.verbose, &ctx.zone),
        )
    } else {
        let all: Option<Vec<Deployment>> = response.json().context(ATTEMPT)?;
        show::deployment::list(&all.unwrap_or_default(), args.verbose)
    };
    ctx.println(text);
    Ok(OK)
}
