//! Tests of simulated clusters.

#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a test that panics fails, and the samples are files"
)]

mod garbage;
mod scenarios;
mod seeds;
