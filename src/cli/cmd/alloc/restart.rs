//! `alloc restart`

use super::target;
use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, OK};
use crate::lookup;
use tumen_dto::client::AllocRestartRequest;

/// Restart an allocation's tasks in place
#[derive(Debug, clap::Args)]
pub struct RestartArgs {
    /// Id or prefix of the allocation
    allocation: String,
    /// Restart only this task; -task does the same
    #[arg(value_name = "TASK")]
    task_argument: Option<String>,
    /// Restart all tasks; fails if one of them has ended
    #[arg(long)]
    all_tasks: bool,
    /// Restart only this task
    #[arg(long, value_name = "NAME")]
    task: Option<String>,
    /// Accepted for compatibility; has no effect
    #[arg(long = "verbose")]
    _verbose: bool,
    #[command(flatten)]
    general: GeneralFlags,
}

pub fn restart(ctx: &mut Ctx, args: &RestartArgs) -> CommandResult {
    let task = args.task_argument.as_ref().or(args.task.as_ref());
    if args.all_tasks && task.is_some() {
        return Err(CommandError::new(
            "The -all-tasks option is not allowed when restarting a specific task.",
        ));
    }
    let client = ctx.client(&args.general)?;
    let alloc = lookup::alloc(ctx, &client, &args.allocation)?;
    let request = AllocRestartRequest {
        all_tasks: args.all_tasks,
        task_name: target::optional_task(&alloc, task)?,
    };
    let call = client.put_json(
        format!("/v1/client/allocation/{}/restart", alloc.id),
        &request,
    );
    match call.namespace(&alloc.namespace).send() {
        Ok(_) => Ok(OK),
        Err(error) => Err(CommandError::new(format!(
            "Failed to restart allocation:\n\n{error}"
        ))),
    }
}
