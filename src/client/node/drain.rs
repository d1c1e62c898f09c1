//! Drains the node when the agent leaves, and makes it eligible again when the agent is back.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use tumen_env::task::backoff::Backoff;
use tumen_env::{Env, timeout};
use tumen_model::cluster::node::{DrainLimit, DrainSpec};
use tumen_model::operation::{DrainNode, SetNodeEligibility};
use tumen_model::{Eligibility, Index, Node, NodeId};
use tumen_rpc::api::{Api, ApiError, Op, Query, read};

use crate::Client;
use crate::servers::call;
use crate::state_db::StateDb;

/// How long one read of the node waits for a change.
const READ_WAIT: Duration = Duration::from_secs(60);
/// How long the end of a drain may take, beyond its deadline and the kill timeout of the tasks.
const DRAIN_MARGIN: Duration = Duration::from_secs(30);
/// The pause after a read that failed.
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// How often the remaining allocations are counted.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Client {
    /// Has the servers migrate all allocations. Returns when none runs here any more, or with an
    /// error when that takes too long.
    pub async fn drain(&self, api: &dyn Api, spec: DrainSpec) -> Result<(), ApiError> {
        self.start_drain(api, spec).await?;
        let clock = &*self.context.env.clock;
        let limit = match spec.limit {
            DrainLimit::After(limit) => limit + self.context.max_kill_timeout + DRAIN_MARGIN,
            DrainLimit::AtOnce => self.context.max_kill_timeout + DRAIN_MARGIN,
            DrainLimit::Never => {
                self.drained(api).await;
                return Ok(());
            }
        };
        if timeout(clock, limit, self.drained(api)).await.is_err() {
            let text = format!(
                "{} allocations still run after {limit:?}",
                self.unfinished_allocs()
            );
            return Err(ApiError::Unavailable(text));
        }
        Ok(())
    }

    async fn start_drain(&self, api: &dyn Api, spec: DrainSpec) -> Result<(), ApiError> {
        let (node, _) = read_node(api, self.node_id, 0).await?;
        let eligible = |n: &Node| n.eligibility == Eligibility::Eligible && n.drain.is_none();
        if node.as_deref().is_some_and(eligible)
            && let Err(error) = self.context.state_db.set_drained_on_shutdown(true).await
        {
            tracing::error!(
                target: "client", %error,
                "could not save the drain: the node will stay ineligible after a restart"
            );
        }
        let message = ("message".to_string(), "the agent is leaving".to_string());
        let op = Op::DrainNode(DrainNode {
            id: self.node_id,
            spec: Some(spec),
            mark_eligible: false,
            meta: BTreeMap::from([message]),
        });
        call(&self.context.env, api, op).await?;
        tracing::info!(target: "client", running = self.unfinished_allocs(), "draining the node");
        Ok(())
    }

    /// Waits until the drain is complete and the last allocation is finished and reported.
    async fn drained(&self, api: &dyn Api) {
        let clock = &*self.context.env.clock;
        let mut seen = 0;
        loop {
            match read_node(api, self.node_id, seen).await {
                Ok((None, _)) => break,
                Ok((Some(node), _)) if node.drain.is_none() => break,
                Ok((_, index)) => seen = index,
                Err(error) => {
                    tracing::warn!(
                        target: "client", %error,
                        "could not read the state of the drain"
                    );
                    clock.sleep(RETRY_DELAY).await;
                }
            }
        }
        while self.unfinished_allocs() > 0 || !self.context.alloc_sync.is_idle() {
            clock.sleep(POLL_INTERVAL).await;
        }
        tracing::info!(target: "client", "node drain complete");
    }
}

/// Makes the node eligible again if an earlier run of the agent drained it when it left.
pub(crate) struct EligibilityRestorer {
    pub(crate) env: Env,
    pub(crate) api: Arc<dyn Api>,
    pub(crate) node: NodeId,
    pub(crate) state_db: StateDb,
    pub(crate) registered: watch::Receiver<bool>,
}

impl EligibilityRestorer {
    /// Returns when the node is eligible. If `token` is cancelled first, the next run tries again.
    pub(crate) async fn run(mut self, token: CancellationToken) {
        let mut backoff = Backoff::for_reads(self.env.clone());
        loop {
            let Some(restored) = token.run_until_cancelled(self.restore()).await else {
                return;
            };
            match restored {
                Ok(()) => return,
                Err(error) => {
                    tracing::warn!(
                        target: "client", %error,
                        "could not make the node eligible yet"
                    );
                }
            }
            if !backoff.wait(&token).await {
                return;
            }
        }
    }

    async fn restore(&mut self) -> Result<(), ApiError> {
        let unreadable =
            |e: tumen_env::files::store::StoreError| ApiError::Unavailable(e.to_string());
        if !self
            .state_db
            .drained_on_shutdown()
            .await
            .map_err(unreadable)?
        {
            return Ok(());
        }
        if self.registered.wait_for(|known| *known).await.is_err() {
            return Ok(()); // the client has ended
        }
        let id = self.node;
        let (node, _) = read_node(&*self.api, id, 0).await?;
        let op = if node.is_some_and(|n| n.drain.is_some()) {
            // The agent did not wait for the end of the drain.
            Op::DrainNode(DrainNode {
                id,
                spec: None,
                mark_eligible: true,
                meta: BTreeMap::new(),
            })
        } else {
            Op::SetNodeEligibility(SetNodeEligibility {
                id,
                eligibility: Eligibility::Eligible,
            })
        };
        call(&self.env, &*self.api, op).await?;
        self.state_db
            .set_drained_on_shutdown(false)
            .await
            .map_err(unreadable)
    }
}

/// Reads the node from the servers, once it has changed after `index`.
async fn read_node(
    api: &dyn Api,
    id: NodeId,
    index: Index,
) -> Result<(Option<Arc<Node>>, Index), ApiError> {
    let query = |read| Query {
        min_index: index,
        wait: if index > 0 { READ_WAIT } else { Duration::ZERO },
        ..Query::now(read)
    };
    let reply = read::node(id).send(api, query).await?;
    Ok((reply.value, reply.index))
}
