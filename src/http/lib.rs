//! The HTTP server with Nomad's `/v1` API.
//!
//! **Owns** paths, parameters, headers, JSON keys and error texts. **Does not** access the state
//! store, Raft or clients directly, only through the traits of [`rpc`](tumen_rpc).
//!
//! [`serve`] accepts connections, and [`connection`] serves each with hyper. A request becomes a
//! [`Ctx`](context::Ctx), [`routes::dispatch`] finds its handler by path, and every error is an
//! [`HttpError`](error::HttpError). [`App`] is everything that handlers have access to.

#![cfg_attr(
    test,
    allow(
        clippy::disallowed_methods,
        reason = "tests use tokio's clock and tasks"
    )
)]

use std::sync::Arc;

use tumen_env::Env;
use tumen_rpc::{AgentApi, Api, Nodes};

mod attempts;
mod audit;
mod blocking;
mod body;
mod body_budget;
mod client_address;
mod connection;
mod consul;
mod context;
mod error;
mod exchange;
mod fields;
mod handle;
mod identity;
mod kept_json;
mod limits;
mod metrics_push;
mod nomad_metrics;
mod origin;
mod page;
mod page_form;
mod params;
mod pretty_json;
mod regions;
mod respond;
mod response_budget;
mod routes;
mod screen;
mod serve;
mod socket;
#[cfg(test)]
mod tests;
mod tls;
mod unread;

pub use audit::{Audit, AuditFilter, AuditSink};
pub use consul::{ConsulApi, ConsulResponse};
pub use limits::Limits;
pub use metrics_push::{MetricsPush, MetricsSink, PushProtocol, push_metrics};
pub use regions::OtherRegions;
pub use serve::{serve, serve_consul, serve_regions, serve_tasks};
pub use tls::HttpTls;

/// What request handlers have access to.
#[derive(Clone)]
pub struct App {
    /// The cluster, in the name of the caller.
    pub api: Arc<dyn Api>,
    /// The cluster for the agent's own work, such as its metrics. No response may show more of it
    /// than everybody may see.
    pub own_api: Arc<dyn Api>,
    /// This agent.
    pub agent: Arc<dyn AgentApi>,
    /// The clients.
    pub nodes: Arc<dyn Nodes>,
    pub env: Env,
    /// The web UI, unless it is disabled.
    pub pages: Option<tumen_dto::page::Pages>,
    pub limits: Limits,
    /// Where requests are recorded that change something.
    pub audit: Option<Audit>,
    /// Without it, there are no other regions.
    pub regions: Option<OtherRegions>,
}
