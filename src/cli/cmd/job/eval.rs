//! `job eval`

use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandResult, ErrorContext, OK};
use crate::http_client::escape;
use crate::monitor::{self, MonitorFlags};
use crate::{format, lookup};
use tumen_dto::jobs::{EvalOptions, JobEvaluateRequest, JobRegisterResponse};

/// Force an evaluation of a job
#[derive(Debug, clap::Args)]
pub struct EvalArgs {
    /// Id or prefix of the job
    job: String,
    /// Replace failed allocations even if their reschedule policy would wait
    #[arg(long)]
    force_reschedule: bool,
    #[command(flatten)]
    monitor: MonitorFlags,
    #[command(flatten)]
    general: GeneralFlags,
}

pub fn eval(ctx: &mut Ctx, args: &EvalArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let job = lookup::job(ctx, &client, &args.job)?;
    let request = JobEvaluateRequest {
        job_id: job.id.clone(),
        eval_options: EvalOptions {
            force_reschedule: args.force_reschedule,
        },
    };
    let call = client.put_json(format!("/v1/job/{}/evaluate", escape(&job.id)), &request);
    let response: JobRegisterResponse =
        (call.namespace(lookup::namespace_of(&job)).read()).context("Error evaluating job")?;
    if args.monitor.detach {
        let id = format::id(&response.eval_id, args.monitor.verbose);
        ctx.println(format!("Created eval ID: \"{id}\" "));
        return Ok(OK);
    }
    monitor::evaluation(ctx, &client, &response.eval_id, args.monitor.verbose)
}
