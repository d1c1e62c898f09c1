//! `job tag …`

use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandResult, ErrorContext, OK};
use crate::http_client::escape;
use crate::{lookup, values};
use tumen_admission::draft::JobDraft;
use tumen_dto::jobs::{JobTagRequest, JobTagResponse};

const ATTEMPT: &str = "Error tagging job version";

commands! {
    /// `job tag …`
    Command {
        Apply(ApplyArgs) => apply,
        Unset(UnsetArgs) => unset,
    }
}

/// Name a version of a job
///
/// A version with a tag is kept. `job revert` and `job history -diff-tag` accept the name.
#[derive(Debug, clap::Args)]
pub struct ApplyArgs {
    /// Id or prefix of the job
    job: String,
    /// Name of the tag
    #[arg(long, value_name = "NAME", required = true)]
    name: String,
    /// Description of the tag
    #[arg(long, value_name = "TEXT", default_value = "")]
    description: String,
    /// Version to name [default: the newest]
    #[arg(long, value_name = "N", value_parser = values::number::<u64>)]
    version: Option<u64>,
    #[command(flatten)]
    general: GeneralFlags,
}

/// Remove the name of a job version
#[derive(Debug, clap::Args)]
pub struct UnsetArgs {
    /// Id or prefix of the job
    job: String,
    /// Name of the tag
    #[arg(long, value_name = "NAME", required = true)]
    name: String,
    #[command(flatten)]
    general: GeneralFlags,
}

fn path(job: &str, tag: &str) -> String {
    format!("/v1/job/{}/versions/{}/tag", escape(job), escape(tag))
}

fn apply(ctx: &mut Ctx, args: &ApplyArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let (stub, job): (_, JobDraft) = lookup::read_job(ctx, &client, &args.job)?;
    let version = args.version.or(job.version).unwrap_or(0);
    let request = JobTagRequest {
        description: args.description.clone(),
        latest: false,
        version,
    };
    let call = client.put_json(path(&stub.id, &args.name), &request);
    let call = call.namespace(lookup::namespace_of(&stub));
    let _: JobTagResponse = call.read().context(ATTEMPT)?;
    ctx.println(format!(
        "Job version {version} tagged with name \"{}\"",
        args.name
    ));
    Ok(OK)
}

fn unset(ctx: &mut Ctx, args: &UnsetArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let job = lookup::job(ctx, &client, &args.job)?;
    let call = client.delete(path(&job.id, &args.name));
    let call = call.namespace(lookup::namespace_of(&job));
    let _: JobTagResponse = call.read().context(ATTEMPT)?;
    ctx.println(format!(
        "Tag \"{}\" removed from job \"{}\"",
        args.name, job.id
    ));
    Ok(OK)
}
