//! Help texts, and the errors for invalid command lines.

use std::error::Error as _;

use clap::Command;
use clap::error::{ContextKind, ContextValue, ErrorKind};

use super::error::CommandError;
use crate::style;
use tumen_model::closest_match;

/// The width of help texts.
const WIDTH: usize = 90;

/// The commands that the overview lists first.
const COMMON: &[&str] = &[
    "demo", "run", "stop", "status", "why", "doctor", "alloc", "job", "node", "agent", "testnet",
];

/// The commands of Nomad Enterprise that are not supported.
const UNSUPPORTED: &[&str] = &[
    "license",
    "recommendation",
    "sentinel",
    "alloc pause",
    "operator utilization",
];

/// Nomad's commands that are only for CSI volumes.
const CSI: &[&str] = &["volume deregister", "volume detach", "volume snapshot"];

/// The error for the unsupported Nomad command that `words` start with.
pub fn unsupported(words: &[String]) -> Option<String> {
    let line = words.join(" ");
    let named = |name: &&&str| line == **name || line.starts_with(&format!("{name} "));
    let (name, reason) = match UNSUPPORTED.iter().find(named) {
        Some(name) => (name, "it is a command of Nomad Enterprise"),
        None => (CSI.iter().find(named)?, "there are no CSI volumes"),
    };
    Some(format!("`tumen {name}` is not supported: {reason}."))
}

/// All top-level commands, the common ones first.
pub fn overview(root: &Command) -> String {
    let commands: Vec<&Command> = root
        .get_subcommands()
        .filter(|c| !c.is_hide_set())
        .collect();
    let width = commands
        .iter()
        .map(|c| c.get_name().len())
        .max()
        .unwrap_or(0);
    let line = |command: &&Command| {
        let about = command
            .get_about()
            .map(ToString::to_string)
            .unwrap_or_default();
        format!("    {:width$}  {about}\n", command.get_name())
    };
    let common = COMMON
        .iter()
        .filter_map(|name| commands.iter().find(|c| c.get_name() == *name));
    let mut others: Vec<_> = commands
        .iter()
        .filter(|c| !COMMON.contains(&c.get_name()))
        .collect();
    others.sort_by_key(|c| c.get_name());
    let common: String = common.map(line).collect();
    let others: String = others.into_iter().map(line).collect();
    format!(
        "Usage: tumen [-version] [-help] [-autocomplete-(un)install] <command> [args]\n\n\
         Common commands:\n{common}\nOther commands:\n{others}\n\
         `tumen <command> -help` shows a command's flags; they take one dash or two."
    )
}

/// The help text of the command or group `name`.
pub fn help(command: &Command, name: &str) -> String {
    let about = command.get_long_about().or(command.get_about());
    let about = about.cloned().unwrap_or_default();
    let command = command.clone().bin_name(name).about(about);
    let mut command = command
        .mut_args(|arg| {
            if !arg.is_require_equals_set() {
                return arg;
            }
            // `go_flags` adds `=true` to a boolean without a value.
            let arg = arg.num_args(0..=1).value_name("BOOL");
            arg.hide_possible_values(true)
        })
        .term_width(WIDTH)
        .disable_help_flag(true)
        .disable_help_subcommand(true);
    let text = command.render_help();
    let lines: Vec<String> = text
        .ansi()
        .to_string()
        .trim_end()
        .lines()
        .map(one_dash)
        .collect();
    style::own(&lines.join("\n"))
}

/// Converts the flags in a line of clap's help to Nomad's style.
///
/// clap prints `--name`, and reserves space before it for a short form, which no flag has.
fn one_dash(line: &str) -> String {
    const ROOM: &str = "    ";
    let bold = "\x1b[1m";
    match line.split_once(&format!("{ROOM}{bold}--")) {
        Some((indent, rest)) if indent.trim().is_empty() => format!("{indent}{bold}-{rest}"),
        // The help of a flag continues below its first line.
        _ if line.starts_with("          ") => line[ROOM.len() + 1..].to_owned(),
        _ => line.to_owned(),
    }
}

/// The command of `group` that is most similar to an unknown word.
pub fn suggestion<'a>(group: &'a Command, word: &str) -> Option<&'a str> {
    let known = group.get_subcommands().filter(|c| !c.is_hide_set());
    closest_match(word, known.map(Command::get_name))
}

/// Converts an error of clap; worded as in Go's `flag` package where scripts may match the text.
pub fn error(command: &Command, error: &clap::Error) -> CommandError {
    let text = |kind| match error.get(kind) {
        Some(ContextValue::String(text)) => text.clone(),
        Some(ContextValue::Strings(list)) => list.join(" "),
        _ => String::new(),
    };
    let (argument, value) = (
        text(ContextKind::InvalidArg),
        text(ContextKind::InvalidValue),
    );
    // `--name <VALUE>` for a flag, `<NAME>` for an argument.
    let name = argument.split([' ', '[', '=']).next().unwrap_or_default();
    let name = name.trim_start_matches('-');
    let what = if argument.starts_with('-') {
        format!("flag -{name}")
    } else {
        argument.clone()
    };
    let message = match error.kind() {
        ErrorKind::UnknownArgument if !argument.starts_with('-') => {
            format!("unexpected argument: {argument}")
        }
        ErrorKind::UnknownArgument
            if command.get_arguments().any(|a| a.get_long() == Some(name)) =>
        {
            format!("{what} must come before the arguments")
        }
        ErrorKind::UnknownArgument => format!("flag provided but not defined: -{name}"),
        ErrorKind::MissingRequiredArgument => format!("missing argument: {argument}"),
        ErrorKind::InvalidValue if value.is_empty() => format!("flag needs an argument: -{name}"),
        ErrorKind::InvalidValue => {
            let valid = text(ContextKind::ValidValue).replace(' ', ", ");
            format!("invalid value \"{value}\" for {what}: it must be one of {valid}")
        }
        ErrorKind::TooManyValues => {
            format!("invalid boolean value \"{value}\" for -{name}: parse error")
        }
        ErrorKind::ValueValidation => {
            let why = error.source().map(ToString::to_string).unwrap_or_default();
            format!("invalid value \"{value}\" for {what}: {why}")
        }
        _ => error.to_string(),
    };
    let error = CommandError::usage(message);
    match text(ContextKind::SuggestedArg).split(' ').next() {
        Some(near) if near.starts_with("--") => error.hint(format!("Did you mean {}?", &near[1..])),
        _ => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cmd;

    #[test]
    fn unsupported_commands_do_not_exist() {
        let root = cmd::root();
        for name in UNSUPPORTED.iter().chain(CSI) {
            let words = name.split(' ');
            let found = words
                .clone()
                .try_fold(&root, |at, word| at.find_subcommand(word));
            assert!(found.is_none(), "{name}");
        }
    }

    #[test]
    fn common_commands_exist() {
        let root = cmd::root();
        for name in COMMON {
            assert!(root.find_subcommand(name).is_some(), "{name}");
        }
    }
}
