//! `job start`

use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext, OK};
use crate::lookup;
use crate::monitor::{self, MonitorFlags};
use tumen_admission::draft::JobDraft;
use tumen_dto::jobs::{JobRegisterRequest, JobRegisterResponse};

/// Start stopped jobs
///
/// Registers the last version of each job again.
#[derive(Debug, clap::Args)]
pub struct StartArgs {
    /// Ids or prefixes of the jobs
    #[arg(required = true, value_name = "JOB")]
    jobs: Vec<String>,
    #[command(flatten)]
    monitor: MonitorFlags,
    #[command(flatten)]
    general: GeneralFlags,
}

/// Starts jobs one after the other; returns the highest exit code.
pub fn start(ctx: &mut Ctx, args: &StartArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let mut worst = OK;
    for prefix in &args.jobs {
        let (stub, job): (_, JobDraft) = lookup::read_job(ctx, &client, prefix)?;
        if job.stop != Some(true) {
            return Err(CommandError::new(format!(
                "Job \"{}\" has not been stopped",
                stub.id
            )));
        }
        let request = JobRegisterRequest {
            enforce_index: true,
            job_modify_index: stub.job_modify_index,
            job: Some(JobDraft {
                stop: Some(false),
                ..job
            }),
            ..JobRegisterRequest::default()
        };
        let call = client.put_json("/v1/jobs", &request);
        let call = call.namespace(lookup::namespace_of(&stub));
        let response: JobRegisterResponse = call.read().context("Error starting job")?;
        let eval = &response.eval_id;
        if !args.monitor.detach && !eval.is_empty() {
            let code = monitor::evaluation(ctx, &client, eval, args.monitor.verbose)?;
            worst = worst.max(code);
            continue;
        }
        ctx.println("Job start successful");
        if !eval.is_empty() {
            ctx.println(format!("Evaluation ID: {eval}"));
        }
    }
    Ok(worst)
}
