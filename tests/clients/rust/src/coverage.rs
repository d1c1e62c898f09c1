//! Lists the methods of the library that make requests, and notes which of them the subjects call.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

/// The methods of the client that make no request.
const LOCAL: [&str; 4] = ["new", "from_env", "with_credential", "uses_task_api"];

/// How a call ended. A method has the greatest one of its calls.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    Missing,
    ExpectedError,
    RefusedByName,
    Succeeded,
}

thread_local! {
    /// Those of the current subject, which count only if it passes.
    static CALLS: RefCell<Vec<(&'static str, Outcome)>> = const { RefCell::new(Vec::new()) };
}

pub fn note(method: &'static str, succeeded: bool) {
    let outcome = if succeeded {
        Outcome::Succeeded
    } else {
        Outcome::ExpectedError
    };
    CALLS.with_borrow_mut(|calls| calls.push((method, outcome)));
}

pub fn last_was(outcome: Outcome) {
    CALLS.with_borrow_mut(|calls| calls.last_mut().unwrap().1 = outcome);
}

pub struct Coverage(BTreeMap<String, Outcome>);

impl Coverage {
    /// Rust has no reflection, so the methods are read from the sources of the library.
    pub fn of_library() -> Self {
        let mut methods = Vec::new();
        collect_methods(&library_sources(), &mut methods);
        methods.retain(|name| !LOCAL.contains(&name.as_str()));
        Self(methods.into_iter().map(|m| (m, Outcome::Missing)).collect())
    }

    pub fn end_subject(&mut self, passed: bool) {
        for (method, outcome) in CALLS.take() {
            let Some(best) = self.0.get_mut(method) else {
                panic!("{method} was not found in the sources of the library");
            };
            if passed {
                *best = outcome.max(*best);
            }
        }
    }

    /// Prints the totals, and tells whether every method was checked.
    pub fn report(&self) -> bool {
        let list = |title: &str, outcome: Outcome| {
            let found = self.0.iter().filter(|(_, best)| **best == outcome);
            let names: Vec<&str> = found.map(|(name, _)| name.as_str()).collect();
            if !names.is_empty() {
                println!("{title}: {}", names.join(", "));
            }
            names.len()
        };
        list(
            "right, but checked only with an error",
            Outcome::ExpectedError,
        );
        let refused = list("refused by name", Outcome::RefusedByName);
        let missing = list(
            "MISSING, not called by a subject that passed",
            Outcome::Missing,
        );
        let (all, right) = (self.0.len(), self.0.len() - refused - missing);
        println!("{all} methods: {right} right, {refused} refused by name, {missing} missing");
        missing == 0
    }
}

fn library_sources() -> PathBuf {
    let ran = Command::new(env!("CARGO"))
        .args(["metadata", "--format-version=1", "--frozen"])
        // Packages for other platforms have not been downloaded.
        .arg("--filter-platform=host-tuple")
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .unwrap();
    assert!(ran.status.success(), "{ran:?}");
    let metadata: Value = serde_json::from_slice(&ran.stdout).unwrap();
    let mut packages = metadata["packages"].as_array().unwrap().iter();
    let library = packages.find(|package| package["name"] == "nomad-client-rs");
    Path::new(library.unwrap()["manifest_path"].as_str().unwrap()).with_file_name("src")
}

/// Adds the public functions of all `impl NomadClient` blocks in a file or below a directory.
fn collect_methods(path: &Path, methods: &mut Vec<String>) {
    if path.is_dir() {
        for entry in path.read_dir().unwrap() {
            collect_methods(&entry.unwrap().path(), methods);
        }
        return;
    }
    let text = std::fs::read_to_string(path).unwrap();
    for block in text.split("\nimpl NomadClient {").skip(1) {
        let lines = block.lines().take_while(|line| *line != "}");
        let public = lines.filter_map(|line| line.trim_start().strip_prefix("pub "));
        let signatures = public.filter_map(|line| line.split_once("fn "));
        let names = signatures.filter_map(|(_, rest)| rest.split(['(', '<']).next());
        methods.extend(names.map(str::to_owned));
    }
}
