//! Admission of jobs: from what an author wrote to the job that is stored.
//!
//! A job file or JSON request becomes a [`draft::JobDraft`], where "unset" differs from "zero".
//! [`JobDraft::canonicalize`](draft::JobDraft::canonicalize) sets its defaults, refuses what is not
//! supported, and [validates](validate) the result. No clock, no I/O.

pub mod canonicalize;
#[cfg(test)]
mod diff_tests;
pub mod draft;
pub mod validate;
