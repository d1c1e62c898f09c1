//! `completion`, `-autocomplete-install` and `-autocomplete-uninstall`

use std::path::{Path, PathBuf};

use clap::ValueEnum;
use clap_complete::env::{Bash, EnvCompleter, Fish, Zsh};

use crate::completion::VARIABLE;
use crate::context::{Ctx, Environment};
use crate::error::{CommandError, CommandResult, OK};

/// Marks the line that is added to a shell's configuration.
const MARK: &str = "# tumen completion";

/// How to use the script.
const INSTALLATION: &str = "\
To install completion for all new shells, run `tumen -autocomplete-install`, or add a line manually:

  ~/.bashrc                   eval \"$(tumen completion bash)\"
  ~/.zshrc                    eval \"$(tumen completion zsh)\"
  ~/.config/fish/config.fish  tumen completion fish | source";

/// Print a shell script that completes commands, flags and ids
#[derive(Debug, clap::Args)]
#[command(after_help = INSTALLATION)]
pub struct CompletionArgs {
    /// Name of the shell
    shell: Shell,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Shell {
    Bash,
    Zsh,
    Fish,
}

pub fn completion(ctx: &mut Ctx, args: &CompletionArgs) -> CommandResult {
    let program = program()?;
    let script = args.shell.script(&program.to_string_lossy());
    ctx.out.write_raw(script.as_bytes());
    Ok(OK)
}

fn program() -> Result<PathBuf, CommandError> {
    let path = std::env::current_exe();
    path.map_err(|e| {
        CommandError::new(format!("Could not determine the path of this program: {e}"))
    })
}

impl Shell {
    fn script(self, program: &str) -> String {
        let completer: &dyn EnvCompleter = match self {
            Self::Bash => &Bash,
            Self::Zsh => &Zsh,
            Self::Fish => &Fish,
        };
        let mut script = Vec::new();
        completer
            .write_registration(VARIABLE, "tumen", "tumen", program, &mut script)
            .expect("writing to a vector cannot fail");
        let script = String::from_utf8(script).expect("the path is text");
        if self == Self::Zsh {
            // A .zshrc may not have loaded the completion system.
            let load = "(( $+functions[compdef] )) || { autoload -Uz compinit && compinit }";
            return script.replacen('\n', &format!("\n{load}\n"), 1);
        }
        script
    }

    /// The shell's configuration file, and whether the user uses this shell.
    fn config_file(self, home: &Path, env: &Environment) -> (PathBuf, bool) {
        let directory = |variable, default: PathBuf| {
            let set = env(variable).filter(|dir| !dir.is_empty());
            set.map_or(default, PathBuf::from)
        };
        let file = match self {
            Self::Bash => home.join(".bashrc"),
            Self::Zsh => directory("ZDOTDIR", home.to_owned()).join(".zshrc"),
            Self::Fish => {
                directory("XDG_CONFIG_HOME", home.join(".config")).join("fish/config.fish")
            }
        };
        let login = env("SHELL").unwrap_or_default();
        let name = self.to_possible_value().expect("no shell is skipped");
        let used = login.rsplit('/').next() == Some(name.get_name());
        let exists = match self {
            Self::Bash | Self::Zsh => file.exists(),
            Self::Fish => file.parent().is_some_and(Path::exists),
        };
        (file, used || exists)
    }

    /// The line that loads the script if the program is still installed.
    fn line(self, program: &str) -> String {
        let program = format!("'{}'", program.replace('\'', r"'\''"));
        match self {
            Self::Bash => {
                format!("[ ! -x {program} ] || eval \"$({program} completion bash)\" {MARK}")
            }
            Self::Zsh => {
                format!("[ ! -x {program} ] || eval \"$({program} completion zsh)\" {MARK}")
            }
            Self::Fish => {
                format!("test -x {program}; and {program} completion fish | source {MARK}")
            }
        }
    }
}

/// Adds the script to the configuration of the user's shells.
pub fn install(ctx: &mut Ctx) -> CommandResult {
    let program = program()?;
    let program = program.to_string_lossy();
    change(ctx, |shell| Some(shell.line(&program)))
}

/// Removes what [`install`] has added.
pub fn uninstall(ctx: &mut Ctx) -> CommandResult {
    change(ctx, |_| None)
}

/// Replaces the marked line in the configuration of each shell.
fn change(ctx: &mut Ctx, line: impl Fn(Shell) -> Option<String>) -> CommandResult {
    let home = (ctx.env)("HOME").filter(|home| !home.is_empty());
    let home = home.ok_or_else(|| CommandError::new("The variable HOME is not set"))?;
    let mut found = false;
    for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
        let (file, used) = shell.config_file(Path::new(&home), &ctx.env);
        if !used {
            continue;
        }
        found = true;
        let line = line(shell);
        let changed = replace_line(&file, line.as_deref());
        let changed = changed
            .map_err(|e| CommandError::new(format!("Error changing {}: {e}", file.display())))?;
        let done = match (line.is_some(), changed) {
            (true, true) => "Completion installed in",
            (true, false) => "Completion is already installed in",
            (false, true) => "Completion removed from",
            (false, false) => "Completion is not installed in",
        };
        ctx.println(format!("{done} {}", file.display()));
    }
    if !found {
        let error = CommandError::new("No configuration file of bash, zsh or fish was found");
        return Err(error.hint("`tumen completion -help` shows how to install it manually."));
    }
    Ok(OK)
}

/// Replaces the marked line of a file with `line`; returns whether the file has changed.
fn replace_line(file: &Path, line: Option<&str>) -> std::io::Result<bool> {
    let old = match std::fs::read_to_string(file) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => String::new(),
        Err(error) => return Err(error),
    };
    let others = old.split_inclusive('\n');
    let mut new: String = others
        .filter(|line| !line.trim_end().ends_with(MARK))
        .collect();
    if let Some(line) = line {
        if !new.is_empty() && !new.ends_with('\n') {
            new.push('\n');
        }
        new.push_str(line);
        new.push('\n');
    }
    if new == old {
        return Ok(false);
    }
    if let Some(directory) = file.parent() {
        std::fs::create_dir_all(directory)?;
    }
    std::fs::write(file, new)?;
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{Page, context};

    #[test]
    fn installing_twice_adds_one_line_and_uninstalling_removes_it() {
        let home = tempfile::tempdir().unwrap();
        let (path, other) = (home.path().join(".bashrc"), "alias ll='ls -l'\n");
        std::fs::write(&path, other).unwrap();
        let printed = Page::default();
        let mut ctx = context("", printed.clone());
        let dir = home.path().display().to_string();
        ctx.env = Box::new(move |name| (name == "HOME").then(|| dir.clone()));
        let text = || std::fs::read_to_string(&path).unwrap();
        assert_eq!(install(&mut ctx), Ok(OK));
        let installed = text();
        assert!(installed.starts_with(other) && installed.lines().count() == 2);
        assert_eq!(install(&mut ctx), Ok(OK));
        assert_eq!(text(), installed);
        assert!(printed.text().contains("already installed"));
        assert_eq!(uninstall(&mut ctx), Ok(OK));
        assert_eq!(text(), other);
        assert!(!home.path().join(".zshrc").exists());
    }
}
