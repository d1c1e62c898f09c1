//! Validates templates.

use std::path::{Component, Path};

use tumen_model::job::Task;
use tumen_model::job::template::{ChangeMode, Template};
use tumen_model::job::validation_error::multierror;

/// The errors of the templates of one task.
pub(super) fn rules(task: &Task) -> Vec<String> {
    let mut out = Vec::new();
    for (at, template) in task.templates.iter().enumerate() {
        let broken = of_template(template);
        if !broken.is_empty() {
            let broken = multierror(&broken);
            out.push(format!("Template {} validation failed: {broken}", at + 1));
        }
        let same = |t: &Template| t.destination == template.destination;
        if let Some(first) = task.templates[..at].iter().position(same) {
            out.push(format!(
                "Template {} has same destination as {}",
                at + 1,
                first + 1
            ));
        }
    }
    out
}

fn of_template(template: &Template) -> Vec<String> {
    let wait = template.wait.unwrap_or_default();
    let script = template.change_script.as_ref();
    let mode = template.change_mode;
    let broken = [
        (
            template.source.is_empty() && template.data.is_empty(),
            "Must specify a source path or have an embedded template",
        ),
        (
            !template.source.is_empty() && !template.data.is_empty(),
            "Must specify either a source path or an embedded template, not both",
        ),
        (
            template.destination.is_empty(),
            "Must specify a destination for the template",
        ),
        (
            escapes(&template.destination),
            "template destination escapes allocation directory",
        ),
        (
            mode == ChangeMode::Signal && template.change_signal.is_empty(),
            "Must specify signal value when change mode is signal",
        ),
        (
            mode == ChangeMode::Signal && template.env,
            "cannot use signals with env var templates",
        ),
        (
            mode == ChangeMode::Script && script.is_none(),
            "must specify change script configuration value when change mode is script",
        ),
        (
            mode == ChangeMode::Script && script.is_some_and(|s| s.command.is_empty()),
            "must specify script path value when change mode is script",
        ),
        (wait.min > wait.max, "wait min is greater than wait max"),
    ];
    let broken = broken.into_iter().filter(|(broken, _)| *broken);
    let mut out: Vec<String> = broken.map(|(_, message)| message.to_string()).collect();
    if template.mode().is_none() {
        let perms = &template.perms;
        out.push(format!(
            "Failed to parse {perms:?} as octal: permissions are up to four digits from 0 to 7"
        ));
    }
    out
}

/// Whether a path relative to the task's directory leads out of the allocation's, its parent. A
/// reference such as `${NOMAD_TASK_DIR}` counts as one directory; the client checks the real path.
fn escapes(path: &str) -> bool {
    let mut depth = 1;
    for part in Path::new(path).components() {
        match part {
            Component::Normal(_) => depth += 1,
            Component::ParentDir if depth == 0 => return true,
            Component::ParentDir => depth -= 1,
            Component::CurDir | Component::RootDir | Component::Prefix(_) => {}
        }
    }
    false
}
