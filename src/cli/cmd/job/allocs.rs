//! `job allocs`

use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandResult, ErrorContext, OK};
use crate::http_client::{Response, escape};
use crate::json::FormatFlags;
use crate::{lookup, show};
use tumen_dto::alloc::AllocListStub;

/// List a job's allocations
#[derive(Debug, clap::Args)]
pub struct AllocsArgs {
    /// Id or prefix of the job
    job: String,
    /// Include those of an earlier job with the same id
    #[arg(long)]
    all: bool,
    /// Print full ids and more columns
    #[arg(long)]
    verbose: bool,
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    general: GeneralFlags,
}

pub fn allocs(ctx: &mut Ctx, args: &AllocsArgs) -> CommandResult {
    const ATTEMPT: &str = "Error retrieving allocations";
    let client = ctx.client(&args.general)?;
    let job = lookup::job(ctx, &client, &args.job)?;
    let call = client
        .get(format!("/v1/job/{}/allocations", escape(&job.id)))
        .namespace(lookup::namespace_of(&job))
        .query("all", args.all);
    let response = call.send().and_then(Response::newest_first);
    let response = response.context(ATTEMPT)?;
    if let Some(done) = ctx.print_formatted(&args.format, || response.json().context(ATTEMPT)) {
        return done;
    }
    let allocs: Option<Vec<AllocListStub>> = response.json().context(ATTEMPT)?;
    let text = show::allocs::list(ctx, &allocs.unwrap_or_default(), args.verbose);
    ctx.println(text);
    Ok(OK)
}
