//! Compares the manifests with what `docs/internals/architecture.md` says about them.

#![allow(clippy::unwrap_used, reason = "a test that panics fails")]

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use serde_json::Value;
use tumen_test_support::root;

/// The output of a Cargo command that needs no network.
fn cargo(words: &str) -> String {
    let output = Command::new(env!("CARGO"))
        .args(words.split(' '))
        .arg("--frozen")
        .current_dir(root())
        .output()
        .unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "cargo {words}: {errors}");
    String::from_utf8(output.stdout).unwrap()
}

/// The crates in `src/` by folder, each with those that it depends on outside of its tests.
fn dependencies() -> BTreeMap<String, BTreeSet<String>> {
    let metadata = cargo("metadata --format-version 1 --no-deps");
    let metadata: Value = serde_json::from_str(&metadata).unwrap();
    let folder = |package: &Value| {
        let name = package["name"].as_str()?.strip_prefix("tumen-")?;
        let is_in_src = root().join("src").join(name).is_dir();
        is_in_src.then(|| name.to_owned())
    };
    let packages = metadata["packages"].as_array().unwrap().iter();
    let crates = packages.filter_map(|package| {
        let all = package["dependencies"].as_array().unwrap().iter();
        let normal = all.filter(|dependency| dependency["kind"].is_null());
        Some((folder(package)?, normal.filter_map(folder).collect()))
    });
    crates.collect()
}

/// The same, from the table of crates.
fn documented() -> BTreeMap<String, BTreeSet<String>> {
    let page = include_str!("../docs/internals/architecture.md");
    let (_, table) = page.split_once("| depends on |\n").unwrap();
    let rows = table.lines().skip(1).take_while(|line| !line.is_empty());
    let crates = rows.map(|row| {
        let cells: Vec<_> = row.split('|').map(|c| c.trim_matches([' ', '`'])).collect();
        let names = cells[3].split(", ").filter(|name| *name != "–");
        (cells[1].to_owned(), names.map(str::to_owned).collect())
    });
    crates.collect()
}

#[test]
fn imports_follow_the_table() {
    assert_eq!(dependencies(), documented());
}

/// Otherwise a change between two of these commands compiles third-party crates, and all that
/// depends on them, a second time.
#[test]
fn cargo_run_and_the_tests_of_each_crate_share_their_artifacts() {
    let variants = |selection: &str| -> BTreeSet<String> {
        let tree = cargo(&format!(
            "tree {selection} --prefix=none --format={{p}}/{{f}}"
        ));
        let lines = tree.lines().map(|line| line.trim_end_matches(" (*)"));
        lines.filter(|l| !l.is_empty()).map(str::to_owned).collect()
    };
    let all = variants("--workspace");
    let tests = dependencies().into_keys().map(|c| format!("-p=tumen-{c}"));
    for selection in tests.chain(["-p=tumen --edges=no-dev".to_owned()]) {
        let own: Vec<_> = variants(&selection).difference(&all).cloned().collect();
        assert!(
            own.is_empty(),
            "{selection} selects other features than the workspace: {own:#?}\n\
             List every third-party crate in shims/features, and enable what only tests need in \
             [workspace.dependencies]."
        );
    }
}

/// Clippy reads only the nearest of its files.
#[test]
fn the_client_and_the_drivers_have_all_lints_of_the_workspace_and_no_free_file_access() {
    let read = |file: &str| std::fs::read_to_string(root().join(file)).unwrap();
    let common = read("clippy.toml");
    for file in ["src/client/clippy.toml", "src/drivers/clippy.toml"] {
        let own = read(file);
        for line in common.lines() {
            assert!(own.lines().any(|own| own == line), "{file} lacks {line}");
        }
        for function in ["std::fs::write", "tokio::fs::write"] {
            assert!(own.contains(function), "{file} allows {function}");
        }
    }
}
