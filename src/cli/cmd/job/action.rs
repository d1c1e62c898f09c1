//! `job action`

use crate::api_config::GeneralFlags;
use crate::cmd::alloc::{TerminalFlags, run_session};
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext};
use crate::http_client::{Client, escape};
use crate::lookup;
use tumen_dto::alloc::AllocListStub;
use tumen_dto::jobs::{JobAction, JobListStub};

/// Run a command that a task of a job offers
///
/// Tasks offer commands with `action` blocks. Exits with the exit code of the command.
#[derive(Debug, clap::Args)]
pub struct ActionArgs {
    /// Name of the action
    action: String,
    /// Id or prefix of the job
    #[arg(long, value_name = "JOB", required = true)]
    job: String,
    /// Name of the group, if several have an action of this name
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// Name of the task, if several have an action of this name
    #[arg(long, value_name = "NAME")]
    task: Option<String>,
    /// Id or prefix of the allocation to use [default: any that is running]
    #[arg(long = "alloc", value_name = "ID")]
    allocation: Option<String>,
    #[command(flatten)]
    terminal: TerminalFlags,
    #[command(flatten)]
    general: GeneralFlags,
}

pub fn action(ctx: &mut Ctx, args: &ActionArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let job = lookup::job(ctx, &client, &args.job)?;
    let action = find(&client, args, &job)?;
    let alloc = match &args.allocation {
        Some(id) => lookup::alloc_id(ctx, &client, id)?,
        None => running(&client, &job, &action.task_group_name)?,
    };
    let call = client
        .get(format!("/v1/job/{}/action", escape(&job.id)))
        .namespace(lookup::namespace_of(&job))
        .query("action", &action.name)
        .query("task", &action.task_name)
        .query("allocID", alloc);
    run_session(ctx, &client, &args.terminal, call)
}

/// The action with the name, in the wanted group and task.
fn find(client: &Client, args: &ActionArgs, job: &JobListStub) -> Result<JobAction, CommandError> {
    let call = client.get(format!("/v1/job/{}/actions", escape(&job.id)));
    let all: Option<Vec<JobAction>> = (call.namespace(lookup::namespace_of(job)).read())
        .context("Error retrieving the job's actions")?;
    let is = |wanted: &Option<String>, name: &String| wanted.as_ref().is_none_or(|w| w == name);
    let mut found = all.unwrap_or_default();
    found.retain(|action| {
        action.name == args.action
            && is(&args.group, &action.task_group_name)
            && is(&args.task, &action.task_name)
    });
    match found.len() {
        0 => Err(CommandError::new(format!(
            "Job \"{}\" has no action \"{}\"",
            job.id, args.action
        ))),
        1 => Ok(found.remove(0)),
        _ => Err(CommandError::new(format!(
            "Several tasks have an action \"{}\": select one with -group and -task",
            args.action
        ))),
    }
}

/// A running allocation of a group.
fn running(client: &Client, job: &JobListStub, group: &str) -> Result<String, CommandError> {
    let call = client.get(format!("/v1/job/{}/allocations", escape(&job.id)));
    let all: Option<Vec<AllocListStub>> = (call.namespace(lookup::namespace_of(job)).read())
        .context("Error retrieving allocations")?;
    let mut all = all.into_iter().flatten();
    let found = all.find(|a| a.task_group == group && a.client_status == "running");
    found.map(|alloc| alloc.id).ok_or_else(|| {
        CommandError::new(format!(
            "No allocation of group \"{group}\" of job \"{}\" is running",
            job.id
        ))
    })
}
