//! What released commits promise: their public paths, and their stored and sent formats.

#![allow(clippy::unwrap_used, reason = "a test that panics fails")]

mod paths;
mod type_tracer;
mod types;
