//! `operator scheduler …`

use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext, OK};
use crate::json::FormatFlags;
use crate::output::Pairs;
use crate::values;
use tumen_dto::operator::{SchedulerConfigurationResponse, SchedulerSetResponse};

const PATH: &str = "/v1/operator/scheduler/configuration";

commands! {
    /// `operator scheduler …`
    Command {
        GetConfig(GetConfigArgs) => get_config,
        SetConfig(SetConfigArgs) => set_config,
    }
}

/// Show the scheduler's configuration
#[derive(Debug, clap::Args)]
pub struct GetConfigArgs {
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    general: GeneralFlags,
}

/// Change the scheduler's configuration
///
/// Settings without a flag stay as they are.
#[derive(Debug, clap::Args)]
pub struct SetConfigArgs {
    /// Fill nodes one after the other (`binpack`), or evenly (`spread`)
    #[arg(long, value_name = "ALGORITHM")]
    scheduler_algorithm: Option<String>,
    /// Whether tasks may use more memory than they reserve, up to their memory_max
    #[arg(long, require_equals = true)]
    memory_oversubscription: Option<bool>,
    /// Whether to refuse new and changed jobs
    #[arg(long, require_equals = true)]
    reject_job_registration: Option<bool>,
    /// Whether to stop scheduling
    #[arg(long, require_equals = true)]
    pause_eval_broker: Option<bool>,
    /// Whether system jobs may evict less important allocations
    #[arg(long, require_equals = true)]
    preempt_system_scheduler: Option<bool>,
    /// Whether sysbatch jobs may evict less important allocations
    #[arg(long, require_equals = true)]
    preempt_sysbatch_scheduler: Option<bool>,
    /// Whether services may evict less important allocations
    #[arg(long, require_equals = true)]
    preempt_service_scheduler: Option<bool>,
    /// Whether batch jobs may evict less important allocations
    #[arg(long, require_equals = true)]
    preempt_batch_scheduler: Option<bool>,
    /// Must be 0: the scheduler has no such setting
    #[arg(long, value_name = "N", value_parser = values::number::<u64>)]
    node_limit_for_feasibility_checks: Option<u64>,
    /// Change it only if it has not been modified since this index
    #[arg(long, value_name = "INDEX", value_parser = values::number::<u64>)]
    check_index: Option<u64>,
    #[command(flatten)]
    general: GeneralFlags,
}

fn get_config(ctx: &mut Ctx, args: &GetConfigArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let attempt = "Error querying scheduler configuration";
    let response = client.get(PATH).send().context(attempt)?;
    if let Some(done) = ctx.print_formatted(&args.format, || response.json().context(attempt)) {
        return done;
    }
    let found: SchedulerConfigurationResponse = response.json().context(attempt)?;
    let config = found.scheduler_config;
    let preempt = &config.preemption_config;
    let text = Pairs::new()
        .with("Scheduler Algorithm", &config.scheduler_algorithm)
        .with(
            "Memory Oversubscription",
            config.memory_oversubscription_enabled.to_string(),
        )
        .with(
            "Reject Job Registration",
            config.reject_job_registration.to_string(),
        )
        .with("Pause Eval Broker", config.pause_eval_broker.to_string())
        .with(
            "Preemption System Scheduler",
            preempt.system_scheduler_enabled.to_string(),
        )
        .with(
            "Preemption Service Scheduler",
            preempt.service_scheduler_enabled.to_string(),
        )
        .with(
            "Preemption Batch Scheduler",
            preempt.batch_scheduler_enabled.to_string(),
        )
        .with(
            "Preemption SysBatch Scheduler",
            preempt.sys_batch_scheduler_enabled.to_string(),
        )
        .with(
            "Node Limit For Feasibility Checks",
            config.node_limit_for_feasibility_checks.to_string(),
        )
        .with("Modify Index", config.modify_index.to_string())
        .render();
    ctx.println(text);
    Ok(OK)
}

/// Fails if the configuration was changed concurrently.
fn set_config(ctx: &mut Ctx, args: &SetConfigArgs) -> CommandResult {
    if args.node_limit_for_feasibility_checks.unwrap_or(0) != 0 {
        return Err(CommandError::new(
            "The option -node-limit-for-feasibility-checks is not supported: the scheduler has no such setting.",
        ));
    }
    let client = ctx.client(&args.general)?;
    let found: SchedulerConfigurationResponse = client
        .get(PATH)
        .read()
        .context("Error querying scheduler configuration")?;
    let mut config = found.scheduler_config;
    let preempt = &mut config.preemption_config;
    for (field, value) in [
        (
            &mut config.memory_oversubscription_enabled,
            args.memory_oversubscription,
        ),
        (
            &mut config.reject_job_registration,
            args.reject_job_registration,
        ),
        (&mut config.pause_eval_broker, args.pause_eval_broker),
        (
            &mut preempt.system_scheduler_enabled,
            args.preempt_system_scheduler,
        ),
        (
            &mut preempt.sys_batch_scheduler_enabled,
            args.preempt_sysbatch_scheduler,
        ),
        (
            &mut preempt.service_scheduler_enabled,
            args.preempt_service_scheduler,
        ),
        (
            &mut preempt.batch_scheduler_enabled,
            args.preempt_batch_scheduler,
        ),
    ] {
        if let Some(value) = value {
            *field = value;
        }
    }
    if let Some(algorithm) = &args.scheduler_algorithm {
        config.scheduler_algorithm.clone_from(algorithm);
    }
    let index = args.check_index.unwrap_or(config.modify_index);
    let call = client.put_json(PATH, &config).query("cas", index);
    let attempt = "Error setting scheduler configuration";
    let changed: SchedulerSetResponse = call.read().context(attempt)?;
    if !changed.updated {
        return Err(CommandError::new(
            "Configuration could not be atomically updated, please try again",
        ));
    }
    ctx.println("Scheduler configuration updated!");
    Ok(OK)
}
