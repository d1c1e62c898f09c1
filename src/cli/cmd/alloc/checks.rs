//! `alloc checks`

use std::collections::BTreeMap;

use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandResult, ErrorContext, OK};
use crate::json::FormatFlags;
use crate::output::Pairs;
use crate::{format, lookup};
use tumen_dto::client::CheckQueryResult;

/// Show the health checks of an allocation's services
#[derive(Debug, clap::Args)]
pub struct ChecksArgs {
    /// Id or prefix of the allocation
    allocation: String,
    /// Accepted for compatibility; has no effect
    #[arg(long = "verbose")]
    _verbose: bool,
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    general: GeneralFlags,
}

pub fn checks(ctx: &mut Ctx, args: &ChecksArgs) -> CommandResult {
    const ATTEMPT: &str = "Error querying service checks";
    let client = ctx.client(&args.general)?;
    let alloc = lookup::alloc(ctx, &client, &args.allocation)?;
    let call = client.get(format!("/v1/client/allocation/{}/checks", alloc.id));
    let response = call.namespace(&alloc.namespace).send().context(ATTEMPT)?;
    if let Some(done) = ctx.print_formatted(&args.format, || response.json().context(ATTEMPT)) {
        return done;
    }
    let found: Option<BTreeMap<String, CheckQueryResult>> = response.json().context(ATTEMPT)?;
    let found = found.unwrap_or_default();
    ctx.println(format!("Status of {} Nomad Service Checks\n", found.len()));
    for check in found.values() {
        let text = check_block(ctx, check);
        ctx.println(format!("{text}\n"));
    }
    Ok(OK)
}

fn check_block(ctx: &Ctx, check: &CheckQueryResult) -> String {
    let mut pairs = Pairs::new()
        .with("ID", &check.id)
        .with("Name", &check.check)
        .with("Group", &check.group)
        .with(
            "Task",
            if check.task.is_empty() {
                "(group)"
            } else {
                &check.task
            },
        )
        .with("Service", &check.service)
        .with("Status", &check.status);
    if check.status_code > 0 {
        pairs.add("StatusCode", check.status_code.to_string());
    }
    pairs.add("Mode", &check.mode);
    pairs.add("Timestamp", ctx.time(check.timestamp * format::SECOND));
    pairs.add("Output", &check.output);
    pairs.render_wide()
}
