//! `version`, `ui`, `monitor` and `system …`

use crate::cli::api_config::GeneralFlags;
use crate::cli::context::Ctx;
use crate::cli::error::{CommandError, CommandResult, ErrorContext, OK};
use crate::cli::http_client::escape;
use crate::cli::lookup;

commands! {
    /// `system …`
    SystemCommand {
        Gc(GcArgs) => gc,
        /// Accepted for compatibility
        #[command(subcommand)]
        Reconcile(ReconcileCommand) => ReconcileCommand::run,
    }
}

commands! {
    /// `system reconcile …`
    ReconcileCommand {
        Summaries(SummariesArgs) => summaries,
    }
}

/// Print the version
#[derive(Debug, clap::Args)]
pub struct VersionArgs {}

pub fn version(ctx: &mut Ctx, _: &VersionArgs) -> CommandResult {
    ctx.println(format!(
        "Tumen v{}\nRevision {}",
        env!("CARGO_PKG_VERSION"),
        env!("TUMEN_REVISION")
    ));
    Ok(OK)
}

/// Print the URL of the web UI
#[derive(Debug, clap::Args)]
pub struct UiArgs {
    /// Print the URL of this job's page
    job: Option<String>,
    /// Accepted for compatibility; the URL is always printed
    #[arg(long = "show-url")]
    _show_url: bool,
    /// Not supported: sign in on the page
    #[arg(long)]
    authenticate: bool,
    #[command(flatten)]
    general: GeneralFlags,
}

pub fn ui(ctx: &mut Ctx, args: &UiArgs) -> CommandResult {
    if args.authenticate {
        return Err(CommandError::new(
            "The option -authenticate is not supported: sign in on the page.",
        ));
    }
    let web = ctx.client(&args.general)?.config.url();
    let url = match &args.job {
        None => web,
        Some(job) => format!("{web}/ui/jobs/{}", escape(job)),
    };
    ctx.println(format!("URL for web UI: {url}"));
    Ok(OK)
}

/// Remove ended jobs, evaluations, allocations and nodes
#[derive(Debug, clap::Args)]
pub struct GcArgs {
    #[command(flatten)]
    general: GeneralFlags,
}

fn gc(ctx: &mut Ctx, args: &GcArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    client
        .put("/v1/system/gc")
        .send()
        .context("Error running system garbage-collection")?;
    Ok(OK)
}

/// Accepted for compatibility
///
/// The summaries of jobs are computed whenever they are read, so they need no repair.
#[derive(Debug, clap::Args)]
pub struct SummariesArgs {
    #[command(flatten)]
    general: GeneralFlags,
}

fn summaries(ctx: &mut Ctx, args: &SummariesArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    client
        .put("/v1/system/reconcile/summaries")
        .send()
        .context("Error running system summary reconciliation")?;
    Ok(OK)
}

/// Stream the log of an agent
///
/// Runs until it is interrupted.
#[derive(Debug, clap::Args)]
pub struct MonitorArgs {
    /// Lowest level to show: trace, debug, info, warn or error
    #[arg(long, value_name = "LEVEL", default_value = "info")]
    log_level: String,
    /// Show the log of the client with this name or node id
    #[arg(long, value_name = "NODE")]
    node_id: Option<String>,
    /// Show the log of the server with this name or id
    #[arg(long, value_name = "SERVER")]
    server_id: Option<String>,
    /// Print JSON
    #[arg(long)]
    json: bool,
    /// Accepted for compatibility; has no effect
    #[arg(long = "log-include-location")]
    _log_include_location: bool,
    #[command(flatten)]
    general: GeneralFlags,
}

pub fn monitor(ctx: &mut Ctx, args: &MonitorArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let is_prefix =
        |id: &str| id.len() < 36 && id.chars().all(|c| c.is_ascii_hexdigit() || c == '-');
    // A name such as `c1` looks like the beginning of an id, too.
    let node = args
        .node_id
        .as_ref()
        .filter(|id| id.len() >= 8 && is_prefix(id));
    let node = node
        .and_then(|prefix| lookup::node(&client, prefix, "").ok())
        .map(|node| node.id);
    let call = client
        .get("/v1/agent/monitor")
        .query("log_level", &args.log_level)
        .query("log_json", args.json)
        .query("plain", true)
        .query_opt("node_id", node.or(args.node_id.clone()))
        .query_opt("server_id", args.server_id.as_ref());
    call.copy_to(&mut ctx.out).map_err(|error| {
        CommandError::new(format!(
            "==> Error starting monitor: {error}\n==> For additional help try 'tumen monitor -help'"
        ))
    })?;
    Ok(OK)
}
