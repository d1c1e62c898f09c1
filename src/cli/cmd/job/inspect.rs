//! `job inspect`

use serde_json::{Value, json};

use super::history;
use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandResult, ErrorContext, OK};
use crate::http_client::escape;
use crate::json::{self, FormatFlags};
use crate::{lookup, values};
use tumen_dto::jobs::JobSubmission;

/// Print a job as the cluster stores it
#[derive(Debug, clap::Args)]
pub struct InspectArgs {
    /// Id or prefix of the job
    job: String,
    /// Version to print [default: the latest]
    #[arg(long, value_name = "N", value_parser = values::number::<u64>)]
    version: Option<u64>,
    /// Print the job file that was submitted
    #[arg(long)]
    hcl: bool,
    /// With -hcl, print the values of its variables to standard error
    #[arg(long, requires = "hcl")]
    with_vars: bool,
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    general: GeneralFlags,
}

pub fn inspect(ctx: &mut Ctx, args: &InspectArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let (stub, latest): (_, Value) = lookup::read_job(ctx, &client, &args.job)?;
    let job = match args.version {
        None => latest,
        Some(version) => {
            let all = history::versions(&client, &stub, &[])?;
            let mut found = all.versions.into_iter();
            let found = found.find(|job| history::version_of(job) == version);
            found.ok_or_else(|| history::no_version(&stub.id, version))?
        }
    };
    if args.hcl {
        let call = client
            .get(format!("/v1/job/{}/submission", escape(&stub.id)))
            .namespace(lookup::namespace_of(&stub))
            .query("version", history::version_of(&job));
        let submission: JobSubmission = call.read().context("Error retrieving the job's source")?;
        ctx.println(submission.source.trim_end());
        if args.with_vars {
            print_variables(ctx, &submission);
        }
        return Ok(OK);
    }
    // A template gets the job itself; the JSON has the API's request format.
    let text = if args.format.template().is_some() {
        args.format.render(&job)?
    } else {
        json::pretty(&json!({ "Job": job }))
    };
    ctx.println(text);
    Ok(OK)
}

/// Prints the variables that were given in files, then those of flags.
fn print_variables(ctx: &mut Ctx, submission: &JobSubmission) {
    if !submission.variables.trim().is_empty() {
        ctx.err.println(submission.variables.trim());
    }
    for (name, value) in &submission.variable_flags {
        ctx.err.println(format!("-var={name}={value}"));
    }
}
