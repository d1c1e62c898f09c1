//! The agent's copy of the catalog: one blocking read of the servers, however many programs wait.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::error::ConsulError;
use tumen_env::task::backoff::Backoff;
use tumen_env::{Env, timeout};
use tumen_model::catalog::{CatalogNode, CatalogQuery, Listing, Scope, folded};
use tumen_model::{Index, NodeId, ServiceRegistration};
use tumen_rpc::api::catalog;
use tumen_rpc::{Api, Query, Reply, read};

/// How long one read waits for a change.
const READ_WAIT: Duration = Duration::from_secs(300);
/// The pause between two reads. The changes meanwhile cost the servers one.
const READ_PAUSE: Duration = Duration::from_millis(100);
/// How long a request waits for the copy to be read, or to catch up.
const CATCH_UP_MAX: Duration = Duration::from_secs(7);
/// The copy is kept up to date for at least this long after the last request.
const KEPT_FOR: Duration = Duration::from_secs(600);

/// The catalog at one time.
#[derive(Clone, Default)]
pub(super) struct Snapshot {
    /// Rises with each change. That of the servers does not when one of them fails.
    pub index: Index,
    /// By their folded names.
    pub services: BTreeMap<String, Service>,
    pub nodes: BTreeMap<NodeId, CatalogNode>,
    /// The index of the servers.
    read_at: Index,
    known_leader: bool,
    last_contact: Duration,
    /// Since when no server answers.
    unanswered_since: Option<Instant>,
}

/// The instances of one name.
#[derive(Clone)]
pub(super) struct Service {
    /// When one of them, or its node, last changed.
    pub index: Index,
    pub instances: Arc<[ServiceRegistration]>,
}

impl Snapshot {
    /// The snapshot that follows this one.
    fn next(&self, reply: Reply<Listing>) -> Self {
        let index = reply.index.max(self.index + 1);
        let nodes = reply.value.nodes.into_iter().map(|node| (node.id, node));
        let nodes: BTreeMap<_, _> = nodes.collect();
        let mut by_name: BTreeMap<String, Vec<_>> = BTreeMap::new();
        for instance in reply.value.instances {
            let name = folded(&instance.name);
            by_name.entry(name).or_default().push(instance);
        }
        let is_in_place =
            |one: &ServiceRegistration| nodes.get(&one.node_id) == self.nodes.get(&one.node_id);
        let mut has_changed =
            self.index == 0 || nodes != self.nodes || by_name.len() != self.services.len();
        let mut services = BTreeMap::new();
        for (name, mut instances) in by_name {
            instances.sort_by(|a, b| a.id.cmp(&b.id));
            let same = self.services.get(&name).filter(|known| {
                *known.instances == *instances && instances.iter().all(is_in_place)
            });
            has_changed |= same.is_none();
            let service = same.cloned().unwrap_or_else(|| Service {
                index,
                instances: instances.into(),
            });
            services.insert(name, service);
        }
        Self {
            index: if has_changed { index } else { self.index },
            services,
            nodes,
            read_at: reply.index,
            known_leader: reply.known_leader,
            last_contact: reply.last_contact,
            unanswered_since: None,
        }
    }

    pub(super) fn knows_leader(&self) -> bool {
        self.known_leader && self.unanswered_since.is_none()
    }

    /// For how long it may have missed changes.
    pub(super) fn age(&self, now: Instant) -> Duration {
        self.last_contact + now.saturating_duration_since(self.unanswered_since.unwrap_or(now))
    }
}

pub(super) struct CatalogCopy {
    env: Env,
    api: Arc<dyn Api>,
    /// `None` while it is not followed.
    latest: watch::Sender<Option<Arc<Snapshot>>>,
    asked_for: Notify,
}

/// The use of the copy by one request.
pub(super) struct Subscription<'a> {
    copy: &'a CatalogCopy,
    latest: watch::Receiver<Option<Arc<Snapshot>>>,
}

impl CatalogCopy {
    pub(super) fn new(env: &Env, api: Arc<dyn Api>) -> Self {
        Self {
            env: env.clone(),
            api,
            latest: watch::Sender::new(None),
            asked_for: Notify::new(),
        }
    }

    pub(super) fn subscribe(&self) -> Subscription<'_> {
        let latest = self.latest.subscribe();
        self.asked_for.notify_one();
        Subscription { copy: self, latest }
    }

    /// Reads the catalog after each change while it is used, so that agents which nobody asks cost the
    /// servers nothing.
    pub(super) async fn follow(&self, token: &CancellationToken) {
        let mut index = 0;
        loop {
            self.asked_for.notified().await;
            tokio::select! {
                biased;
                () = self.unused() => {}
                () = self.read_changes(index, token) => return,
            }
            let last = self.latest.send_replace(None);
            index = last.map_or(index, |last| last.index);
        }
    }

    async fn unused(&self) {
        loop {
            let asked = timeout(&*self.env.clock, KEPT_FOR, self.asked_for.notified()).await;
            if asked.is_err() && self.latest.is_closed() {
                return;
            }
        }
    }

    /// Ends only when `token` is cancelled. `index`: the highest that a caller has seen.
    async fn read_changes(&self, index: Index, token: &CancellationToken) {
        let mut backoff = Backoff::for_reads(self.env.clone());
        let mut known = Arc::new(Snapshot {
            index,
            ..Snapshot::default()
        });
        loop {
            let is_first = known.read_at == 0;
            // After a failure, an answer at once says that the servers are back.
            let min_index = known.unanswered_since.map_or(known.read_at, |_| 0);
            let query = |read| Query {
                stale: true,
                min_index,
                wait: READ_WAIT,
                ..Query::now(read)
            };
            match catalog::read(&*self.api, &CatalogQuery::all(), query).await {
                Ok(reply) => {
                    backoff.reset();
                    known = Arc::new(known.next(reply));
                    self.latest.send_replace(Some(known.clone()));
                    self.env.clock.sleep(READ_PAUSE).await;
                }
                Err(error) => {
                    tracing::debug!(target: "consul", %error, "could not read the catalog");
                    if !is_first && known.unanswered_since.is_none() {
                        Arc::make_mut(&mut known).unanswered_since = Some(self.env.clock.now());
                        self.latest.send_replace(Some(known.clone()));
                    }
                    if !backoff.wait(token).await {
                        return;
                    }
                }
            }
        }
    }
}

impl Subscription<'_> {
    pub(super) async fn current(&mut self) -> Result<Arc<Snapshot>, ConsulError> {
        self.at_least(0).await
    }

    /// A snapshot with all that the leader has now of one service, or of all.
    pub(super) async fn consistent(
        &mut self,
        service: Option<&str>,
    ) -> Result<Arc<Snapshot>, ConsulError> {
        // No job has this namespace, so only the index comes back.
        let (api, none) = (&*self.copy.api, "".into());
        let index = match service {
            Some(name) => {
                let query = CatalogQuery::named(name, Scope::Only(none));
                catalog::read(api, &query, Query::now).await?.index
            }
            None => {
                let read = read::services(Some(none));
                read.send(api, Query::now).await?.index
            }
        };
        self.at_least(index).await
    }

    /// Waits for a snapshot after the one that was returned last.
    pub(super) async fn next(&mut self) -> Arc<Snapshot> {
        loop {
            // The sender is borrowed, so this does not fail.
            self.latest.changed().await.ok();
            if let Some(next) = self.latest.borrow_and_update().clone() {
                return next;
            }
        }
    }

    async fn at_least(&mut self, index: Index) -> Result<Arc<Snapshot>, ConsulError> {
        let is_there = |one: &Option<Arc<Snapshot>>| one.iter().any(|one| one.read_at >= index);
        let clock = &*self.copy.env.clock;
        match timeout(clock, CATCH_UP_MAX, self.latest.wait_for(is_there)).await {
            Ok(Ok(found)) => found.clone().ok_or(ConsulError::NoCatalog),
            Ok(Err(_)) | Err(_) => Err(ConsulError::NoCatalog),
        }
    }
}
