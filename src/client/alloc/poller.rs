//! Reads from the servers which allocations should run here, by long polls, and applies the
//! changes.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use tumen_env::task::backoff::Backoff;
use tumen_model::{AllocClientStatus, Index, Node};
use tumen_rpc::api::{Api, ClientAllocs, Query, read};

use super::diff::{self, AllocChange};
use super::manager::AllocManager;
use super::runner::ClientContext;
use crate::Identity;
use crate::node::registration::Registration;

/// How long one poll waits for a change.
const POLL_WAIT: Duration = Duration::from_secs(300);

/// Registers the node, polls the servers and starts, updates and removes allocations.
pub(crate) struct AllocPoller {
    pub(crate) context: ClientContext,
    pub(crate) api: Arc<dyn Api>,
    pub(crate) identity: Identity,
    pub(crate) registration: Registration,
    pub(crate) allocs: AllocManager,
    pub(crate) registered: watch::Sender<bool>,
    /// The index of the last response that was applied, also by earlier runs of the agent. An older
    /// response is applied only if a quorum confirmed it.
    pub(crate) last_index: Index,
}

impl AllocPoller {
    /// Runs until `token` is cancelled.
    pub(crate) async fn run(mut self, token: CancellationToken) {
        let mut backoff = Backoff::for_reads(self.context.env.clone());
        let mut min_index = 0;
        // Whether the runners have everything up to `min_index`.
        let mut up_to_date = true;
        loop {
            let poll = self.poll(min_index, up_to_date);
            let Some(response) = token.run_until_cancelled(poll).await else {
                return;
            };
            match response {
                Some((wanted, _)) if !wanted.known => {
                    self.registered.send_replace(false);
                    min_index = 0;
                }
                // A response that a quorum confirmed is new, whatever its index: the indexes of a
                // cluster that was restored from a snapshot begin below the old ones.
                Some((wanted, index)) if index >= self.last_index || wanted.linearizable => {
                    backoff.reset();
                    self.save_cluster(&wanted).await;
                    self.follow_acls(wanted.acl_enabled).await;
                    up_to_date = self.apply(&wanted);
                    if index > min_index {
                        self.save_index(index).await;
                    }
                    min_index = index;
                    continue;
                }
                Some((_, index)) => {
                    tracing::debug!(target: "client", index, "ignored an outdated response");
                }
                None => {}
            }
            if !backoff.wait(&token).await {
                return;
            }
        }
    }

    /// Registers the node if the servers do not know it, then reads its allocations. An error is
    /// logged.
    async fn poll(&self, min_index: Index, changes_only: bool) -> Option<(ClientAllocs, Index)> {
        if !*self.registered.borrow() {
            self.register().await?;
        }
        let read = read::client_allocs(self.identity.id, self.identity.secret, changes_only);
        let query = |read| Query {
            min_index,
            wait: POLL_WAIT,
            ..Query::now(read)
        };
        match read.send(&*self.api, query).await {
            Ok(reply) => Some((reply.value, reply.index)),
            Err(error) => {
                tracing::warn!(
                    target: "client", %error,
                    "could not read allocations from the servers"
                );
                None
            }
        }
    }

    async fn register(&self) -> Option<()> {
        let node = || self.context.node.borrow().clone();
        let registered = |node: Arc<Node>| {
            tracing::info!(target: "client", node_id = %node.id, "node registration complete");
            self.registered.send_replace(true);
        };
        if let Err(error) = self.registration.register(node, registered).await {
            tracing::warn!(target: "client", %error, "could not register the node");
            return None;
        }
        Some(())
    }

    /// Returns whether every runner has received its part. A busy one needs it again.
    fn apply(&self, wanted: &ClientAllocs) -> bool {
        self.context.alloc_sync.set_level(wanted.level);
        let mut received = true;
        for change in diff::changes(wanted, &self.allocs.existing()) {
            match change {
                AllocChange::Start(alloc) => self.allocs.start(alloc),
                AllocChange::Update(alloc) => received &= self.allocs.update(alloc),
                AllocChange::ReportComplete(alloc) => {
                    let status = AllocClientStatus::Complete;
                    self.allocs.report_not_running(&alloc, status);
                }
                AllocChange::Remove(id) => self.allocs.remove(id),
            }
        }
        self.allocs.confirm(&wanted.allocs) && received
    }

    async fn save_cluster(&self, response: &ClientAllocs) {
        let Some(cluster) = response.cluster else {
            return;
        };
        if let Err(error) = self.registration.join_cluster(cluster).await {
            tracing::error!(
                target: "client", error = &error as &dyn std::error::Error,
                "could not save the cluster's id"
            );
        }
    }

    async fn follow_acls(&self, enabled: bool) {
        let status = &self.context.acl_status;
        if *status.borrow() == enabled.into() {
            return;
        }
        status.send_replace(enabled.into());
        if let Err(error) = self.context.state_db.set_acl_enabled(enabled).await {
            tracing::error!(
                target: "client", error = &error as &dyn std::error::Error,
                "could not save whether ACLs are enabled"
            );
        }
    }

    async fn save_index(&mut self, index: Index) {
        self.last_index = index;
        if let Err(error) = self.context.state_db.set_last_index(index).await {
            tracing::error!(
                target: "client", error = &error as &dyn std::error::Error,
                "could not save the index of the last response"
            );
        }
    }
}
