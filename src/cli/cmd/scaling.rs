//! `scaling policy …`

use std::collections::BTreeMap;

use serde_json::Value;

use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext, OK};
use crate::format;
use crate::json::{self, FormatFlags};
use crate::output::{Pairs, section, table};
use tumen_dto::jobs::ScalingPolicyStub;

const LISTING: &str = "Error listing scaling policies";
const QUERY: &str = "Error querying scaling policy";

commands! {
    /// `scaling …`
    Command {
        /// Inspect the scaling policies of jobs
        #[command(subcommand)]
        Policy(PolicyCommand) => PolicyCommand::run,
    }
}

commands! {
    /// `scaling policy …`
    PolicyCommand {
        List(ListArgs) => list,
        Info(InfoArgs) => info,
    }
}

/// List scaling policies
#[derive(Debug, clap::Args)]
pub struct ListArgs {
    /// Only those of this job
    #[arg(long, value_name = "JOB")]
    job: Option<String>,
    /// Only those of this type
    #[arg(long = "type", value_name = "TYPE")]
    kind: Option<String>,
    /// Print full ids
    #[arg(long)]
    verbose: bool,
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    general: GeneralFlags,
}

/// Show a scaling policy
#[derive(Debug, clap::Args)]
pub struct InfoArgs {
    /// Id or prefix of the policy
    policy: String,
    /// Print the full id
    #[arg(long)]
    verbose: bool,
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    general: GeneralFlags,
}

/// `Namespace:default,Job:web,Group:app`
fn target(target: &BTreeMap<String, String>) -> String {
    let keys = ["Namespace", "Job", "Group", "Task"];
    let parts = keys
        .iter()
        .filter_map(|key| Some(format!("{key}:{}", target.get(*key)?)));
    parts.collect::<Vec<_>>().join(",")
}

fn list(ctx: &mut Ctx, args: &ListArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let call = client
        .get("/v1/scaling/policies")
        .query_opt("job", args.job.as_ref())
        .query_opt("type", args.kind.as_ref());
    let response = call.send().context(LISTING)?;
    if let Some(done) = ctx.print_formatted(&args.format, || response.json().context(LISTING)) {
        return done;
    }
    let found: Option<Vec<ScalingPolicyStub>> = response.json().context(LISTING)?;
    let mut rows = table(["ID", "Enabled", "Type", "Target"]);
    for policy in found.unwrap_or_default() {
        rows.row([
            format::id(&policy.id, args.verbose),
            policy.enabled.to_string(),
            policy.kind,
            target(&policy.target),
        ]);
    }
    let text = if rows.is_empty() {
        "No policies found".to_owned()
    } else {
        rows.render()
    };
    ctx.println(text);
    Ok(OK)
}

fn info(ctx: &mut Ctx, args: &InfoArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let all: Option<Vec<ScalingPolicyStub>> =
        client.get("/v1/scaling/policies").read().context(QUERY)?;
    let mut found = all.unwrap_or_default();
    found.retain(|policy| policy.id.starts_with(&args.policy));
    let prefix = &args.policy;
    let id = match found.as_slice() {
        [one] => &one.id,
        [] => {
            return Err(CommandError::new(format!(
                "{QUERY}: no scaling policies with prefix or ID \"{prefix}\" found"
            )));
        }
        _ => {
            return Err(CommandError::new(format!(
                "{QUERY}: several scaling policies have the prefix \"{prefix}\""
            )));
        }
    };
    let response = client
        .get(format!("/v1/scaling/policy/{id}"))
        .send()
        .context(QUERY)?;
    if let Some(done) = ctx.print_formatted(&args.format, || response.json().context(QUERY)) {
        return done;
    }
    let policy: Value = response.json().context(QUERY)?;
    let target_of = serde_json::from_value(policy["Target"].clone()).unwrap_or_default();
    let pairs = Pairs::new()
        .with("ID", format::id(id, args.verbose))
        .with("Enabled", policy["Enabled"].to_string())
        .with("Target", target(&target_of))
        .with("Min", policy["Min"].to_string())
        .with("Max", policy["Max"].to_string());
    ctx.println(pairs.render());
    ctx.println(section("Policy", &json::pretty(&policy["Policy"])));
    Ok(OK)
}
