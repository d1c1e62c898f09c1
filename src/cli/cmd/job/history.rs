//! `job history`

use serde::Deserialize as _;
use serde_json::Value;

use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext, OK};
use crate::http_client::{Client, escape};
use crate::json::{self, FormatFlags};
use crate::output::Pairs;
use crate::{lookup, show, values};
use tumen_admission::draft::JobDraft;
use tumen_dto::diff::JobDiff;
use tumen_dto::jobs::{JobListStub, JobVersionsResponse};

/// Show a job's versions
#[derive(Debug, clap::Args)]
pub struct HistoryArgs {
    /// Id or prefix of the job
    job: String,
    /// Show what each version changed
    #[arg(long = "p")]
    diff: bool,
    /// Print each version in full
    #[arg(long)]
    full: bool,
    /// Show only this version
    #[arg(long, value_name = "N", value_parser = values::number::<u64>)]
    version: Option<u64>,
    /// Compare with this version instead of the previous one
    #[arg(long, value_name = "N", value_parser = values::number::<u64>)]
    diff_version: Option<u64>,
    /// Compare with the version that has this tag
    #[arg(long, value_name = "NAME")]
    diff_tag: Option<String>,
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    general: GeneralFlags,
}

pub fn history(ctx: &mut Ctx, args: &HistoryArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let job = lookup::job(ctx, &client, &args.job)?;
    let diffs = args.diff.then(|| "true".to_owned());
    let query = [
        ("diffs", diffs),
        ("diff_version", args.diff_version.map(|v| v.to_string())),
        ("diff_tag", args.diff_tag.clone()),
    ];
    let all = versions(&client, &job, &query)?;
    let mut chosen: Vec<_> = all.versions.iter().enumerate().collect();
    chosen.retain(|(_, job)| args.version.is_none_or(|v| v == version_of(job)));
    let Some((_, first)) = chosen.first() else {
        return Err(match args.version {
            Some(version) => no_version(&job.id, version),
            None => CommandError::new(format!("Job \"{}\" has no versions", job.id)),
        });
    };
    // A single version is printed as an object, all versions as a list.
    let data = match args.version {
        Some(_) => (*first).clone(),
        None => Value::from(all.versions.clone()),
    };
    if let Some(done) = ctx.print_formatted(&args.format, || Ok(data)) {
        return done;
    }
    let mut blocks = Vec::new();
    for (at, version) in chosen {
        let diff = all.diffs.get(at).filter(|_| args.diff);
        blocks.push(block(ctx, version, diff, args.full)?);
    }
    ctx.println(blocks.join("\n\n"));
    Ok(OK)
}

/// The versions of a job, as returned by the API.
pub(super) fn versions(
    client: &Client,
    job: &JobListStub,
    query: &[(&str, Option<String>)],
) -> Result<JobVersionsResponse, CommandError> {
    let call = client
        .get(format!("/v1/job/{}/versions", escape(&job.id)))
        .namespace(lookup::namespace_of(job));
    let call = query.iter().fold(call, |call, (key, value)| {
        call.query_opt(key, value.as_ref())
    });
    call.read().context("Error retrieving job versions")
}

/// The number of a job's version.
pub(super) fn version_of(job: &Value) -> u64 {
    job.get("Version").and_then(Value::as_u64).unwrap_or(0)
}

pub(super) fn no_version(job: &str, version: u64) -> CommandError {
    CommandError::new(format!("Version {version} of job \"{job}\" not found"))
}

fn block(
    ctx: &Ctx,
    version: &Value,
    diff: Option<&JobDiff>,
    full: bool,
) -> Result<String, CommandError> {
    let job = JobDraft::deserialize(version)
        .map_err(|e| CommandError::new(format!("Error reading the job's versions: {e}")))?;
    let mut pairs = Pairs::new()
        .with("Version", job.version.unwrap_or(0).to_string())
        .with("Stable", job.stable.unwrap_or(false).to_string())
        .with("Submit Date", ctx.time(job.submit_time.unwrap_or(0)));
    if let Some(tag) = job.version_tag {
        pairs.add("Tag Name", tag.name.unwrap_or_default());
        pairs.add("Tag Description", tag.description.unwrap_or_default());
    }
    if full {
        pairs.add("Full", format!("JSON Job:\n{}", json::pretty(version)));
    }
    let changed = diff.filter(|d| d.kind != "None" && !d.kind.is_empty());
    if let Some(diff) = changed {
        pairs.add("Diff", format!("\n{}", show::diff::render(diff, false)));
    }
    Ok(pairs.render())
}
