//! The page that runs a shell or an action in a task.

use maud::html;

use super::format::encoded;
use super::{PageError, Source, View, alloc};
use crate::model::TaskPhase;
use crate::model::connect::PROXY_DRIVER;

/// `/ui/terminal/<allocation>`. Nothing runs before a click, so a link starts nothing.
pub(in crate::ui) async fn terminal(source: &Source, id: &str) -> Result<View, PageError> {
    let alloc = alloc::find(source, id).await?;
    let (id, job, namespace) = (
        alloc.id,
        encoded(alloc.job_id.as_str()),
        encoded(alloc.namespace.as_str()),
    );
    let runs = |name: &String| {
        alloc
            .task_states
            .get(name)
            .is_some_and(|state| state.phase == TaskPhase::Running)
    };
    let tasks = alloc
        .task_group()
        .into_iter()
        .flat_map(|group| &group.tasks);
    let mut commands = Vec::new();
    for task in tasks.filter(|task| runs(&task.name) && task.driver != PROXY_DRIVER) {
        let query = format!(
            "task={}&namespace={namespace}&tty=true&screen=true",
            encoded(&task.name)
        );
        let shell = encoded(r#"["/bin/sh"]"#);
        commands.push((
            format!("Shell in {}", task.name),
            format!("client/allocation/{id}/exec?command={shell}&{query}"),
        ));
        for action in &task.actions {
            let path = format!(
                "job/{job}/action?action={}&allocID={id}&{query}",
                encoded(&action.name)
            );
            commands.push((format!("Run {} in {}", action.name, task.name), path));
        }
    }
    let buttons = html! {
        div.actions { @for (title, path) in &commands { button data-exec={ "/ui/v1/" (path) } { (title) } } }
        @if commands.is_empty() { p.empty { "No task runs." } }
    };
    let screen = html! {
        div #terminal data-own {
            pre.log.screen aria-label="Terminal output" {}
            textarea aria-label="Terminal input" autocapitalize="off" spellcheck="false" {}
            p.soft role="status" {}
        }
        p.soft {
            "Shift+Tab leaves the terminal. Without JavaScript: "
            code { "tumen alloc exec " (id.short()) " /bin/sh" }
        }
        script type="module" src="/ui/terminal.js" {}
    };
    Ok(View::new("allocations", alloc.name.clone())
        .part("head", alloc::head(&alloc, "terminal"))
        .part("commands", buttons)
        .part("screen", screen))
}
