//! The commit that the program was built from.
//!
//! Only the crate `tumen` knows it at compile time, so that a commit recompiles no other crate.

use std::sync::OnceLock;

static REVISION: OnceLock<&'static str> = OnceLock::new();

/// Sets the revision that agents of this process report. The first call counts.
pub fn set(revision: &'static str) {
    REVISION.get_or_init(|| revision);
}

/// The revision, or `unknown` if the program has set none.
pub fn get() -> &'static str {
    REVISION.get().copied().unwrap_or("unknown")
}
