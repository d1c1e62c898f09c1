//! `deployment …`

use std::time::{Duration, Instant};

use crate::api_config::GeneralFlags;
use crate::cmd::job::{self, StatusFlags};
use crate::context::Ctx;
use crate::error::{CommandResult, ErrorContext, OK};
use crate::http_client::{Client, Response, escape};
use crate::json::FormatFlags;
use crate::monitor::{self, MonitorFlags};
use crate::{format, hint, lookup, show, values};
use tumen_dto::deployment::{Deployment, DeploymentPauseRequest, DeploymentUpdateResponse};

commands! {
    /// `deployment …`
    Command {
        List(ListArgs) => list,
        Status(StatusArgs) => status,
        Promote(PromoteArgs) => promote,
        /// Mark a deployment as failed
        Fail(UpdateArgs) => fail,
        /// Pause a deployment
        Pause(UpdateArgs) => pause,
        /// Resume a paused deployment, or start a pending one
        Resume(UpdateArgs) => resume,
        /// Complete a multiregion deployment that waits for other regions
        Unblock(UpdateArgs) => unblock,
    }
}

/// List deployments
#[derive(Debug, clap::Args)]
pub struct ListArgs {
    /// Filter expression, such as 'Status == "running"'
    #[arg(long, value_name = "EXPRESSION")]
    filter: Option<String>,
    /// Print full ids
    #[arg(long)]
    verbose: bool,
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    general: GeneralFlags,
}

/// Show a deployment, or list all
#[derive(Debug, Default, clap::Args)]
pub struct StatusArgs {
    /// Id or prefix of the deployment
    deployment: Option<String>,
    /// Monitor the deployment until it has ended
    #[arg(long)]
    monitor: bool,
    /// With -monitor: how long to wait between updates [default: 2s]
    #[arg(long, value_name = "DURATION", value_parser = values::nanos)]
    wait: Option<i64>,
    /// Accepted for compatibility; has no effect
    #[arg(long = "ui")]
    _ui: bool,
    /// Print full ids
    #[arg(long)]
    verbose: bool,
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    general: GeneralFlags,
}

impl StatusArgs {
    /// The arguments with which `tumen status` shows a deployment.
    pub fn new(id: String, flags: &StatusFlags) -> Self {
        Self {
            deployment: Some(id),
            verbose: flags.verbose,
            format: flags.format.clone(),
            general: flags.general.clone(),
            ..Self::default()
        }
    }
}

/// Promote a deployment's canaries
#[derive(Debug, clap::Args)]
pub struct PromoteArgs {
    /// Id or prefix of the deployment
    deployment: String,
    /// Promote only this group; may be repeated
    #[arg(long, value_name = "NAME")]
    group: Vec<String>,
    #[command(flatten)]
    monitor: MonitorFlags,
    #[command(flatten)]
    general: GeneralFlags,
}

#[derive(Debug, clap::Args)]
pub struct UpdateArgs {
    /// Id or prefix of the deployment
    deployment: String,
    #[command(flatten)]
    monitor: MonitorFlags,
    #[command(flatten)]
    general: GeneralFlags,
}

fn list(ctx: &mut Ctx, args: &ListArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let filter = args.filter.as_deref();
    print_all(ctx, &client, filter, &args.format, args.verbose)
}

fn print_all(
    ctx: &mut Ctx,
    client: &Client,
    filter: Option<&str>,
    format: &FormatFlags,
    verbose: bool,
) -> CommandResult {
    const ATTEMPT: &str = "Error retrieving deployments";
    let call = client.get("/v1/deployments").query_opt("filter", filter);
    let response = call
        .send()
        .and_then(Response::newest_first)
        .context(ATTEMPT)?;
    if let Some(done) = ctx.print_formatted(format, || response.json().context(ATTEMPT)) {
        return done;
    }
    let found: Option<Vec<Deployment>> = response.json().context(ATTEMPT)?;
    ctx.println(show::deployment::list(&found.unwrap_or_default(), verbose));
    Ok(OK)
}

pub fn status(ctx: &mut Ctx, args: &StatusArgs) -> CommandResult {
    const ATTEMPT: &str = "Error retrieving deployment";
    let client = ctx.client(&args.general)?;
    let verbose = args.verbose;
    let Some(id) = &args.deployment else {
        return print_all(ctx, &client, None, &args.format, verbose);
    };
    let found = lookup::deployment(&client, id)?;
    let response = client
        .get(format!("/v1/deployment/{}", found.id))
        .send()
        .context(ATTEMPT)?;
    if let Some(done) = ctx.print_formatted(&args.format, || response.json().context(ATTEMPT)) {
        return done;
    }
    let page = format!("/ui/jobs/{}/deployments", escape(&found.job_id));
    if args.monitor {
        let now = ctx.time(ctx.now());
        ctx.println(format!(
            "{now}: Monitoring deployment \"{}\"",
            format::id(&found.id, verbose)
        ));
        hint::show(ctx, &client, "View all deployments for this job", &page);
        ctx.err.println("");
        let wait = args.wait.unwrap_or(2 * format::SECOND);
        return watch(ctx, &client, &found.id, wait, verbose);
    }
    let deployment: Deployment = response.json().context(ATTEMPT)?;
    let text = show::deployment::block(&deployment, verbose, &ctx.zone);
    ctx.println(text);
    hint::show(ctx, &client, "View all deployments for this job", &page);
    Ok(OK)
}

/// Prints every update of the deployment until it has ended.
fn watch(ctx: &mut Ctx, client: &Client, id: &str, wait: i64, verbose: bool) -> CommandResult {
    let attempt = "Error fetching deployment";
    let wait = Duration::from_nanos(u64::try_from(wait).unwrap_or(0));
    if ctx.stdout_is_terminal {
        return monitor::deployment::monitor(ctx, client, id, verbose);
    }
    let mut index = 1;
    loop {
        let started = Instant::now();
        let call = client
            .get(format!("/v1/deployment/{id}"))
            .blocking(index, wait);
        let response = call.send().context(attempt)?;
        let deployment: Deployment = response.json().context(attempt)?;
        let text = monitor::deployment::text(ctx, client, &deployment, verbose)?;
        ctx.println(format!("\n{text}"));
        if monitor::deployment::has_ended(&deployment.status) {
            return Ok(u8::from(deployment.status != "successful"));
        }
        if ctx.out.failed.is_some() {
            return Ok(OK); // standard output was closed
        }
        if response.index <= index && started.elapsed() < wait {
            client.sleep(wait - started.elapsed());
        }
        index = response.index;
    }
}

fn promote(ctx: &mut Ctx, args: &PromoteArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let found = lookup::deployment(&client, &args.deployment)?;
    let response = job::promote_deployment(&client, &found.id, &args.group);
    let response = response.context("Error promoting deployment")?;
    monitor::evaluation_or_id(ctx, &args.monitor, &client, &response.eval_id)
}

fn fail(ctx: &mut Ctx, args: &UpdateArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let found = lookup::deployment(&client, &args.deployment)?;
    let call = client.put(format!("/v1/deployment/fail/{}", found.id));
    let response: DeploymentUpdateResponse = call.read().context("Error failing deployment")?;
    let reverted = response.reverted_job_version;
    let reverted = reverted
        .map(|v| format!(". Auto-reverted to job version {v}."))
        .unwrap_or_default();
    ctx.println(format!("Deployment \"{}\" failed{reverted}", found.id));
    follow(ctx, &args.monitor, &client, &response.eval_id)
}

fn unblock(ctx: &mut Ctx, args: &UpdateArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let found = lookup::deployment(&client, &args.deployment)?;
    let call = client.put(format!("/v1/deployment/unblock/{}", found.id));
    call.send().context("Error unblocking deployment")?;
    ctx.println(format!("Deployment \"{}\" unblocked", found.id));
    Ok(OK)
}

fn follow(ctx: &mut Ctx, flags: &MonitorFlags, client: &Client, eval: &str) -> CommandResult {
    if !eval.is_empty() && !flags.detach {
        ctx.println("");
    }
    monitor::evaluation_or_id(ctx, flags, client, eval)
}

fn pause(ctx: &mut Ctx, args: &UpdateArgs) -> CommandResult {
    set_paused(ctx, args, true)
}

fn resume(ctx: &mut Ctx, args: &UpdateArgs) -> CommandResult {
    set_paused(ctx, args, false)
}

fn set_paused(ctx: &mut Ctx, args: &UpdateArgs, pause: bool) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let found = lookup::deployment(&client, &args.deployment)?;
    let request = DeploymentPauseRequest {
        deployment_id: found.id.clone(),
        pause,
    };
    let (doing, done) = if pause {
        ("pausing", "paused")
    } else {
        ("resuming", "resumed")
    };
    let call = client.put_json(format!("/v1/deployment/pause/{}", found.id), &request);
    let response: DeploymentUpdateResponse =
        call.read().context(&format!("Error {doing} deployment"))?;
    ctx.println(format!("Deployment \"{}\" {done}", found.id));
    follow(ctx, &args.monitor, &client, &response.eval_id)
}
