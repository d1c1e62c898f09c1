//! `job promote`

use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext};
use crate::http_client::{ApiError, Client, escape};
use crate::lookup;
use crate::monitor::{self, MonitorFlags};
use tumen_dto::deployment::{Deployment, DeploymentPromoteRequest, DeploymentUpdateResponse};

/// Promote the canaries of a job's latest deployment
#[derive(Debug, clap::Args)]
pub struct PromoteArgs {
    /// Id or prefix of the job
    job: String,
    /// Promote only this group; may be repeated
    #[arg(long, value_name = "NAME")]
    group: Vec<String>,
    #[command(flatten)]
    monitor: MonitorFlags,
    #[command(flatten)]
    general: GeneralFlags,
}

pub fn promote(ctx: &mut Ctx, args: &PromoteArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let job = lookup::job(ctx, &client, &args.job)?;
    let call = client.get(format!("/v1/job/{}/deployment", escape(&job.id)));
    let latest: Option<Deployment> = (call.namespace(lookup::namespace_of(&job)).read())
        .context("Error retrieving latest deployment for job")?;
    let Some(latest) = latest else {
        return Err(CommandError::new(format!(
            "No deployment for job \"{}\" found",
            job.id
        )));
    };
    let attempt = format!(
        "Error promoting deployment \"{}\" for job \"{}\"",
        latest.id, job.id
    );
    let response = promote_deployment(&client, &latest.id, &args.group).context(&attempt)?;
    monitor::evaluation_or_id(ctx, &args.monitor, &client, &response.eval_id)
}

/// Promotes the canaries of the named groups, or of all if none is named.
pub fn promote_deployment(
    client: &Client,
    deployment: &str,
    groups: &[String],
) -> Result<DeploymentUpdateResponse, ApiError> {
    let request = DeploymentPromoteRequest {
        deployment_id: deployment.to_owned(),
        all: groups.is_empty(),
        groups: groups.to_vec(),
    };
    client
        .put_json(format!("/v1/deployment/promote/{deployment}"), &request)
        .read()
}
