//! What released commits promise: their public paths, and their stored and sent formats.
//!
//! Each crate lists the types that it stores or sends in its `postcard_types.rs`. The files in
//! `tests/golden/` record their structure ([`types`]) and their bytes ([`bytes`]), and never change.
//! A release with a new level adds its own:
//!
//! ```text
//! cargo test --test released -- --ignored records_new_levels
//! ```

#![allow(clippy::unwrap_used, reason = "a test that panics fails")]

mod bytes;
mod paths;
mod type_tracer;
mod types;

use std::fs;
use std::path::PathBuf;

use tumen_model::Level;
use tumen_model::level::{Roots, Scope};

use type_tracer::Tracer;

/// Shows `roots` every type that is stored or sent at a level.
fn list_types(level: Level, roots: &mut impl Roots) {
    // Members relay what others announce, whatever their level, so the gossip never changes.
    tumen_gossip::postcard_types::list(roots);
    let _scope = Scope::enter(level);
    tumen_agent::postcard_types::list(roots);
    tumen_client::postcard_types::list(roots);
    tumen_consensus::postcard_types::list(roots);
    tumen_federation::postcard_types::list(roots);
    tumen_rpc::postcard_types::list(roots);
    tumen_state::postcard_types::list(roots);
}

fn trace(level: Level) -> Tracer {
    let mut tracer = Tracer::default();
    list_types(level, &mut tracer);
    tracer
}

fn golden_path(file: &str) -> PathBuf {
    tumen_test_support::root().join("tests/golden").join(file)
}

fn golden(file: &str) -> String {
    fs::read_to_string(golden_path(file)).unwrap()
}

#[test]
#[ignore = "writes the records of a release"]
fn records_new_levels() {
    for number in 2..=Level::NEWEST.number() {
        let tracer = trace(Level::new(number).unwrap());
        let samples = bytes::record(&tracer.samples);
        for (kind, text) in [("types", tracer.types.to_string()), ("bytes", samples)] {
            let path = golden_path(&format!("{kind}-level-{number}.txt"));
            let header = format!("# The {kind} of format level {number}. Never change this file.");
            if !path.exists() {
                fs::write(path, format!("{header}\n\n{text}")).unwrap();
            }
        }
    }
}
