//! Stops allocations whose group sets `stop_on_client_after` when no server has responded for that
//! long. The servers start the replacements after the same time.
//!
//! While such an allocation runs, the client sends a request to the servers every
//! [`PROBE_INTERVAL`] and measures the time since the last response with the machine's own clock.
//! The time is saved, so that an agent that starts on a disconnected node knows it too.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use tumen_env::{Env, timeout};
use tumen_model::{AllocId, NodeId, Timestamp};
use tumen_rpc::api::{Api, Query, Read};

use super::manager::AllocManager;
use super::runner::AllocCommand;
use crate::state_db::StateDb;

/// How often a request is sent; more often for groups with a shorter limit.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);
/// How long a response may take.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Stops allocations while the node is disconnected.
pub(crate) struct DisconnectWatcher {
    pub(crate) env: Env,
    pub(crate) api: Arc<dyn Api>,
    pub(crate) node: NodeId,
    pub(crate) allocs: AllocManager,
    pub(crate) state_db: StateDb,
}

/// When a server last responded.
#[derive(Clone, Copy)]
struct LastContact {
    /// In this run of the agent; without a response, the start of the agent.
    at: Instant,
    /// How long no server had responded at that time.
    before: Duration,
}

impl LastContact {
    fn elapsed(self, now: Instant) -> Duration {
        self.before + now.saturating_duration_since(self.at)
    }
}

impl DisconnectWatcher {
    /// Runs until `token` is cancelled.
    pub(crate) async fn run(self, token: CancellationToken) {
        token.run_until_cancelled(self.watch()).await;
    }

    async fn watch(self) {
        let mut last_contact = self.saved_contact().await;
        loop {
            let limited = self.allocs.stop_on_client_after();
            let Some(shortest) = limited.iter().map(|(_, after)| *after).min() else {
                // An allocation that starts later was received from a server, so one responds.
                last_contact = self.contact_now();
                self.env.clock.sleep(PROBE_INTERVAL).await;
                continue;
            };
            if self
                .probe(shortest.saturating_sub(self.elapsed(last_contact)))
                .await
            {
                last_contact = self.contact_now();
                self.save_contact().await;
            }
            let next = self.stop_due(&limited, self.elapsed(last_contact));
            let pause = next
                .unwrap_or(PROBE_INTERVAL)
                .min(PROBE_INTERVAL)
                .min(shortest / 2);
            self.env.clock.sleep(pause).await;
        }
    }

    fn contact_now(&self) -> LastContact {
        LastContact {
            at: self.env.clock.now(),
            before: Duration::ZERO,
        }
    }

    fn elapsed(&self, last_contact: LastContact) -> Duration {
        last_contact.elapsed(self.env.clock.now())
    }

    /// Returns whether a server with a quorum responds within `left`, the time until the next
    /// allocation must stop. If none is left, this is the last attempt before the stop.
    async fn probe(&self, left: Duration) -> bool {
        let limit = if left.is_zero() {
            RESPONSE_TIMEOUT
        } else {
            left.min(RESPONSE_TIMEOUT)
        };
        let request = self.api.read(Query::now(Read::Node(self.node)));
        matches!(timeout(&*self.env.clock, limit, request).await, Ok(Ok(_)))
    }

    /// Stops the allocations whose limit is reached; returns the time until the next one is.
    fn stop_due(&self, limited: &[(AllocId, Duration)], elapsed: Duration) -> Option<Duration> {
        let (due, later): (Vec<_>, Vec<_>) =
            limited.iter().partition(|(_, after)| *after <= elapsed);
        for (id, after) in due {
            // A busy runner gets the command the next time.
            if self.allocs.send(id, AllocCommand::Disconnected(after)) {
                tracing::warn!(
                    target: "client", alloc_id = %id, ?elapsed,
                    "no server responds: stopping the allocation (stop_on_client_after)"
                );
            }
        }
        later.iter().map(|(_, after)| *after - elapsed).min()
    }

    /// The last response that an earlier run of the agent received.
    async fn saved_contact(&self) -> LastContact {
        let known = self.state_db.last_contact().await.unwrap_or_else(|error| {
            tracing::error!(
                target: "client", %error,
                "could not read the time of the last response"
            );
            None
        });
        let now = Timestamp(self.env.clock.wall());
        LastContact {
            before: known.map_or(Duration::ZERO, |at| now.since(at)),
            ..self.contact_now()
        }
    }

    async fn save_contact(&self) {
        let now = Timestamp(self.env.clock.wall());
        if let Err(error) = self.state_db.set_last_contact(now).await {
            tracing::error!(
                target: "client", %error,
                "could not save the time of the last response"
            );
        }
    }
}
