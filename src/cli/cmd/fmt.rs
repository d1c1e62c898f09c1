//! `fmt`

use std::path::{Path, PathBuf};

use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, OK};
use tumen_jobspec::{Diagnostic, Source, check, layout};
use tumen_model::text::decode_text;

/// Format job and configuration files
///
/// Formats the given files, and the files in given directories that end in .hcl or .nomad. Standard
/// input, which is `-`, is formatted to standard output.
#[derive(Debug, clap::Args)]
pub struct FmtArgs {
    /// Files and directories, or `-` for standard input
    #[arg(value_name = "PATH", default_value = ".")]
    paths: Vec<String>,
    /// Change nothing; exit with 1 if a file is not formatted
    #[arg(long)]
    check: bool,
    /// Whether to print the names of files that change [default: true]
    #[arg(long, require_equals = true)]
    list: Option<bool>,
    /// Whether to change the files [default: true]; with -list=false too, the result is printed
    #[arg(long, require_equals = true)]
    write: Option<bool>,
    /// Include the files in subdirectories
    #[arg(long)]
    recursive: bool,
}

/// What to do with an unformatted file.
struct Actions {
    list: bool,
    write: bool,
}

pub fn fmt(ctx: &mut Ctx, args: &FmtArgs) -> CommandResult {
    let actions = Actions {
        list: args.list.unwrap_or(true),
        write: args.write.unwrap_or(true) && !args.check,
    };
    if args.paths.iter().any(|path| path == "-") {
        if args.paths.len() > 1 {
            return Err(CommandError::usage(
                "`-` cannot be combined with other paths",
            ));
        }
        let text = ctx
            .read_input()
            .map_err(|e| CommandError::new(format!("Error reading from standard input: {e}")))?;
        let actions = Actions {
            list: false,
            write: false,
        };
        let changed = format_one(ctx, &actions, Source::new("<stdin>", text), None)?;
        return Ok(u8::from(args.check && changed));
    }
    let mut changed = false;
    for path in files(&args.paths, args.recursive)? {
        let name = path.display().to_string();
        let text = std::fs::read(&path)
            .and_then(decode_text)
            .map_err(|e| CommandError::new(format!("Error reading {name}: {e}")))?;
        changed |= format_one(ctx, &actions, Source::new(name, text), Some(&path))?;
    }
    Ok(if args.check && changed { 1 } else { OK })
}

/// Formats a file; returns whether it was unformatted.
fn format_one(
    ctx: &mut Ctx,
    actions: &Actions,
    source: Source,
    path: Option<&Path>,
) -> Result<bool, CommandError> {
    let errors = check(&source);
    if !errors.is_empty() {
        let lines: Vec<String> = errors.iter().map(|e| explain(&source, e)).collect();
        return Err(CommandError::new(lines.join("\n")));
    }
    let formatted = layout::format(&source.text);
    let changed = formatted != source.text;
    if changed && actions.list {
        ctx.println(&source.name);
    }
    if let Some(path) = path.filter(|_| changed && actions.write) {
        std::fs::write(path, &formatted)
            .map_err(|e| CommandError::new(format!("Error writing {}: {e}", source.name)))?;
    }
    if !actions.list && !actions.write {
        ctx.out.write_raw(formatted.as_bytes());
    }
    Ok(changed)
}

/// Formats an error with its source line.
fn explain(source: &Source, error: &Diagnostic) -> String {
    let (summary, detail) = (&error.summary, &error.detail);
    let start = error.location.as_ref().and_then(|p| p.range).map(|r| r.0);
    let line = start.map_or(String::new(), |at| {
        let text = source.text.lines().nth(at.line - 1).unwrap_or_default();
        let (name, number) = (&source.name, at.line);
        format!("  on {name} line {number}:\n{number:4}: {text}\n\n")
    });
    format!("Error: {summary}\n\n{line}{detail}\n")
}

/// The files to format, in order. The error lists all paths that do not exist.
fn files(given: &[String], recursive: bool) -> Result<Vec<PathBuf>, CommandError> {
    let (mut found, mut missing) = (Vec::new(), Vec::new());
    for path in given {
        match std::fs::metadata(path) {
            Ok(meta) if meta.is_dir() => directory(Path::new(path), recursive, &mut found)?,
            Ok(_) => found.push(PathBuf::from(path)),
            Err(_) => missing.push(format!("\t* No file or directory at {path}\n")),
        }
    }
    if missing.is_empty() {
        return Ok(found);
    }
    let count = match missing.len() {
        1 => "1 error occurred".to_owned(),
        many => format!("{many} errors occurred"),
    };
    let text = format!("{count}:\n{}\n", missing.concat());
    Err(CommandError::usage(text))
}

fn directory(path: &Path, recursive: bool, found: &mut Vec<PathBuf>) -> Result<(), CommandError> {
    let broken = |e: std::io::Error| {
        let name = path.display();
        CommandError::new(format!("Error reading directory {name}: {e}"))
    };
    let entries = std::fs::read_dir(path).map_err(broken)?;
    let mut entries = entries.collect::<Result<Vec<_>, _>>().map_err(broken)?;
    entries.sort_by_key(std::fs::DirEntry::file_name);
    for entry in entries {
        let inner = entry.path();
        let inner = inner
            .strip_prefix(".")
            .map(Path::to_path_buf)
            .unwrap_or(inner);
        let kind = entry.file_type().map_err(broken)?;
        let ours = |ending: &std::ffi::OsStr| ending == "hcl" || ending == "nomad";
        if kind.is_dir() && recursive {
            directory(&inner, recursive, found)?;
        } else if kind.is_file() && inner.extension().is_some_and(ours) {
            found.push(inner);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_include_the_source_line() {
        let source = Source::new(
            "x.hcl",
            "job \"x\" {\n  group \"g\" {\n    count = = 1\n  }\n}\n",
        );
        let errors: Vec<String> = check(&source).iter().map(|m| explain(&source, m)).collect();
        assert_eq!(
            errors,
            [
                "Error: Invalid expression\n\n  on x.hcl line 3:\n   3:     count = = 1\n\n\
              Expected the start of an expression, but found an invalid expression token.\n"
            ]
        );
    }

    #[test]
    fn directories_are_listed_in_order_and_missing_paths_are_errors() {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| root.path().join(name);
        std::fs::create_dir(path("in")).unwrap();
        for name in ["b.nomad", "a.nomad.hcl", "other.txt", "in/c.hcl"] {
            std::fs::write(path(name), "").unwrap();
        }
        let given = [root.path().display().to_string()];
        let names = |found: Vec<PathBuf>| -> Vec<String> {
            let short = |p: &PathBuf| p.strip_prefix(root.path()).unwrap().display().to_string();
            found.iter().map(short).collect()
        };
        assert_eq!(
            names(files(&given, false).unwrap()),
            ["a.nomad.hcl", "b.nomad"]
        );
        assert_eq!(
            names(files(&given, true).unwrap()),
            ["a.nomad.hcl", "b.nomad", "in/c.hcl"]
        );
        let wrong = files(&["nofile.hcl".to_owned()], false).unwrap_err();
        assert_eq!(
            wrong.message,
            "1 error occurred:\n\t* No file or directory at nofile.hcl\n\n"
        );
    }
}
