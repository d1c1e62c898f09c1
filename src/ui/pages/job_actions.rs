//! What the viewer can do with a job.

use std::sync::Arc;

use maud::{Markup, html};
use serde_json::json;

use super::format::{counted, encoded, link};
use super::{Action, Column, Command, Field, Table, actions, job, terminal, text};
use crate::command::quoted;
use crate::field::pointer_part;
use tumen_dto::job as dto;
use tumen_model::job::parameterized::PayloadRule;
use tumen_model::{Allocation, Job, JobKey, Parameterized};
use tumen_rpc::api::JobSummary;

/// The path of `part` of a job in the API.
pub(super) fn target(key: &JobKey, part: &str) -> String {
    let (id, namespace) = (encoded(key.id.as_str()), encoded(key.namespace.as_str()));
    format!("/v1/job/{id}{part}?namespace={namespace}")
}

/// `tumen job <words> <job>`
pub(super) fn command(key: &JobKey, words: &str) -> Command {
    Command::new(&format!("job {words}"))
        .namespace(&key.namespace)
        .arg(&key.id)
}

/// The buttons of a job's page.
pub(super) fn buttons(job: &Job, summary: &JobSummary) -> Markup {
    let key = job.key();
    if job.stop {
        return actions(&job::address(&key), &[start(job), purge(&key)]);
    }
    let mut all = Vec::new();
    if job.spec.periodic.is_some() {
        let (target, command) = (
            target(&key, "/periodic/force"),
            command(&key, "periodic force"),
        );
        all.push(Action::put("Launch now", target, json!({}), command));
    }
    let parameters = job.spec.parameterized.as_ref();
    all.extend(
        parameters
            .filter(|_| job.spec.is_parameterized())
            .map(|p| dispatch(&key, p)),
    );
    if !job.spec.is_parent() && !job.spec.kind.is_system() {
        all.extend(scale(job));
    }
    let running: u32 = summary.groups.values().map(|g| g.running).sum();
    all.extend((running > 0).then(|| restart(&key, running)));
    all.extend((job.version > 0).then(|| revert(job)));
    all.push(stop(&key, running));
    actions(&job::address(&key), &all)
}

fn start(job: &Job) -> Action {
    let shown = serde_json::to_value(dto::job(job)).unwrap_or_default();
    let mut body =
        json!({"Job": shown, "EnforceIndex": true, "JobModifyIndex": job.job_modify_index});
    body["Job"]["Stop"] = false.into();
    let target = format!(
        "/v1/jobs?namespace={}",
        encoded(job.spec.namespace.as_str())
    );
    Action::put("Start", target, body, command(&job.key(), "start"))
}

fn stop(key: &JobKey, running: u32) -> Action {
    let ends = match running {
        0 => format!("This stops the job {}.", key.id),
        1 => format!("This ends the running instance of {}.", key.id),
        n => format!("This ends {n} running instances of {}.", key.id),
    };
    Action::put("Stop", target(key, ""), json!({}), command(key, "stop"))
        .delete()
        .ends(ends)
}

fn purge(key: &JobKey) -> Action {
    let target = target(key, "") + "&purge=true";
    Action::put("Purge", target, json!({}), command(key, "stop -purge"))
        .delete()
        .then("/ui/jobs")
        .ends(format!(
            "This deletes the job {} and all its versions.",
            key.id
        ))
}

fn restart(key: &JobKey, running: u32) -> Action {
    let ends = match running {
        1 => format!(
            "This ends the tasks of the running instance of {} and starts them again.",
            key.id
        ),
        n => format!(
            "This ends the tasks of {n} running instances of {} and starts them again, one instance \
             after the other, without waiting for health checks. Keep the page open until it is done.",
            key.id
        ),
    };
    let each = "/v1/client/allocation/{alloc}/restart".to_string();
    Action::put("Restart", each, json!({}), command(key, "restart"))
        .for_each(target(key, "/allocations"))
        .ends(ends)
}

/// An action for each group.
fn scale(job: &Job) -> impl Iterator<Item = Action> {
    job.spec.groups.iter().map(|group| {
        let key = job.key();
        let title = match job.spec.groups.len() {
            1 => "Scale".to_string(),
            _ => format!("Scale {}", group.name),
        };
        let body = json!({"Target": {"Group": group.name}, "Message": "scaled on the web UI"});
        let command = command(&key, "scale")
            .arg(&group.name)
            .field(" ", "/Count", "COUNT");
        let now = counted(group.count.into(), "instance");
        Action::put(&title, target(&key, "/scale"), body, command)
            .about(format!(
                "The group {} has {now}. A lower number ends some.",
                group.name
            ))
            .field(Field::number("/Count", "Instances", group.count.into()))
    })
}

fn revert(job: &Job) -> Action {
    let key = job.key();
    let body = json!({"JobID": key.id.as_str(), "EnforcePriorVersion": job.version});
    let command = command(&key, "revert").field(" ", "/JobVersion", "VERSION");
    Action::put("Revert", target(&key, "/revert"), body, command)
        .field(Field::number("/JobVersion", "Version", job.version - 1))
        .ends(format!(
            "This replaces version {} of {} by an earlier one.",
            job.version, key.id
        ))
}

fn dispatch(key: &JobKey, parameters: &Parameterized) -> Action {
    const PAYLOAD: &str = "/Payload";
    let payload = Field::lines(PAYLOAD, "Payload");
    let payload = match parameters.payload {
        PayloadRule::Required => Some(payload),
        PayloadRule::Optional => Some(payload.optional()),
        PayloadRule::Forbidden => None,
    };
    let mut command = match parameters.payload {
        PayloadRule::Forbidden => Command::new("job dispatch"),
        PayloadRule::Required => piped(Command::shell("printf %s").field(" ", PAYLOAD, "PAYLOAD")),
        PayloadRule::Optional => {
            piped(Command::shell("printf %s").optional(" ", PAYLOAD, "PAYLOAD"))
        }
    };
    let mut fields = Vec::new();
    for name in parameters
        .meta_required
        .iter()
        .chain(&parameters.meta_optional)
    {
        let pointer = format!("/Meta/{}", pointer_part(name));
        let (flag, field) = (
            format!(" -meta {}=", quoted(name)),
            Field::text(&pointer, name),
        );
        if parameters.meta_required.contains(name) {
            command = command.field(&flag, &pointer, "VALUE");
            fields.push(field);
        } else {
            command = command.optional(&flag, &pointer, "VALUE");
            fields.push(field.optional());
        }
    }
    let command = command.namespace(&key.namespace).arg(&key.id);
    let command = command.text(if payload.is_some() { " -" } else { "" });
    let action = Action::put("Dispatch", target(key, "/dispatch"), json!({}), command);
    fields
        .into_iter()
        .chain(payload)
        .fold(action, Action::field)
}

fn piped(payload: Command) -> Command {
    payload.text(" | tumen job dispatch")
}

/// The commands that the tasks of a job offer with `action` blocks. Each runs in the first instance.
pub(super) fn of_tasks(job: &Job, allocs: &[Arc<Allocation>]) -> Option<Markup> {
    const COLUMNS: [Column; 4] = [text("Action"), text("Runs"), text("In"), text("Command")];
    let key = job.key();
    let tasks = job
        .spec
        .groups
        .iter()
        .flat_map(|g| g.tasks.iter().map(move |task| (g, task)));
    let offered =
        tasks.flat_map(|(g, task)| task.actions.iter().map(move |action| (g, task, action)));
    let offered: Vec<_> = offered.collect();
    let mut table = Table::new(&COLUMNS, "");
    for (group, task, action) in &offered {
        // An instance of another version may mean something else by this name.
        let offers = |alloc: &&Arc<Allocation>| {
            let own = alloc.task_group().and_then(|g| g.task(&task.name));
            alloc.group == group.name
                && terminal::runs(alloc, &task.name)
                && own.is_some_and(|own| own.actions.contains(action))
        };
        let alloc = allocs
            .iter()
            .filter(offers)
            .min_by_key(|a| (a.is_terminal(), a.index(), a.id));
        let command = Command::new("job action")
            .namespace(&key.namespace)
            .flag("job", &key.id)
            .flag("group", &group.name)
            .flag("task", &task.name)
            .arg(&action.name);
        let words: Vec<_> = action.words().iter().map(|word| quoted(word)).collect();
        let cells = vec![
            html! {
                button data-exec=[alloc.map(|alloc| terminal::action_path(alloc, &task.name, &action.name))]
                    disabled[alloc.is_none()] { "Run " (action.name) }
            },
            html! { code { (words.join(" ")) } },
            html! {
                (task.name)
                @if let Some(alloc) = alloc { " of " (link("allocations", alloc.id)) } @else { ", which does not run" }
            },
            html! { (command) },
        ];
        table.row("", "", cells);
    }
    (!offered.is_empty()).then(|| {
        html! { h2 { "Actions" } (table.render()) div.on-demand { (terminal::screen()) } }
    })
}
