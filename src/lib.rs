//! Tumen: a cluster scheduler in one binary, compatible with HashiCorp Nomad.
//!
//! The code is in a crate for each folder of `src/`; `docs/internals/architecture.md` is their map.
//! This crate is their public interface, whose paths stay when code moves between or within them.

pub use tumen_auth as auth;
pub use tumen_consensus as consensus;
pub use tumen_federation as federation;
pub use tumen_gossip as gossip;
pub use tumen_gotemplate as gotemplate;
pub use tumen_jobspec as jobspec;
pub use tumen_proxy as proxy;
pub use tumen_rpc as rpc;
pub use tumen_scheduler as scheduler;
pub use tumen_server as server;
pub use tumen_state as state;
pub use tumen_testnet as testnet;
pub use tumen_ui as ui;

/// Domain types, and the admission of jobs. No clock, no I/O.
pub mod model {
    pub use tumen_admission::{canonicalize, draft, validate};
    pub use tumen_model::acl::{access, claims, client_assertion, identity, sign_in};
    pub use tumen_model::cluster::{
        autopilot, cores, device, host_network, join_token, member, member_name, node, pool,
        replication, root_key, trust, workers,
    };
    pub use tumen_model::job::{
        action, artifact, child_job, connect, constraint, diff, driver_config, multiregion,
        parameterized, periodic, reference, scaling, secret, template, validation_error, value,
        vault, version_tag,
    };
    pub use tumen_model::scheduling::{
        alloc, deployment, eval, metric, plan, proposed_usage, resources, task, view, why,
    };
    pub use tumen_model::text::{address, duration, filter, go_regex, version};
    pub use tumen_model::*;
}

/// Clock, randomness, network, files, tasks and telemetry.
pub mod env {
    pub use tumen_env::files::{alloc_fs, archive, atomic_file, disk, store};
    pub use tumen_env::net::{fetch, http1};
    pub use tumen_env::task::{backoff, process};
    pub use tumen_env::telemetry::{log, metrics, pprof, prometheus, task_list};
    pub use tumen_env::*;
}

/// Runs allocations on a node.
pub mod client {
    pub use tumen_client::alloc::runner as alloc_runner;
    pub use tumen_client::node::fingerprint;
    pub use tumen_client::task::artifact;
    pub use tumen_client::*;
    pub use tumen_drivers::TaskPaths;
    pub use tumen_drivers::{self as driver, logs, network};
    pub use tumen_template as template;
}

/// Nomad's `/v1` API.
pub mod http {
    pub use tumen_dto::{self as dto, explain};
    pub use tumen_http::*;
}

/// Configuration, startup and shutdown.
pub mod agent {
    pub use tumen_agent::*;

    /// The commit that this program was built from; `unknown` if it was built outside of Git.
    pub const REVISION: &str = env!("TUMEN_REVISION");
}

/// The commands.
pub mod cli {
    /// Runs the program with its arguments, without the program's own name.
    pub fn run(args: Vec<std::ffi::OsString>) -> std::process::ExitCode {
        tumen_agent::revision::set(crate::agent::REVISION);
        tumen_cli::run(args)
    }
}
