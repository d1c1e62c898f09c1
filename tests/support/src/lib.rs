//! Shared by the tests of all crates.

#![allow(clippy::unwrap_used, reason = "a test that panics fails")]

pub mod reference_page;

pub fn root() -> &'static std::path::Path {
    std::path::Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(2)
        .unwrap()
}
