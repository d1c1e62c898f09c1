//! Every row of the threat model has a test that names it, in a comment line `/// Threat: <row>`.

#![allow(clippy::unwrap_used, reason = "a test that panics fails")]

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use tumen_test_support::root;

/// Adds the rows that the tests in a folder name.
fn named_in(dir: &Path, rows: &mut BTreeSet<String>) {
    for path in fs::read_dir(dir).unwrap().map(|e| e.unwrap().path()) {
        if path.is_dir() && !path.ends_with("target") {
            named_in(&path, rows);
        } else if path.extension().is_some_and(|ending| ending == "rs") {
            let text = fs::read_to_string(&path).unwrap();
            let lines: Vec<&str> = text.lines().map(str::trim).collect();
            for pair in lines.windows(2) {
                if let Some(names) = pair[0].strip_prefix("/// Threat: ") {
                    let is_test = pair[1].starts_with("#[") && pair[1].contains("test");
                    assert!(is_test, "{}: {names} is above no test", path.display());
                    rows.extend(names.split(", ").map(str::to_owned));
                }
            }
        }
    }
}

#[test]
fn the_rows_of_the_threat_model_are_those_that_tests_name() {
    let page = fs::read_to_string(root().join("docs/internals/threat-model.md")).unwrap();
    let rows = page.lines().filter_map(|line| line.strip_prefix("| `"));
    let rows = rows.filter_map(|row| row.split('`').next().map(str::to_owned));
    let rows: BTreeSet<String> = rows.collect();
    let mut named = BTreeSet::new();
    for dir in ["src", "sim", "tests"] {
        named_in(&root().join(dir), &mut named);
    }
    assert!(!rows.is_empty());
    let unmatched: Vec<_> = rows.symmetric_difference(&named).collect();
    assert_eq!(
        unmatched, [""; 0],
        "rows without a test, or tests without a row"
    );
}
