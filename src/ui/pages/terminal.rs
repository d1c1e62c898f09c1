//! The page that runs a shell or an action in a task.

use maud::{Markup, html};

use super::format::encoded;
use super::{PageError, Source, View, alloc};
use tumen_model::job::connect::PROXY_DRIVER;
use tumen_model::{Allocation, TaskPhase};

/// `/ui/terminal/<allocation>`. Nothing runs before a click, so a link starts nothing.
pub(crate) async fn terminal(source: &Source, id: &str) -> Result<View, PageError> {
    let alloc = alloc::find(source, id).await?;
    let tasks = alloc
        .task_group()
        .into_iter()
        .flat_map(|group| &group.tasks);
    let tasks = tasks.filter(|task| runs(&alloc, &task.name) && task.driver != PROXY_DRIVER);
    let tasks: Vec<_> = tasks.collect();
    let shell = encoded(r#"["/bin/sh"]"#);
    let buttons = html! {
        div.actions {
            @for task in &tasks {
                button data-exec={
                    "/ui/v1/client/allocation/" (alloc.id) "/exec?command=" (shell) "&" (query(&alloc, &task.name))
                } { "Shell in " (task.name) }
                @for action in &task.actions {
                    button data-exec=(action_path(&alloc, &task.name, &action.name)) {
                        "Run " (action.name) " in " (task.name)
                    }
                }
            }
        }
        @if tasks.is_empty() { p.empty { "No task runs." } }
    };
    let exec = alloc::command(&alloc, "exec");
    let commands = html! {
        @for task in &tasks {
            p { (exec.clone().flag("task", &task.name).arg(alloc.id.short()).arg("/bin/sh")) }
        }
    };
    Ok(View::new("allocations", alloc.name.clone())
        .part("head", alloc::head(&alloc, "terminal"))
        .part("commands", buttons)
        .part("screen", screen())
        .part("about", commands))
}

/// The terminal in which the buttons with `data-exec` run their commands.
pub(super) fn screen() -> Markup {
    html! {
        div #terminal data-own {
            pre.log.screen aria-label="Terminal output" role="log" {}
            textarea aria-label="Terminal input" autocapitalize="off" spellcheck="false" {}
            p.soft role="status" {}
        }
        noscript { p.soft { "The terminal needs JavaScript." } }
    }
}

pub(super) fn runs(alloc: &Allocation, task: &str) -> bool {
    let state = alloc.task_states.get(task);
    !alloc.is_client_terminal() && state.is_some_and(|state| state.phase == TaskPhase::Running)
}

/// The address that runs an action.
pub(super) fn action_path(alloc: &Allocation, task: &str, action: &str) -> String {
    format!(
        "/ui/v1/job/{}/action?action={}&allocID={}&{}",
        encoded(alloc.job_id.as_str()),
        encoded(action),
        alloc.id,
        query(alloc, task)
    )
}

fn query(alloc: &Allocation, task: &str) -> String {
    let (task, namespace) = (encoded(task), encoded(alloc.namespace.as_str()));
    format!("task={task}&namespace={namespace}&tty=true&screen=true")
}
