//! `job validate`

use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext, OK};
use crate::jobfile::{self, JobFile, JobFileFlags};
use tumen_admission::canonicalize::CanonicalDefaults;
use tumen_dto::convert;
use tumen_dto::jobs::{JobValidateRequest, JobValidateResponse};
use tumen_model::job::validation_error;

/// Check a job file
///
/// The agent validates the job. If no agent is reachable, the job is validated locally.
#[derive(Debug, clap::Args)]
pub struct ValidateArgs {
    /// Path of the job file; `-` reads standard input
    path: String,
    #[command(flatten)]
    file: JobFileFlags,
    #[command(flatten)]
    general: GeneralFlags,
}

pub fn validate(ctx: &mut Ctx, args: &ValidateArgs) -> CommandResult {
    let file = jobfile::load(ctx, &args.file, &args.path)?;
    let client = ctx.client(&args.general)?;
    let request = JobValidateRequest {
        job: Some(file.draft.clone()),
    };
    let call = client.put_json("/v1/validate/job", &request);
    let response: JobValidateResponse = match call.namespace(file.namespace()).read() {
        Err(error) if error.unreachable() => {
            let address = &client.config.address;
            ctx.println(format!(
                "No agent is reachable at {address}: driver options were not validated.\n"
            ));
            validate_locally(&file)
        }
        result => result.context("Error validating job")?,
    };
    if !response.error.is_empty() {
        return Err(CommandError::new(format!(
            "Job validation errors:\n{}",
            response.error.trim_end()
        )));
    }
    super::run::print_warnings(ctx, &response.warnings);
    ctx.println("Job validation successful");
    Ok(OK)
}

/// Validates the job as an agent with default settings would.
fn validate_locally(file: &JobFile) -> JobValidateResponse {
    let made = file.draft.canonicalize(&CanonicalDefaults::default());
    let error = match made.errors.as_slice() {
        [] => String::new(),
        violations => validation_error::format_errors(violations),
    };
    JobValidateResponse {
        error,
        warnings: convert::warnings(&made.warnings),
        ..JobValidateResponse::default()
    }
}
