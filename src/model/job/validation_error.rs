//! Errors of job validation, and how a list of them is formatted in the API.

/// The part of a job that an error is about.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Scope {
    /// `None`: the job itself.
    pub group: Option<String>,
    /// `None`: the group itself.
    pub task: Option<String>,
}

/// One rule that a job breaks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValidationError {
    pub scope: Scope,
    pub message: String,
}

impl ValidationError {
    /// An error about the job itself.
    pub fn job(message: impl Into<String>) -> Self {
        Self {
            scope: Scope::default(),
            message: message.into(),
        }
    }

    /// An error about a group.
    pub fn group(group: &str, message: impl Into<String>) -> Self {
        Self {
            scope: Scope {
                group: Some(group.to_string()),
                task: None,
            },
            message: message.into(),
        }
    }

    /// An error about a task.
    pub fn task(group: &str, task: &str, message: impl Into<String>) -> Self {
        Self {
            scope: Scope {
                group: Some(group.to_string()),
                task: Some(task.to_string()),
            },
            message: message.into(),
        }
    }
}

/// One entry for each error of the job itself, and one for each group with all errors of the group
/// and its tasks. An entry has the position of its first error.
pub fn grouped(errors: &[ValidationError]) -> Vec<String> {
    group_by(
        errors,
        |e| e.scope.group.as_deref(),
        |group, inner| {
            let inner = group_by(
                inner,
                |e| e.scope.task.as_deref(),
                |task, of_task| {
                    let messages: Vec<String> = of_task.iter().map(|e| e.message.clone()).collect();
                    format!("Task {task} validation failed: {}", multierror(&messages))
                },
            );
            format!(
                "Task group {group} validation failed: {}",
                multierror(&inner)
            )
        },
    )
}

/// All errors as one text.
pub fn format_errors(errors: &[ValidationError]) -> String {
    multierror(&grouped(errors))
}

/// Formats `messages` as Nomad does (Go's `multierror`): a headline with the count, then an
/// indented line for each. A message may itself be such a list.
pub fn multierror(messages: &[String]) -> String {
    let headline = match messages.len() {
        1 => "1 error occurred:".to_string(),
        n => format!("{n} errors occurred:"),
    };
    let lines: Vec<String> = messages.iter().map(|m| format!("\t* {m}")).collect();
    format!("{headline}\n{}\n\n", lines.join("\n"))
}

/// Merges errors with the same key into one entry; errors without a key stay single.
fn group_by(
    errors: &[ValidationError],
    key: impl Fn(&ValidationError) -> Option<&str>,
    merge: impl Fn(&str, &[ValidationError]) -> String,
) -> Vec<String> {
    let mut entries = Vec::new();
    let mut merged: Vec<&str> = Vec::new();
    for error in errors {
        let Some(name) = key(error) else {
            entries.push(error.message.clone());
            continue;
        };
        if merged.contains(&name) {
            continue;
        }
        merged.push(name);
        let same: Vec<ValidationError> = errors
            .iter()
            .filter(|e| key(e) == Some(name))
            .cloned()
            .collect();
        entries.push(merge(name, &same));
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The nesting and the blank lines are those of a captured response.
    #[test]
    fn errors_are_nested_as_in_captured_responses() {
        let errors = [
            ValidationError::job("Invalid job type: \"sevice\""),
            ValidationError::group("app", "Job type \"sevice\" does not allow update block"),
            ValidationError::group("app", "Job type \"sevice\" does not allow migrate block"),
            ValidationError::task("app", "server", "Missing task driver"),
            ValidationError::job("job priority must be between [1, 100]"),
        ];
        assert_eq!(
            format_errors(&errors),
            "3 errors occurred:\n\t* Invalid job type: \"sevice\"\n\t* Task group app validation \
             failed: 3 errors occurred:\n\t* Job type \"sevice\" does not allow update block\n\t* \
             Job type \"sevice\" does not allow migrate block\n\t* Task server validation failed: \
             1 error occurred:\n\t* Missing task driver\n\n\n\n\n\t* job priority must be between \
             [1, 100]\n\n"
        );
    }
}
