//! The page with the logs of all instances of a job.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use maud::{Markup, html};

use super::format::bytes;
use super::logs::lines::LINES_MAX;
use super::logs::merged::{Selection, TaskLog};
use super::logs::search::Search;
use super::{Command, PageError, PageRequest, Source, View, job, logs};
use tumen_model::{Allocation, Capability, Job, Purpose};
use tumen_rpc::{Query, read};

/// The logs of so many tasks are shown. Each needs two streams from its client.
const TASKS_MAX: usize = 50;

/// So many of the newest instances that have ended are included, since they tell why.
const ENDED_MAX: usize = 5;

/// `/ui/logs/<id>@<namespace>?q=&since=&until=&task=&log=`
pub(crate) async fn job_logs(
    source: &Source,
    address: &str,
    request: &PageRequest,
) -> Result<View, PageError> {
    let job = job::find(source, address).await?;
    let mut allocs = source.read(read::job_allocs(job.key())).await?.value;
    allocs.retain(|alloc| alloc.belongs_to(&job));
    let mut tasks = started_tasks(allocs, request.text("task"));
    let all = tasks.len();
    tasks.truncate(TASKS_MAX);
    let logs = logs_of(source, &job, tasks, request.text("log")).await?;
    let view = View::new("jobs", format!("Logs of {}", job.spec.id))
        .part("head", job::heading(&job, html! {}, "Logs"))
        .part("search", form(&job, request));
    let range = (request.text("since"), request.text("until"));
    let selection = match Search::parse(request.text("q"), range, source.now()) {
        Ok(search) => Selection { logs, search },
        Err(error) => return Ok(view.part("error", html! { p.warning role="alert" { (error) } })),
    };
    let note = if job.spec.is_parent() {
        Some("This job only launches others. The logs are on their pages.".to_string())
    } else if all == 0 {
        Some("No task has started.".to_string())
    } else {
        (all > TASKS_MAX).then(|| format!("These are the logs of {TASKS_MAX} of {all} tasks."))
    };
    let mut view = view
        .part_if("note", note.map(|note| html! { p.warning { (note) } }))
        .part(logs::PART, selection.show(html! {}))
        .part("about", about(&job, &selection));
    view.job_logs = Some(selection);
    Ok(view)
}

/// The tasks that may have a log, with this name unless it is empty; those of live instances first.
fn started_tasks(allocs: Vec<Arc<Allocation>>, name: &str) -> Vec<(Arc<Allocation>, String)> {
    let (mut ended, mut live): (Vec<_>, Vec<_>) = allocs
        .into_iter()
        .partition(|alloc| alloc.is_client_terminal());
    live.sort_by(|a, b| (&a.group, a.index(), a.id).cmp(&(&b.group, b.index(), b.id)));
    ended.sort_by_key(|alloc| (std::cmp::Reverse(alloc.modify_index), alloc.id));
    ended.truncate(ENDED_MAX);
    let mut tasks = Vec::new();
    for alloc in live.iter().chain(&ended) {
        for (task, state) in &alloc.task_states {
            if state.started_at.is_set() && (name.is_empty() || name == task) {
                tasks.push((alloc.clone(), task.clone()));
            }
        }
    }
    tasks
}

/// The logs of `tasks`, if the viewer may read them. `kind`: `stdout`, `stderr`, or else both.
async fn logs_of(
    source: &Source,
    job: &Job,
    tasks: Vec<(Arc<Allocation>, String)>,
    kind: &str,
) -> Result<Vec<TaskLog>, PageError> {
    let mut nodes = BTreeMap::new();
    for id in tasks
        .iter()
        .map(|(alloc, _)| alloc.node_id)
        .collect::<BTreeSet<_>>()
    {
        // Clients check no rights: this read does.
        let query = |read| Query {
            purpose: Some(Purpose::UseIn(
                job.spec.namespace.clone(),
                Capability::ReadLogs,
            )),
            ..Query::stale(read)
        };
        let found = read::node(id).send(&*source.ui.api, query).await?;
        nodes.extend(found.value.map(|node| (id, node)));
    }
    let streams: &[bool] = match kind {
        "stdout" => &[false],
        "stderr" => &[true],
        _ => &[false, true],
    };
    let mut logs = Vec::new();
    for (alloc, task) in tasks {
        // The logs of a client that is no longer registered are gone.
        let Some(node) = nodes.get(&alloc.node_id) else {
            continue;
        };
        logs.extend(streams.iter().map(|stderr| TaskLog {
            alloc: alloc.clone(),
            node: node.clone(),
            task: task.clone(),
            stderr: *stderr,
        }));
    }
    Ok(logs)
}

fn form(job: &Job, request: &PageRequest) -> Markup {
    let tasks = job.spec.groups.iter().flat_map(|group| &group.tasks);
    let tasks: BTreeSet<&str> = tasks.map(|task| task.name.as_str()).collect();
    let input = |name: &str, label: &str, example: &str| {
        html! {
            label class=(name) {
                span { (label) }
                input name=(name) value=(request.text(name)) placeholder=(example) autocomplete="off" spellcheck="false";
            }
        }
    };
    let select = |name: &str, label: &str, any: &str, options: &[&str]| {
        html! {
            label {
                span { (label) }
                select name=(name) {
                    option value="" { (any) }
                    @for one in options { option value=(one) selected[*one == request.text(name)] { (one) } }
                }
            }
        }
    };
    html! {
        form.filter.labelled action=(job::page("logs", &job.key())) method="get" role="search" aria-label="Logs" {
            (input("q", "Text", ""))
            (input("since", "Since", "15m or 14:30"))
            (input("until", "Until", "now"))
            @if tasks.len() > 1 { (select("task", "Task", "all", &Vec::from_iter(tasks))) }
            (select("log", "Output", "both", &["stdout", "stderr"]))
            button { "Search" }
        }
    }
}

/// What the page knows about times, and how far it reads.
fn about(job: &Job, selection: &Selection) -> Markup {
    let key = job.key();
    let command = Command::new("alloc logs -f -job")
        .namespace(&key.namespace)
        .arg(&key.id);
    html! {
        div.about {
            p {
                "Times are in UTC. Log files store none, so a line has an exact time only if the task wrote "
                "one into it. " b { "≈" } " is the time at which a line arrived here. " b { "≤" } " is the latest "
                "time at which it can have been written: such lines are not in order across instances, and "
                "a search by time keeps those that may be from the range."
            }
            p {
                "The page starts with the last " (LINES_MAX) " lines that it finds in the last "
                (bytes(selection.depth())) " of each log, including those of up to " (ENDED_MAX)
                " instances that have ended."
            }
            p { "One instance in a terminal: " (command) }
        }
    }
}
