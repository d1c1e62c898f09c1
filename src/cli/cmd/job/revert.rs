//! `job revert`

use serde::Deserialize as _;

use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext};
use crate::http_client::{Client, escape};
use crate::lookup;
use crate::monitor::{self, MonitorFlags};
use tumen_admission::draft::JobDraft;
use tumen_dto::jobs::{JobListStub, JobRegisterResponse, JobRevertRequest, JobVersionsResponse};

const ATTEMPT: &str = "Error retrieving job versions";

/// Revert a job to an earlier version
#[derive(Debug, clap::Args)]
pub struct RevertArgs {
    /// Id or prefix of the job
    job: String,
    /// The version's number or tag
    version: String,
    #[command(flatten)]
    monitor: MonitorFlags,
    #[command(flatten)]
    general: GeneralFlags,
}

pub fn revert(ctx: &mut Ctx, args: &RevertArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let job = lookup::job(ctx, &client, &args.job)?;
    let request = JobRevertRequest {
        job_id: job.id.clone(),
        job_version: match args.version.parse() {
            Ok(number) => number,
            Err(_) => version_with_tag(&client, &job, &args.version)?,
        },
        enforce_prior_version: None,
    };
    let call = client.put_json(format!("/v1/job/{}/revert", escape(&job.id)), &request);
    let response: JobRegisterResponse =
        (call.namespace(lookup::namespace_of(&job)).read()).context(ATTEMPT)?;
    monitor::evaluation_or_id(ctx, &args.monitor, &client, &response.eval_id)
}

fn version_with_tag(client: &Client, job: &JobListStub, tag: &str) -> Result<u64, CommandError> {
    let call = client.get(format!("/v1/job/{}/versions", escape(&job.id)));
    let versions: JobVersionsResponse =
        (call.namespace(lookup::namespace_of(job)).read()).context(ATTEMPT)?;
    let drafts = versions
        .versions
        .iter()
        .filter_map(|v| JobDraft::deserialize(v).ok());
    let has_tag = |draft: &JobDraft| {
        let found = draft.version_tag.as_ref();
        found.is_some_and(|found| found.name.as_deref() == Some(tag))
    };
    let found = drafts.filter(has_tag).find_map(|draft| draft.version);
    found.ok_or_else(|| {
        let id = &job.id;
        CommandError::new(format!(
            "{ATTEMPT}: version tag {tag} not found for job {id}"
        ))
    })
}
