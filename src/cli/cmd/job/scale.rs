//! `job scale` and `job scaling-events`

use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext, OK};
use crate::http_client::escape;
use crate::monitor::{self, MonitorFlags};
use crate::output::table;
use crate::{lookup, values};
use tumen_admission::draft::JobDraft;
use tumen_dto::jobs::{JobRegisterResponse, JobScaleRequest, JobScaleStatus};

/// Change the count of a task group
#[derive(Debug, clap::Args)]
#[command(override_usage = "tumen job scale [OPTIONS] <JOB> [<GROUP>] <COUNT>")]
pub struct ScaleArgs {
    /// Id or prefix of the job
    job: String,
    /// The group, unless the job has only one, and the new count
    #[arg(required = true, num_args = 1..=2, value_names = ["GROUP", "COUNT"])]
    group_and_count: Vec<String>,
    /// Scale only if the job's modify index has this value
    #[arg(long, value_name = "INDEX", value_parser = values::number::<u64>)]
    check_index: Option<u64>,
    #[command(flatten)]
    monitor: MonitorFlags,
    #[command(flatten)]
    general: GeneralFlags,
}

pub fn scale(ctx: &mut Ctx, args: &ScaleArgs) -> CommandResult {
    let (count, group) = args
        .group_and_count
        .split_last()
        .expect("clap requires one");
    let count: i64 = count.parse().map_err(|_| {
        CommandError::new(format!(
            "Failed to convert count string to int: \"{count}\" is not an integer"
        ))
    })?;
    let client = ctx.client(&args.general)?;
    let (stub, job): (_, JobDraft) = lookup::read_job(ctx, &client, &args.job)?;
    let names = job.groups.into_iter().flatten().filter_map(|g| g.name);
    let names: Vec<String> = names.collect();
    let group = match (group, names.as_slice()) {
        ([name], all) if all.contains(name) => name,
        ([name, ..], _) => {
            return Err(CommandError::new(format!(
                "Group {name} not found within job"
            )));
        }
        ([], [one]) => one,
        ([], _) => return Err(CommandError::new("Group name required")),
    };
    let request = JobScaleRequest {
        count: Some(count),
        target: [
            ("Job".to_owned(), stub.id.clone()),
            ("Group".to_owned(), group.clone()),
        ]
        .into(),
        message: "submitted using the Tumen CLI".to_owned(),
        job_modify_index: args.check_index.unwrap_or(0),
        ..JobScaleRequest::default()
    };
    let call = client.put_json(format!("/v1/job/{}/scale", escape(&stub.id)), &request);
    let response: JobRegisterResponse = (call.namespace(lookup::namespace_of(&stub)).read())
        .context("Error submitting scaling request")?;
    super::run::print_warnings(ctx, &response.warnings);
    if args.monitor.detach || response.eval_id.is_empty() {
        ctx.println("Job scale successful");
        ctx.println(format!("Evaluation ID: {}", response.eval_id));
        return Ok(OK);
    }
    monitor::evaluation(ctx, &client, &response.eval_id, args.monitor.verbose)
}

/// List a job's scaling events
#[derive(Debug, clap::Args)]
pub struct EventsArgs {
    /// Id or prefix of the job
    job: String,
    /// Print full ids and more columns
    #[arg(long)]
    verbose: bool,
    #[command(flatten)]
    general: GeneralFlags,
}

pub fn events(ctx: &mut Ctx, args: &EventsArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let job = lookup::job(ctx, &client, &args.job)?;
    let call = client.get(format!("/v1/job/{}/scale", escape(&job.id)));
    let status: JobScaleStatus = (call.namespace(lookup::namespace_of(&job)).read())
        .context("Error listing scaling events")?;
    let mut head = vec!["Task Group", "Count", "PrevCount"];
    if args.verbose {
        head.extend(["Error", "Message", "Eval ID"]);
    }
    head.push("Date");
    let mut rows = table(head);
    for (group, state) in &status.task_groups {
        for event in &state.events {
            let mut cells = vec![
                group.clone(),
                event.count.map(|n| n.to_string()).unwrap_or_default(),
                event.previous_count.to_string(),
            ];
            if args.verbose {
                let eval = event.eval_id.clone().unwrap_or_default();
                cells.extend([event.error.to_string(), event.message.clone(), eval]);
            }
            cells.push(ctx.time(event.time));
            rows.row(cells);
        }
    }
    let text = if rows.is_empty() {
        "No events found".to_owned()
    } else {
        rows.render()
    };
    ctx.println(text);
    Ok(OK)
}
