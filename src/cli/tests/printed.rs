//! Tests that the commands and addresses that the program prints work as printed.

use std::path::{Path, PathBuf};

use super::run;
use crate::command_line::CommandLine;
use crate::{cmd, go_flags};

/// The source files of the program, each with its text before the tests.
fn sources(dir: &Path, found: &mut Vec<(PathBuf, String)>) {
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap();
        if name.contains("tests") {
            continue;
        }
        if path.is_dir() {
            sources(&path, found);
        } else if name.ends_with(".rs") || name.ends_with(".hcl") {
            let text = std::fs::read_to_string(&path).unwrap();
            let program = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
            found.push((path, program.to_owned()));
        }
    }
}

fn all_sources() -> Vec<(PathBuf, String)> {
    let mut found = Vec::new();
    sources(&tumen_test_support::root().join("src"), &mut found);
    found
}

/// What the parser has against the words after `tumen`. Values and arguments may be placeholders, or
/// be left to the user.
fn mistake(root: &mut clap::Command, line: &str) -> Option<String> {
    let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
    let (command, depth) = cmd::find(root, &words);
    let (names, rest) = words.split_at(depth);
    if cmd::is_group(command) {
        let is_open = |word: &String| !word.starts_with(|c: char| c.is_ascii_lowercase());
        return (!rest.first().is_none_or(is_open)).then(|| "no such command".to_owned());
    }
    let rest = go_flags::normalize(command, rest, cmd::takes_interspersed_flags(names))?;
    if let Some(flag) = rest
        .arguments
        .iter()
        .find(|w| w.len() > 1 && w.starts_with('-'))
    {
        return Some(format!("{flag} is taken for an argument"));
    }
    let program = ["tumen".to_owned()].into_iter().chain(names.to_vec());
    let error = root
        .try_get_matches_from_mut(program.chain(rest.joined()))
        .err()?;
    (error.kind() == clap::error::ErrorKind::UnknownArgument).then(|| error.to_string())
}

#[test]
fn every_command_in_a_message_exists_with_its_flags() {
    let (mut root, mut wrong, mut count) = (cmd::root(), Vec::new(), 0);
    for (path, text) in all_sources() {
        let lines = text.lines().filter(|line| !line.contains("override_usage"));
        for line in lines.flat_map(|l| l.split(['`', '"']).skip(1)) {
            let Some(command) = line.strip_prefix("tumen ") else {
                continue;
            };
            // That is no command of the parser, and keys have labels such as `tumen service mesh v1`.
            if command.starts_with("help") || command.ends_with('1') {
                continue;
            }
            // What follows a placeholder may be anything.
            let command = command.split(['\\', '{', '&', '#']).next().unwrap();
            count += 1;
            let found = mistake(&mut root, command);
            wrong.extend(found.map(|why| format!("{}: {line}: {why}", path.display())));
        }
    }
    assert!(count > 100 && wrong.is_empty(), "{count} {wrong:#?}");
}

/// `join_host_port` and `SocketAddr` write the brackets that IPv6 needs.
#[test]
fn no_address_is_joined_with_its_port_by_hand() {
    let mut wrong = Vec::new();
    for (path, text) in all_sources() {
        for line in text.lines() {
            let has = |parts: &[&str]| parts.iter().any(|part| line.contains(part));
            if has(&["ip}:{"]) || has(&["{}:{}", "\":\" ("]) && has(&["_ip", ".ip", ".address"]) {
                wrong.push(format!("{}: {line}", path.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// The words into which a shell splits a line.
fn shell_words(line: &str) -> Vec<String> {
    let mut shell = std::process::Command::new("sh");
    let ran = shell
        .arg("-c")
        .arg(format!("printf '%s\\n' {line}"))
        .output();
    let words = String::from_utf8(ran.unwrap().stdout).unwrap();
    words.lines().map(str::to_owned).collect()
}

#[test]
fn the_command_after_a_plan_has_the_flags_of_the_plan() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("my job.json");
    std::fs::write(&path, r#"{"ID": "planned"}"#).unwrap();
    let (path, server) = (path.to_str().unwrap(), super::Server::start());
    let address = format!("-address={}", server.address);
    let flags = format!("-json -hcl2-strict=false -var 'a=b; c' -token=secret -verbose {address}");
    let plan = run(&format!("job plan {flags} '{path}'"), "", "");
    let printed = plan.out.lines().find(|line| line.starts_with("tumen "));
    let words = shell_words(printed.unwrap_or_else(|| panic!("{}", plan.err)));
    assert_eq!(words[..4], ["tumen", "job", "run", "-check-index"]);
    let expected = ["-json", "-hcl2-strict=false", "-var=a=b; c", &address, path];
    assert_eq!(words[5..], expected);
}

#[test]
fn suggested_commands_reach_the_same_cluster() {
    let given = CommandLine::new("why").flag("region", "eu");
    let given = given.flag("namespace", "a b").flag("t", "x");
    for (text, expected) in [
        (
            "tumen alloc logs -stderr 1a web",
            "tumen alloc logs -region=eu -namespace='a b' -stderr 1a web",
        ),
        (
            "For details, run: tumen why -namespace=c web",
            "For details, run: tumen why -region=eu -namespace=c web",
        ),
        (
            "`tumen agent -dev` or `tumen server members` for tumen status",
            "`tumen agent -dev` or `tumen server members -region=eu -namespace='a b'` for tumen status",
        ),
    ] {
        assert_eq!(given.complete(text), expected);
    }
    let given = CommandLine::new("testnet kill").flag("name", "t");
    let start = given.complete("`tumen testnet start c1`, `tumen testnet ls`");
    assert_eq!(
        start,
        "`tumen testnet start -name=t c1`, `tumen testnet ls`"
    );
    let odd = CommandLine::new("why").arg("-it's").to_string();
    assert_eq!(shell_words(&odd), ["tumen", "why", "--", "-it's"]);
}
