//! Whether ACLs are enforced: a fact of the replicated state, which `acl.enabled` of any server sets.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::watch;

use super::Ctx;
use tumen_model::acl::AclWrite;
use tumen_model::{Access, Caller, ClusterView, Level, RequestId};
use tumen_rpc::api::RaftServer;
use tumen_rpc::wire::{ApiRequest, ApiResponse};
use tumen_rpc::{AclStatus, Api, ApiError, Body, Call, ConnKind, Op, Query, Read, read};
use tumen_state::acl_command::AclChange;
use tumen_state::{Change, Key, Snapshot, Table};

/// The pause before the leader is asked again.
const RETRY: Duration = Duration::from_millis(500);
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// What this server knows about ACLs besides its state.
#[derive(Default)]
pub(crate) struct AclKnowledge {
    /// Whether the leader has said that they are disabled.
    confirmed: AtomicBool,
    pub published: watch::Sender<AclStatus>,
}

impl Ctx {
    pub(super) fn enforces_acls(&self, view: &Snapshot) -> bool {
        self.acl.enabled || view.acl().enabled == Some(true)
    }

    /// What the state says. A server that catches up may not have the entry that enables ACLs yet:
    /// if there is reason to expect one, it does not know until it has asked the leader.
    pub(super) fn acl_status(&self, view: &Snapshot) -> AclStatus {
        let is_new = self.acl.starts_closed && view.index() == 0;
        let is_expected = is_new || view.acl().bootstrapped != 0;
        let confirmed = self.acl_knowledge.confirmed.load(Ordering::Relaxed);
        match view.acl().enabled {
            Some(enabled) => enabled.into(),
            None if is_expected && !confirmed && !self.acl.enabled => AclStatus::Unknown,
            None => AclStatus::Disabled,
        }
    }

    pub(super) fn publish_acl_status(&self) {
        let status = self.acl_status(&self.snapshot());
        let published = &self.acl_knowledge.published;
        published.send_if_modified(|known| std::mem::replace(known, status) != status);
    }
}

/// Keeps the published status current. Runs on every server.
pub(super) async fn publish(ctx: Arc<Ctx>) {
    let watcher = ctx.raft.store().watch([Key::Table(Table::Acl)]);
    loop {
        ctx.publish_acl_status();
        watcher.changed().await;
    }
}

/// Enables ACLs if the configuration says so, and resolves an unknown status. `leader` forwards.
pub(super) async fn settle(ctx: Arc<Ctx>, leader: Arc<dyn Api>) {
    let mut changes = ctx.acl_knowledge.published.subscribe();
    loop {
        let status = *changes.borrow_and_update();
        if ctx.acl.enabled && status != AclStatus::Enabled {
            match enable(&ctx, &*leader).await {
                Ok(()) => {
                    tracing::info!(target: "server", "`acl.enabled` has enabled ACLs for the cluster")
                }
                Err(error) => {
                    tracing::debug!(target: "server", %error, "ACLs are not enabled for the cluster yet")
                }
            }
        } else if status == AclStatus::Unknown {
            let asked = read::authorize(Access::Management).send(&*leader, Query::now);
            if asked.await.is_ok() {
                ctx.acl_knowledge.confirmed.store(true, Ordering::Relaxed);
            }
            ctx.publish_acl_status();
        } else {
            super::changed(&mut changes).await;
            continue;
        }
        ctx.env.clock.sleep(RETRY).await;
    }
}

async fn enable(ctx: &Ctx, leader: &dyn Api) -> Result<(), ApiError> {
    if ctx.snapshot().level() < Level::CLUSTER_ACL {
        return Err(ctx.needs_level(Level::CLUSTER_ACL));
    }
    let call = Call {
        request: RequestId(ctx.env.entropy.uuid()),
        timeout: CALL_TIMEOUT,
        op: Op::ChangeAcl(Box::new(AclWrite::SetEnabled(true))),
        caller: Caller::Agent,
    };
    leader.call(call).await.map(drop)
}

/// A server that would enable ACLs again, among those that respond.
pub(super) async fn configured_server(ctx: &Ctx) -> Option<String> {
    if ctx.acl.enabled {
        return Some("the leader".to_owned());
    }
    let pool = &ctx.cluster.as_ref()?.pool;
    let request = &ApiRequest::Read {
        forwarded: true,
        query: Query {
            caller: Caller::Agent,
            ..Query::stale(Read::AclSetting)
        },
    };
    let ask = |server: RaftServer| async move {
        let response = pool.call(server.addr, ConnKind::Api, request, CALL_TIMEOUT);
        let is_set = matches!(
            response.await,
            Ok(ApiResponse::Read(Ok(read))) if read.body == Body::AclSetting(true)
        );
        is_set.then(|| format!("server {}", server.name))
    };
    let others = ctx.raft.view().servers.into_iter().filter(|s| !s.leader);
    join_all(others.map(ask)).await.into_iter().flatten().next()
}

/// Enables ACLs before the first call of a term, so that no client of a new cluster sees them
/// disabled.
pub(super) async fn enable_as_leader(ctx: &Ctx) {
    let view = ctx.snapshot();
    if ctx.acl.enabled && view.level() >= Level::CLUSTER_ACL && view.acl().enabled != Some(true) {
        let change = AclChange::SetEnabled(true);
        let change = Change::ChangeAcl(Box::new(change));
        ctx.propose_or_log("enabling ACLs", change).await;
    }
}
