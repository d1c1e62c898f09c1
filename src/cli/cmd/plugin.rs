//! `plugin …`

use serde_json::Value;

use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext, OK};
use crate::json::{self, FormatFlags};
use crate::output::bold;

commands! {
    /// `plugin …`
    Command {
        Status(StatusArgs) => status,
    }
}

/// List CSI plugins
///
/// CSI is not supported, so a cluster has none. `tumen node status` shows the drivers of a node.
#[derive(Debug, clap::Args)]
pub struct StatusArgs {
    /// Id or prefix of a plugin
    plugin: Option<String>,
    /// Type of the plugins
    #[arg(long = "type", value_name = "TYPE", default_value = "csi", value_parser = ["csi"])]
    kind: String,
    /// Accepted for compatibility; has no effect
    #[arg(long = "short")]
    _short: bool,
    /// Accepted for compatibility; has no effect
    #[arg(long = "verbose")]
    _verbose: bool,
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    general: GeneralFlags,
}

fn status(ctx: &mut Ctx, args: &StatusArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let call = client.get("/v1/plugins").query("type", &args.kind);
    let call = call.query_opt("prefix", args.plugin.as_ref());
    let found: Vec<Value> = call.read().context("Error querying CSI plugins")?;
    if let Some(prefix) = args.plugin.as_ref().filter(|_| found.is_empty()) {
        let text = format!("No plugin(s) with prefix or ID {prefix:?} found");
        return Err(CommandError::new(text));
    }
    if let Some(done) = ctx.print_formatted(&args.format, || Ok(found.clone().into())) {
        return done;
    }
    ctx.println(bold("Container Storage Interface"));
    if found.is_empty() {
        ctx.err.println("No CSI plugins");
    } else {
        ctx.println(json::pretty(&found));
    }
    Ok(OK)
}
