//! The code of the [process] that downloads and unpacks one artifact. Nothing here runs in the agent.

#![allow(
    clippy::disallowed_methods,
    reason = "the process has no rights but to write to its own directory, which no task reaches"
)]

mod archive;
mod checksum;
mod compression;
mod git;
mod http;
mod isolation;
mod pattern;
mod process;
mod s3;
mod transport;
mod unpack;
mod zstd;

pub use process::{FETCH_ARTIFACT, fetch_artifact_main};
