//! `why`: explains the state of a job, an allocation, an evaluation or a node.

use serde_json::Value;

use super::status;
use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext, OK};
use crate::http_client::{Client, escape};
use crate::json::FormatFlags;
use crate::lookup;
use crate::output::table;
use tumen_model::scheduling::why::{
    AllocWhy, GroupWhy, NearMiss, Placement, TaskWhy, Verdict, Why, WhyKind,
};

/// Explain why a job, allocation, evaluation or node is in its state
///
/// Shows which constraints exclude which nodes and what the closest node lacks, how tasks ended
/// with their last output, and what a deployment waits for. Ends with the commands to run next.
#[derive(Debug, clap::Args)]
pub struct WhyArgs {
    /// Name of a job or node, or id or prefix of any object
    id: String,
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    general: GeneralFlags,
}

/// The width to which sentences are wrapped.
const WIDTH: usize = 96;

pub fn why(ctx: &mut Ctx, args: &WhyArgs) -> CommandResult {
    let mut client = ctx.client(&args.general)?;
    let path = path_of(&mut client, &args.id)?;
    let response: Value = client.get(path).read().context(&format!(
        "Error retrieving the explanation of \"{}\"",
        args.id
    ))?;
    if let Some(done) = ctx.print_formatted(&args.format, || Ok(response.clone())) {
        return done;
    }
    let why: Why = serde_json::from_value(response)
        .map_err(|e| CommandError::new(format!("Error reading the explanation: {e}")))?;
    let text = render(ctx, &why);
    ctx.println(text.trim_end());
    Ok(OK)
}

/// The API path of the explanation for the object `given`.
fn path_of(client: &mut Client, given: &str) -> Result<String, CommandError> {
    Ok(match status::find(client, given)? {
        ("jobs", id) => format!("/v1/job/{}/why", escape(&id)),
        ("allocs", id) => format!("/v1/allocation/{id}/why"),
        ("nodes", id) => format!("/v1/node/{id}/why"),
        ("evals", id) => format!("/v1/evaluation/{id}/why"),
        ("deployment", id) => {
            let deployment = lookup::deployment(client, &id)?;
            client.config.namespace = Some(deployment.namespace);
            format!("/v1/job/{}/why", escape(&deployment.job_id))
        }
        (_, id) => {
            return Err(CommandError::new(format!(
                "\"{id}\" is a namespace, which has no state to explain"
            )));
        }
    })
}

/// Formats the explanation.
pub fn render(ctx: &Ctx, why: &Why) -> String {
    let mut text = wrapped("", &why.summary);
    // An allocation's reasons follow below.
    if why.kind != WhyKind::Allocation {
        for reason in &why.reasons {
            text.push_str(&wrapped("", reason));
        }
    }
    for group in &why.groups {
        text.push('\n');
        text.push_str(&group_text(group));
    }
    for alloc in &why.allocs {
        if why.kind != WhyKind::Allocation {
            text.push('\n');
            text.push_str(&wrapped("", &alloc.summary));
        }
        text.push_str(&alloc_text(ctx, alloc));
    }
    if !why.next.is_empty() {
        text.push_str("\nNext:\n");
        let commands = why.next.iter().map(|s| ctx.command.complete(&s.command));
        let commands: Vec<String> = commands.collect();
        let width = commands.iter().map(String::len).max().unwrap_or(0);
        for (command, step) in commands.iter().zip(&why.next) {
            text.push_str(&format!("  {command:width$}  # {}\n", step.purpose));
        }
    }
    text
}

fn group_text(group: &GroupWhy) -> String {
    let mut text = format!("Group \"{}\": {}\n", group.name, group.counts());
    for reason in &group.reasons {
        text.push_str(&wrapped("  ", reason));
    }
    if let Some(placement) = &group.placement {
        text.push_str(&placement_text(placement));
    }
    text
}

fn placement_text(placement: &Placement) -> String {
    let mut text = wrapped("  ", &placement.summary());
    for removed in &placement.removed {
        text.push_str(&wrapped("    ", &removed.summary()));
    }
    if placement.fitting == 0 {
        for (at, near) in placement.nearest.iter().enumerate() {
            text.push_str(&near_text(near, at == 0));
        }
    }
    text
}

fn near_text(near: &NearMiss, first: bool) -> String {
    let lead = if first { "Nearest:" } else { "Then:   " };
    let id: String = near.node.to_string().chars().take(8).collect();
    let lacks = near.lacks.join("; ");
    let mut text = wrapped("  ", &format!("{lead} {} ({id}): {lacks}.", near.name));
    for holder in &near.holders {
        let id: String = holder.id.to_string().chars().take(8).collect();
        text.push_str(&format!(
            "      {} is held by {} ({id})\n",
            holder.holds, holder.name
        ));
    }
    text
}

fn alloc_text(ctx: &Ctx, alloc: &AllocWhy) -> String {
    let mut text = String::new();
    for reason in &alloc.reasons {
        text.push_str(&wrapped("  ", reason));
    }
    for check in &alloc.checks {
        let line = if check.time.is_set() {
            format!("{} ({})", check.summary(), ctx.ago(check.time.0))
        } else {
            check.summary()
        };
        text.push_str(&wrapped("  ", &line));
    }
    for task in &alloc.tasks {
        if task.troubled || alloc.verdict != Verdict::Fine {
            text.push_str(&format!(
                "  Task \"{}\" ({}), last events:\n",
                task.name, task.state
            ));
            let mut rows = table(["", "", ""]).bare();
            for event in &task.events {
                rows.row([
                    ctx.ago(event.time.0),
                    event.kind.clone(),
                    event.message.clone(),
                ]);
            }
            let lines = rows.render();
            for line in lines.lines().filter(|l| !l.trim().is_empty()) {
                text.push_str(&format!("    {}\n", line.trim_end()));
            }
        } else {
            text.push_str(&format!("  Task \"{}\" {}.\n", task.name, task.summary));
        }
        text.push_str(&log_text(task));
    }
    if !alloc.unreachable.is_empty() {
        let line = format!(
            "Its logs and checks could not be read: {}.",
            alloc.unreachable
        );
        text.push_str(&wrapped("  ", &line));
    }
    text
}

fn log_text(task: &TaskWhy) -> String {
    let mut text = task
        .log_summary()
        .map_or_else(String::new, |s| wrapped("  ", &s));
    for line in task.log.iter().flat_map(|log| &log.lines) {
        text.push_str(&format!("    | {line}\n"));
    }
    text
}

/// Wraps `text` at [`WIDTH`]. The first line is indented by `indent`, the others by two more.
pub(super) fn wrapped(indent: &str, text: &str) -> String {
    let mut lines = String::new();
    let mut line = indent.to_owned();
    let mut empty = true;
    for word in text.split(' ') {
        if !empty && line.chars().count() + 1 + word.chars().count() > WIDTH {
            lines.push_str(line.trim_end());
            lines.push('\n');
            line = format!("{indent}  ");
            empty = true;
        }
        if !empty {
            line.push(' ');
        }
        line.push_str(word);
        empty = false;
    }
    lines.push_str(line.trim_end());
    lines.push('\n');
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_sentences_are_wrapped_and_indented() {
        let text = wrapped("  ", &"word ".repeat(30));
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines.len(), 2);
        assert!(lines[0].starts_with("  word") && lines[1].starts_with("    word"));
        assert!(lines.iter().all(|l| l.len() <= WIDTH));
        assert_eq!(wrapped("", "short"), "short\n");
    }
}
