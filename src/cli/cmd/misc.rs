//! `version`, `ui` and `system …`

use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext, OK};
use crate::http_client::escape;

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
        tumen_agent::revision::get()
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
