//! `job stop`

use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandResult, ErrorContext, OK};
use crate::http_client::{Client, escape};
use crate::monitor::{self, MonitorFlags};
use crate::{lookup, values};
use tumen_dto::jobs::{JobDeregisterResponse, JobListStub};

/// Stop running jobs
#[derive(Debug, clap::Args)]
pub struct StopArgs {
    /// Ids or prefixes of the jobs
    #[arg(required = true, value_name = "JOB")]
    jobs: Vec<String>,
    /// Priority of the evaluation [default: the job's]
    #[arg(long, value_name = "PRIORITY", value_parser = values::number::<i64>)]
    eval_priority: Option<i64>,
    /// Stop a multiregion job in all its regions
    #[arg(long)]
    global: bool,
    /// Ignore the shutdown delays of groups and tasks
    #[arg(long)]
    no_shutdown_delay: bool,
    /// Also remove the job from the cluster's state
    #[arg(long)]
    purge: bool,
    /// Answer yes to all prompts
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    monitor: MonitorFlags,
    #[command(flatten)]
    general: GeneralFlags,
}

/// Stops jobs one after the other; returns the highest exit code.
pub fn stop(ctx: &mut Ctx, args: &StopArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let mut worst = OK;
    for prefix in &args.jobs {
        let job = lookup::job(ctx, &client, prefix)?;
        worst = worst.max(stop_one(ctx, args, &client, &job, prefix)?);
    }
    Ok(worst)
}

fn stop_one(
    ctx: &mut Ctx,
    args: &StopArgs,
    client: &Client,
    job: &JobListStub,
    prefix: &str,
) -> CommandResult {
    if job.id != prefix && !args.yes {
        let question = format!("Are you sure you want to stop job \"{}\"?", job.id);
        if !ctx.confirm(&question)? {
            ctx.println("Cancelling job stop");
            return Ok(OK);
        }
    }
    let call = client
        .delete(format!("/v1/job/{}", escape(&job.id)))
        .namespace(lookup::namespace_of(job))
        .query("purge", args.purge)
        .query("global", args.global)
        .query_opt("eval_priority", args.eval_priority)
        .query("no_shutdown_delay", args.no_shutdown_delay);
    let response: JobDeregisterResponse = call.read().context("Error deregistering job")?;
    if args.monitor.detach && !response.eval_id.is_empty() {
        ctx.println(&response.eval_id);
        return Ok(OK);
    }
    monitor::evaluation_or_id(ctx, &args.monitor, client, &response.eval_id)
}
