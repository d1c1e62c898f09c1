//! `alloc signal`

use super::target;
use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandResult, ErrorContext, OK};
use crate::lookup;
use tumen_dto::client::AllocSignalRequest;

/// Send a signal to an allocation's tasks
#[derive(Debug, clap::Args)]
pub struct SignalArgs {
    /// Id or prefix of the allocation
    allocation: String,
    /// Signal only this task; -task does the same
    #[arg(value_name = "TASK")]
    task_argument: Option<String>,
    /// Signal to send
    #[arg(long = "s", value_name = "SIGNAL", default_value = "SIGKILL")]
    signal: String,
    /// Signal only this task
    #[arg(long, value_name = "NAME")]
    task: Option<String>,
    /// Accepted for compatibility; has no effect
    #[arg(long = "verbose")]
    _verbose: bool,
    #[command(flatten)]
    general: GeneralFlags,
}

pub fn signal(ctx: &mut Ctx, args: &SignalArgs) -> CommandResult {
    let task = args.task_argument.as_ref().or(args.task.as_ref());
    let client = ctx.client(&args.general)?;
    let alloc = lookup::alloc(ctx, &client, &args.allocation)?;
    let request = AllocSignalRequest {
        signal: args.signal.clone(),
        task: target::optional_task(&alloc, task)?,
    };
    let call = client.put_json(
        format!("/v1/client/allocation/{}/signal", alloc.id),
        &request,
    );
    call.namespace(&alloc.namespace)
        .send()
        .context("Error signalling allocation")?;
    Ok(OK)
}
