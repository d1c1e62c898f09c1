//! `job dispatch`

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext, OK};
use crate::http_client::escape;
use crate::monitor::{self, MonitorFlags};
use crate::output::Pairs;
use crate::{format, hint, lookup, values};
use tumen_dto::jobs::{JobDispatchRequest, JobDispatchResponse};

/// Run a parameterized job
///
/// Creates a job with the payload and the metadata of this dispatch.
#[derive(Debug, clap::Args)]
pub struct DispatchArgs {
    /// Id or prefix of the parameterized job
    job: String,
    /// File with the payload; `-` reads standard input
    payload: Option<String>,
    /// Metadata of the new job; repeat it for several keys
    #[arg(long, value_name = "KEY=VALUE")]
    meta: Vec<String>,
    /// Create no further job if one was dispatched with the same token
    #[arg(long, value_name = "TOKEN")]
    idempotency_token: Option<String>,
    /// Text to include in the id of the new job
    #[arg(long, value_name = "TEXT")]
    id_prefix_template: Option<String>,
    /// Priority of the new job [default: that of the parameterized job]
    #[arg(long, value_name = "PRIORITY", value_parser = values::number::<i64>)]
    priority: Option<i64>,
    /// Wait until the new job has ended; exit with 1 if it failed
    #[arg(long, conflicts_with = "detach")]
    wait: bool,
    /// Accepted for compatibility; has no effect
    #[arg(long = "ui")]
    _ui: bool,
    #[command(flatten)]
    monitor: MonitorFlags,
    #[command(flatten)]
    general: GeneralFlags,
}

pub fn dispatch(ctx: &mut Ctx, args: &DispatchArgs) -> CommandResult {
    let meta = meta(&args.meta)?;
    let payload = payload(ctx, args.payload.as_deref())?;
    let client = ctx.client(&args.general)?;
    let is_parameterized = |job: &tumen_dto::jobs::JobListStub| job.parameterized_job;
    let job = lookup::job_of_kind(ctx, &client, &args.job, "parameterized ", is_parameterized)?;
    let request = JobDispatchRequest {
        id_prefix_template: args.id_prefix_template.clone().unwrap_or_default(),
        job_id: job.id.clone(),
        meta,
        payload: (!payload.is_empty()).then(|| STANDARD.encode(payload)),
        priority: args.priority.unwrap_or(0),
    };
    let call = client
        .put_json(format!("/v1/job/{}/dispatch", escape(&job.id)), &request)
        .namespace(lookup::namespace_of(&job))
        .query_opt("idempotency_token", args.idempotency_token.as_ref());
    let response: JobDispatchResponse = call.read().context("Failed to dispatch job")?;
    let mut pairs = Pairs::new();
    pairs.add("Dispatched Job ID", &response.dispatched_job_id);
    if !response.eval_id.is_empty() {
        let id = format::id(&response.eval_id, args.monitor.verbose);
        pairs.add("Evaluation ID", id);
    }
    ctx.println(pairs.render());
    let (id, namespace) = (&response.dispatched_job_id, lookup::namespace_of(&job));
    let mut code = OK;
    if !args.monitor.detach && !response.eval_id.is_empty() {
        ctx.println("");
        code = monitor::evaluation(ctx, &client, &response.eval_id, args.monitor.verbose)?;
    }
    if args.wait {
        code = monitor::job_end(ctx, &client, id, namespace, args.monitor.verbose)?;
    }
    if args.monitor.detach || response.eval_id.is_empty() {
        return Ok(code);
    }
    let page = hint::job_path(id, namespace);
    hint::show(ctx, &client, "View this job", &page);
    Ok(code)
}

fn meta(pairs: &[String]) -> Result<BTreeMap<String, String>, CommandError> {
    let pair = |text: &String| match text.split_once('=') {
        Some((key, value)) => Ok((key.to_owned(), value.to_owned())),
        None => Err(CommandError::new(format!(
            "Error parsing meta value: {text:?} is not KEY=VALUE"
        ))),
    };
    pairs.iter().map(pair).collect()
}

/// Reads the payload as it is: it may be binary.
fn payload(ctx: &mut Ctx, path: Option<&str>) -> Result<Vec<u8>, CommandError> {
    let read = match path {
        None => return Ok(Vec::new()),
        Some("-") => {
            let mut bytes = Vec::new();
            std::io::Read::read_to_end(&mut ctx.input, &mut bytes).map(|_| bytes)
        }
        Some(path) => std::fs::read(path),
    };
    read.map_err(|error| CommandError::new(format!("Error reading input data: {error}")))
}
