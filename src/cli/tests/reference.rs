//! Tests that `docs/reference/commands.md` matches the commands.

use clap::builder::StyledStr;
use clap::{Arg, Command};

use crate::cmd;
use tumen_test_support::reference_page::{check, row};

/// The help heading of the common flags, which are listed once.
const GENERAL: &str = "General options";

fn text(help: Option<&StyledStr>) -> String {
    let text = help.map(ToString::to_string).unwrap_or_default();
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn value_of(arg: &Arg) -> String {
    let names = arg.get_value_names().unwrap_or_default();
    let names: Vec<String> = names.iter().map(|name| format!("<{name}>")).collect();
    names.join(" ")
}

fn table<'a>(flags: impl Iterator<Item = &'a Arg>) -> String {
    let mut rows = String::new();
    for arg in flags.filter(|arg| !arg.is_hide_set()) {
        let flag = arg.get_long().expect("only flags");
        let value = if arg.get_action().takes_values() && !arg.is_require_equals_set() {
            format!(" {}", value_of(arg))
        } else {
            String::new()
        };
        let mut help = text(arg.get_help());
        let defaults = arg.get_default_values().iter();
        for default in defaults.filter(|text| arg.get_action().takes_values() && !text.is_empty()) {
            help += &format!(" [default: {}]", default.to_string_lossy());
        }
        rows += &row(&[&format!("`-{flag}{value}`"), &help]);
    }
    if rows.is_empty() {
        return rows;
    }
    format!("\n| flag | |\n|---|---|\n{rows}")
}

fn flags(command: &Command) -> impl Iterator<Item = &Arg> {
    command.get_arguments().filter(|arg| !arg.is_positional())
}

fn is_general(arg: &Arg) -> bool {
    arg.get_help_heading() == Some(GENERAL)
}

/// The command's section, without its name.
fn describe(command: &Command) -> String {
    let about = command.get_long_about().or(command.get_about());
    let about = about.map(ToString::to_string).unwrap_or_default();
    let own = flags(command).filter(|arg| !is_general(arg));
    format!("{}\n{}", about.trim(), table(own))
}

fn arguments(command: &Command) -> String {
    let describe = |arg: &Arg| {
        let name = arg
            .get_value_names()
            .and_then(|names| names.first())
            .map_or(arg.get_id().as_str(), |n| n.as_str());
        let many = arg.get_num_args().is_some_and(|n| n.max_values() > 1);
        let name = format!("{}{}", name.to_uppercase(), if many { "…" } else { "" });
        if arg.is_required_set() {
            format!(" {name}")
        } else {
            format!(" [{name}]")
        }
    };
    command.get_positionals().map(describe).collect()
}

/// The commands below `command`, depth first, with their full names.
fn commands<'a>(command: &'a Command, prefix: &str, out: &mut Vec<(String, &'a Command)>) {
    for inner in command.get_subcommands().filter(|c| !c.is_hide_set()) {
        let name = format!("{prefix}{}", inner.get_name());
        commands(inner, &format!("{name} "), out);
        if !cmd::is_group(inner) {
            out.push((name, inner));
        }
    }
}

#[test]
fn the_reference_page_has_every_command() {
    let mut root = cmd::root();
    root.build();
    let mut all = Vec::new();
    commands(&root, "", &mut all);
    all.sort_by(|a, b| a.0.cmp(&b.0));
    let general = all
        .iter()
        .flat_map(|(_, c)| flags(c))
        .filter(|arg| is_general(arg));
    let mut seen = Vec::new();
    let general = general.filter(|arg| {
        let is_new = !seen.contains(&arg.get_long());
        seen.push(arg.get_long());
        is_new
    });
    let mut page = format!("\n## General flags\n{}", table(general));
    page += "\n## Commands\n";
    for (name, command) in &all {
        let description = describe(command);
        // `run` is `job run`.
        let full = all.iter().find(|(other, same)| {
            other.ends_with(&format!(" {name}")) && describe(same) == description
        });
        page += &format!("\n### `{name}{}`\n\n", arguments(command));
        match full {
            Some((full, _)) => page += &format!("Short for `{full}`.\n"),
            None => page += &description,
        }
    }
    check("reference/commands.md", &page);
}
