//! Tests that commands and flags of released versions keep working.
//!
//! `flags.txt` lists the commands of the first version, including aliases, with their flags: `name`
//! is a boolean, `name=` accepts a value, `name+` accepts several. Lines may be added,
//! but never removed.

use clap::{ArgMatches, Command, FromArgMatches as _};

use crate::{cmd, go_flags};

/// A value for each type of flag.
const VALUES: [&str; 7] = ["7", "7s", "a=7", "true", "docker", "fail", "127.0.0.1"];

/// A command with as many arguments as it requires.
struct Tested {
    names: Vec<String>,
    arguments: Vec<String>,
}

impl Tested {
    fn new(root: &Command, name: &str) -> Self {
        let names: Vec<String> = name.split(' ').map(str::to_owned).collect();
        let (command, depth) = cmd::find(root, &names);
        assert!(
            depth == names.len() && !cmd::is_group(command),
            "the command `{name}` does not exist"
        );
        let required = command
            .get_positionals()
            .filter(|arg| arg.is_required_set());
        let count = required.map(|arg| arg.get_num_args().map_or(1, |n| n.min_values().max(1)));
        Self {
            names,
            arguments: vec!["x".to_owned(); count.sum()],
        }
    }

    /// Parses these words and the arguments.
    fn parse(&self, root: &mut Command, words: &[&str]) -> Result<ArgMatches, String> {
        let (command, _) = cmd::find(root, &self.names);
        let words = words.iter().map(|word| (*word).to_owned());
        let words: Vec<String> = words.chain(self.arguments.iter().cloned()).collect();
        let words = go_flags::normalize(command, &words, false).ok_or("help")?;
        let line = ["tumen".to_owned()].into_iter().chain(self.names.clone());
        let mut matches = root
            .try_get_matches_from_mut(line.chain(words.joined()))
            .map_err(|e| e.to_string())?;
        cmd::Command::from_arg_matches(&matches).map_err(|e| e.to_string())?;
        while let Some((_, below)) = matches.remove_subcommand() {
            matches = below;
        }
        Ok(matches)
    }
}

/// The clap id of a flag.
fn id_of(root: &Command, tested: &Tested, flag: &str) -> clap::Id {
    let (command, _) = cmd::find(root, &tested.names);
    let mut flags = command.get_arguments();
    let found = flags.find(|arg| arg.get_long() == Some(flag));
    let found = found.unwrap_or_else(|| panic!("{:?} has no flag -{flag}", tested.names));
    found.get_id().clone()
}

fn check_boolean(root: &mut Command, tested: &Tested, flag: &str) {
    let id = id_of(root, tested, flag);
    for (words, expected) in [
        (vec![format!("-{flag}")], true),
        (vec![format!("--{flag}")], true),
        (vec![format!("-{flag}=true")], true),
        (vec![format!("-{flag}"), format!("--{flag}=false")], false),
        (vec![format!("--{flag}=0"), format!("-{flag}=1")], true),
    ] {
        let given: Vec<&str> = words.iter().map(String::as_str).collect();
        let matches = tested.parse(root, &given);
        let matches = matches.unwrap_or_else(|e| panic!("{:?} {words:?}: {e}", tested.names));
        let read = matches.get_one::<bool>(id.as_str()).copied();
        assert_eq!(read, Some(expected), "{:?} {words:?}", tested.names);
    }
}

fn check_value(root: &mut Command, tested: &Tested, flag: &str, is_list: bool) {
    let id = id_of(root, tested, flag);
    let mut accepts = |value: &&str| {
        let word = format!("-{flag}={value}");
        tested.parse(root, &[&word]).is_ok()
    };
    let value = VALUES.into_iter().find(&mut accepts);
    let value = value.unwrap_or_else(|| panic!("{:?} -{flag} accepts no value", tested.names));
    let (one, two) = (format!("-{flag}"), format!("--{flag}"));
    let (one_equals, two_equals) = (format!("-{flag}={value}"), format!("--{flag}={value}"));
    for (words, count) in [
        (vec![one.as_str(), value], 1),
        (vec![two.as_str(), value], 1),
        (vec![one_equals.as_str()], 1),
        (vec![two_equals.as_str()], 1),
        (vec![one.as_str(), value, two_equals.as_str()], 2),
    ] {
        let matches = tested.parse(root, &words);
        let matches = matches.unwrap_or_else(|e| panic!("{:?} {words:?}: {e}", tested.names));
        let read = matches.get_raw(id.as_str()).into_iter().flatten();
        let expected = vec![value; if is_list { count } else { 1 }];
        assert_eq!(
            read.collect::<Vec<_>>(),
            expected,
            "{:?} {words:?}",
            tested.names
        );
    }
}

#[test]
fn every_flag_is_accepted_in_every_form() {
    let mut root = cmd::root();
    root.build();
    for line in include_str!("flags.txt").lines() {
        let (name, flags) = line.split_once(':').unwrap();
        let tested = Tested::new(&root, name);
        for flag in flags.split_whitespace() {
            match (flag.strip_suffix('='), flag.strip_suffix('+')) {
                (Some(flag), _) => check_value(&mut root, &tested, flag, false),
                (_, Some(flag)) => check_value(&mut root, &tested, flag, true),
                (None, None) => check_boolean(&mut root, &tested, flag),
            }
        }
    }
}
