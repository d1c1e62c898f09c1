//! Selects the allocation and the task that a command works on.

use crate::context::Ctx;
use crate::error::{CommandError, ErrorContext};
use crate::http_client::{Client, escape};
use crate::{format, lookup};
use tumen_dto::alloc::{AllocListStub, Allocation};

/// The flags that select an allocation.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct TargetFlags {
    /// Treat the argument as a job and use one of its allocations, preferably a running one
    #[arg(long)]
    pub job: bool,
    /// With -job: use an allocation of this group
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
}

/// The allocation with the id or prefix `name`; with `-job`, an allocation of that job.
pub fn alloc(
    ctx: &Ctx,
    flags: &TargetFlags,
    client: &Client,
    name: &str,
) -> Result<Allocation, CommandError> {
    if !flags.job {
        return lookup::alloc(ctx, client, name);
    }
    let job = lookup::job(ctx, client, name)?;
    let call = client.get(format!("/v1/job/{}/allocations", escape(&job.id)));
    let all: Option<Vec<AllocListStub>> = (call.namespace(lookup::namespace_of(&job)).read())
        .context("Error retrieving allocations")?;
    let mut all = all.unwrap_or_default();
    let group = flags.group.as_ref();
    all.retain(|a| group.is_none_or(|g| a.task_group == *g));
    let running = all.iter().find(|a| a.client_status == "running");
    let Some(chosen) = running.or(all.first()) else {
        let of = group.map_or(String::new(), |g| format!(" in group \"{g}\""));
        return Err(CommandError::new(format!(
            "No allocations for job \"{}\"{of} exist",
            job.id
        )));
    };
    lookup::read_alloc(client, &chosen.id, name)
}

/// The names of the allocation's tasks, in the order of the job.
pub fn tasks(alloc: &Allocation) -> Vec<String> {
    let groups = lookup::job_of(alloc).groups.into_iter().flatten();
    let mut groups = groups.filter(|g| g.name.as_ref() == Some(&alloc.task_group));
    let tasks = groups.next().and_then(|group| group.tasks);
    tasks.into_iter().flatten().filter_map(|t| t.name).collect()
}

/// The task with this name; without a name, an empty string, which selects all tasks.
pub fn optional_task(alloc: &Allocation, name: Option<&String>) -> Result<String, CommandError> {
    match name {
        Some(name) => task(alloc, Some(name)),
        None => Ok(String::new()),
    }
}

/// The task with this name, or the only one if no name is given.
pub fn task(alloc: &Allocation, named: Option<&str>) -> Result<String, CommandError> {
    let tasks = tasks(alloc);
    match (named, tasks.as_slice()) {
        (Some(name), all) if all.iter().any(|t| t == name) => Ok(name.to_owned()),
        (Some(name), all) => Err(CommandError::new(format!(
            "Could not find task named: {name}, found:\n{}",
            all.join("\n")
        ))),
        (None, [one]) => Ok(one.clone()),
        (None, all) => {
            let list: Vec<String> = all.iter().map(|t| format!("  * {t}")).collect();
            let id = format::id(&alloc.id, false);
            Err(CommandError::new(format!(
                "Allocation \"{id}\" is running the following tasks:\n{}\n\nPlease specify the task.",
                list.join("\n")
            )))
        }
    }
}
