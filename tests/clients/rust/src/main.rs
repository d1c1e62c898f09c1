//! Calls an agent with nomad-client-rs, and checks what that returns.
//!
//! `NOMAD_ADDR` is the address of an agent on this machine with access control, `NOMAD_TOKEN` the
//! secret of its first token, and `TUMEN` the path of Tumen's program. This program fails unless
//! every method of the library that makes a request is called by a subject that passes: see
//! [`coverage`].

#[macro_use]
mod check;
mod access;
mod cluster;
mod coverage;
mod jobs;
mod task_api;
mod volumes;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;

use nomad_client_rs::NomadClient;

/// The name of a part of the API, and the function that calls all of it.
type Subject = (&'static str, fn(&NomadClient));

/// They run in this order.
const SUBJECTS: &[Subject] = &[
    ("policies", access::policies),
    ("tokens", access::tokens),
    ("one-time tokens", access::one_time_tokens),
    ("status", cluster::status),
    ("namespaces", cluster::namespaces),
    ("variables", cluster::variables),
    ("registration", jobs::registration),
    ("files", jobs::files),
    ("services", jobs::services),
    ("nodes", cluster::nodes),
    ("allocations", jobs::allocations),
    ("deployments", jobs::deployments),
    ("rollback", jobs::rollback),
    ("dispatch", jobs::dispatch),
    ("task API", task_api::run_task),
    ("removal", jobs::removal),
    ("events", cluster::events),
    ("CSI reads", volumes::reads),
    ("CSI writes", volumes::writes),
];

fn main() -> ExitCode {
    #[allow(deprecated, reason = "the other provider takes minutes to build")]
    let provider = rustls::crypto::ring::default_provider();
    provider.install_default().unwrap();
    if std::env::args().nth(1).as_deref() == Some("task") {
        task_api::print_own_variable();
        return ExitCode::SUCCESS;
    }
    std::env::var("NOMAD_ADDR").expect("NOMAD_ADDR");
    let api = NomadClient::from_env().unwrap();
    let mut all_passed = true;
    let mut coverage = coverage::Coverage::of_library();
    for (name, subject) in SUBJECTS {
        let passed = catch_unwind(AssertUnwindSafe(|| subject(&api))).is_ok();
        println!("{:6} {name}", if passed { "ok" } else { "FAILED" });
        coverage.end_subject(passed);
        all_passed &= passed;
    }
    if coverage.report() && all_passed {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}
