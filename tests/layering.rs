//! Checks that imports between layers follow the table in `docs/ARCHITECTURE.md`.

#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a test that panics fails"
)]

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// Each layer with the layers that it may import, and the reason. An entry `a::b` only allows that
/// module of `a`.
const LAYERS: &[(&str, &[&str], &str)] = &[
    ("model", &[], "domain types depend on no other layer"),
    (
        "env",
        &["model"],
        "all layers use its abstractions of the system",
    ),
    ("gotemplate", &[], "a language knows nothing of its users"),
    ("auth", &["model"], "decisions about access are pure"),
    ("jobspec", &["model"], "parsing needs no cluster"),
    (
        "state",
        &["model"],
        "every server must compute the same state",
    ),
    ("scheduler", &["model"], "planning is pure"),
    (
        "rpc",
        &["model", "env"],
        "the transport does not depend on handlers",
    ),
    (
        "proxy",
        &["model", "env", "rpc"],
        "routing knows services, not who runs them",
    ),
    ("gossip", &["model", "env"], "membership is not consensus"),
    (
        "federation",
        &["model", "env", "rpc"],
        "it carries requests between regions, and decides nothing about them",
    ),
    (
        "consensus",
        &["model", "env", "rpc", "state"],
        "the list of members is passed as a watch, not read from gossip",
    ),
    (
        "server",
        &[
            "model",
            "env",
            "auth",
            "state",
            "scheduler",
            "rpc",
            "gossip",
            "federation",
            "consensus",
        ],
        "a server does not parse job files",
    ),
    (
        "client",
        &["model", "env", "gotemplate", "rpc"],
        "a client reaches the cluster only through the rpc traits",
    ),
    (
        "http",
        &[
            "model",
            "env",
            "auth::policy",
            "jobspec",
            "rpc",
            "federation",
        ],
        "routes access neither the store nor Raft",
    ),
    (
        "ui",
        &["model", "env", "jobspec", "rpc", "http", "proxy::routes"],
        "pages show what the API shows",
    ),
    (
        "agent",
        &[
            "model",
            "env",
            "jobspec",
            "state",
            "scheduler",
            "rpc",
            "gossip",
            "federation",
            "consensus",
            "server",
            "client",
            "proxy",
            "http",
            "ui",
        ],
        "the agent connects all layers except the commands",
    ),
    (
        "testnet",
        &[
            "model",
            "env",
            "jobspec",
            "state",
            "scheduler",
            "rpc",
            "gossip",
            "federation",
            "consensus",
            "server",
            "client",
            "proxy",
            "http",
            "ui",
            "agent",
        ],
        "a testnet starts agents; commands are above it",
    ),
    (
        "cli",
        &[
            "model",
            "env",
            "gotemplate",
            "jobspec",
            "http::dto",
            "agent",
            "testnet",
        ],
        "commands use the HTTP API",
    ),
];

/// Finds every `.rs` file below `dir`.
fn sources(dir: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            sources(&path, found);
        } else if path.extension().is_some_and(|e| e == "rs") {
            found.push(path);
        }
    }
}

/// The paths that a line imports from the crate: `crate::a::b` gives `a::b`, `crate::{a, b}` gives
/// both.
fn imports(line: &str) -> Vec<String> {
    let code = line.split("//").next().unwrap_or_default();
    let mut found = Vec::new();
    let mut rest = code;
    while let Some(at) = rest.find("crate::") {
        rest = &rest[at + "crate::".len()..];
        let list = match rest.strip_prefix('{') {
            Some(inner) => inner.split('}').next().unwrap_or_default().to_string(),
            None => rest.to_string(),
        };
        let parts = if rest.starts_with('{') {
            list.split(',').collect()
        } else {
            vec![list.as_str()]
        };
        for part in parts {
            let path: String = part
                .trim()
                .chars()
                .take_while(|c| c.is_alphanumeric() || matches!(c, '_' | ':'))
                .collect();
            let names: Vec<_> = path.split("::").filter(|n| !n.is_empty()).take(2).collect();
            found.push(names.join("::"));
        }
    }
    found
}

fn allowed(layer: &str, import: &str) -> bool {
    let (_, allowed, _) = LAYERS.iter().find(|(name, _, _)| *name == layer).unwrap();
    let target = import.split("::").next().unwrap_or_default();
    target == layer || allowed.contains(&target) || allowed.contains(&import)
}

#[test]
fn imports_follow_the_table() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let names: BTreeSet<_> = LAYERS.iter().map(|(name, _, _)| *name).collect();
    let mut files = Vec::new();
    sources(&root, &mut files);
    assert!(
        files.len() > 50,
        "too few source files in {}",
        root.display()
    );
    let mut wrong = Vec::new();
    for file in files {
        let inside = file.strip_prefix(&root).unwrap();
        let layer = inside
            .components()
            .next()
            .unwrap()
            .as_os_str()
            .to_str()
            .unwrap();
        if layer.ends_with(".rs") {
            continue; // main.rs and lib.rs belong to no layer
        }
        assert!(
            names.contains(layer),
            "{layer} is not in the table of layers"
        );
        // Tests may import other layers.
        let in_tests = inside.components().any(|c| {
            let name = c.as_os_str().to_string_lossy();
            name == "tests" || name.ends_with("tests.rs")
        });
        if in_tests {
            continue;
        }
        for (number, line) in fs::read_to_string(&file).unwrap().lines().enumerate() {
            if line.trim() == "mod tests {" {
                break;
            }
            for import in imports(line)
                .into_iter()
                .filter(|i| names.contains(first(i)))
            {
                if !allowed(layer, &import) {
                    wrong.push(format!(
                        "{}:{} imports {import}",
                        inside.display(),
                        number + 1
                    ));
                }
            }
        }
    }
    let reasons: BTreeMap<_, _> = LAYERS.iter().map(|(name, _, why)| (*name, *why)).collect();
    let shown: Vec<_> = wrong
        .iter()
        .map(|w| {
            let layer = w.split(['/', '\\']).next().unwrap_or_default();
            format!("{w}\n    {layer}: {}", reasons.get(layer).unwrap_or(&""))
        })
        .collect();
    assert!(
        wrong.is_empty(),
        "imports that the table does not allow:\n{}",
        shown.join("\n")
    );
}

fn first(import: &str) -> &str {
    import.split("::").next().unwrap_or_default()
}

#[test]
fn imports_are_found_in_all_their_forms() {
    assert_eq!(imports("use crate::model::Job;"), ["model::Job"]);
    assert_eq!(
        imports("use crate::{env::Env, model};"),
        ["env::Env", "model"]
    );
    assert_eq!(imports("let x: crate::http::dto::Job = y;"), ["http::dto"]);
    assert!(imports("// use crate::server::X;").is_empty());
}
