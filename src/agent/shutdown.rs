//! Stops an agent, one subsystem after the other.

use std::sync::Arc;
use std::time::Duration;

use tumen_client::{Client, Identity};
use tumen_consensus::Consensus;
use tumen_env::real::remove_tree;
use tumen_env::{Clock, Env, timeout};
use tumen_gossip::Gossip;
use tumen_model::operation::NodeCredentials;
use tumen_model::{Caller, RequestId};
use tumen_rpc::{Api, Call, Op};

use super::build::Agent;
use super::member_cache::MemberCache;
use super::subsystem::Subsystem;

/// The timeout of each step; the next one starts anyway.
const STEP_MAX: Duration = Duration::from_secs(10);
/// The timeout for notifying the servers that the node will return.
const ANNOUNCE_MAX: Duration = Duration::from_secs(1);

impl Agent {
    /// Stops everything, each step for a limited time. With `leave` the agent leaves the cluster
    /// permanently; otherwise the servers expect its node to return.
    pub async fn shutdown(self, leave: bool) {
        let clock = &*self.env.clock;
        let dev = self.dirs.temporary;
        // Accept no new requests while the rest stops.
        self.http.cancel();
        if let Some(bootstrap) = self.bootstrap {
            step(clock, "bootstrap", STEP_MAX, bootstrap.stop()).await;
        }
        if let Some((consensus, _)) = &self.server {
            let transfer = transfer_leadership(consensus);
            step(clock, "leadership", STEP_MAX, transfer).await;
        }
        if let Some((client, identity)) = self.client {
            if dev {
                // This also stops and removes all tasks.
                step(clock, "client", STEP_MAX * 6, client.destroy_all_allocs()).await;
            } else {
                let announces = !leave && client.is_registered();
                let returns = announces.then_some((&self.env, &self.api, identity));
                step(clock, "client", STEP_MAX, stop_client(client, returns)).await;
            }
        }
        for proxy in self.proxies {
            step(clock, "proxy", STEP_MAX, proxy.stop()).await;
        }
        step(clock, "http", STEP_MAX, self.http.stop()).await;
        step(clock, "discovery", STEP_MAX, self.discovery.stop()).await;
        let forget = (leave && !self.rejoin_after_leave).then_some(self.member_cache);
        let gossip = stop_gossip(self.gossip, leave, forget);
        step(clock, "gossip", STEP_MAX, gossip).await;
        step(
            clock,
            "server",
            STEP_MAX,
            stop_server(self.server, self.rpc),
        )
        .await;
        step(clock, "connections", STEP_MAX, self.pool.shutdown()).await;
        self.process.cancel();
        drop(self.dirs.lock);
        if dev && let Err(error) = remove_tree(&self.dirs.root) {
            let dir = self.dirs.root.display();
            tracing::warn!(target: "agent", %dir, %error, "could not delete the data directory");
        }
        tracing::info!(target: "agent", "shutdown complete");
    }
}

async fn step(clock: &dyn Clock, name: &str, limit: Duration, work: impl Future<Output = ()>) {
    if timeout(clock, limit, work).await.is_err() {
        tracing::warn!(target: "agent", step = name, "shutdown step timed out");
    }
}

/// Transfers leadership before a leader stops, so that the others need not detect its failure
/// first.
async fn transfer_leadership(consensus: &Consensus) {
    let others = consensus.members().iter().filter(|m| m.voter).count() > 1;
    if !others || !consensus.leadership().borrow().is_leader {
        return;
    }
    if let Err(error) = consensus.transfer_leadership(None).await {
        tracing::warn!(
            target: "agent", %error,
            "could not transfer leadership: the other servers will elect a leader"
        );
    }
}

/// Stops the client and leaves its tasks running. With `returns` it first notifies the servers that
/// the node will return.
async fn stop_client(client: Client, returns: Option<(&Env, &Arc<dyn Api>, Identity)>) {
    if let Some((env, api, identity)) = returns {
        let call = Call {
            request: RequestId(env.entropy.uuid()),
            timeout: ANNOUNCE_MAX,
            op: Op::NodeRestarting(NodeCredentials {
                node: identity.id,
                secret: identity.secret,
            }),
            caller: Caller::Anonymous,
        };
        let announced = timeout(&*env.clock, ANNOUNCE_MAX, api.call(call)).await;
        if !matches!(announced, Ok(Ok(_))) {
            tracing::warn!(
                target: "agent", "could not notify the servers that the node will return"
            );
        }
    }
    client.detach().await;
}

async fn stop_gossip(
    (gossip, subsystem): (Gossip, Subsystem),
    leave: bool,
    forget: Option<MemberCache>,
) {
    if leave && let Err(error) = gossip.leave().await {
        tracing::debug!(target: "agent", %error, "could not notify the other members of the leave");
    }
    if let Some(cache) = forget
        && let Err(error) = cache.clear().await
    {
        tracing::warn!(target: "agent", %error, "could not delete the saved members");
    }
    subsystem.stop().await;
}

async fn stop_server(server: Option<(Consensus, Subsystem)>, rpc: Subsystem) {
    let Some((consensus, server)) = server else {
        return rpc.stop().await;
    };
    server.stop().await;
    rpc.stop().await;
    if let Err(error) = consensus.shutdown().await {
        tracing::error!(target: "agent", %error, "could not close the Raft log");
    }
}
