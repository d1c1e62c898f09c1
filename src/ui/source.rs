//! Reads the data of a page, and waits until it has changed.
//!
//! A [`Source`] is used for a single rendering. It records the queries of the page and their
//! indexes. [`Source::changed`] waits for changes of the cluster's state with blocking queries, and
//! for changes of members and leader with a watch. Resource usage has no index; pages that show it
//! are rendered again after [`SAMPLE_INTERVAL`].

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all, select_all};
use maud::{Markup, html};
use parking_lot::Mutex;

use tumen_dto::explain;
use tumen_env::timeout;
use tumen_model::scheduling::why::{Subject, Verdict, Why};
use tumen_model::{
    Access, Allocation, Capability, Index, Members, Node, NodeStatus, Purpose, Timestamp,
};
use tumen_rpc::{
    ApiError, NodeRequest, NodeResponse, Query, QueryResponse, Read, Reply, TypedRead, read,
};

use super::Ui;

/// The maximum duration of a blocking query, which is then repeated.
const WAIT_MAX: Duration = Duration::from_secs(300);

/// How long a client may take to respond. After that, the page is rendered without its data.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(2);

/// The interval at which resource usage is updated.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);

/// How often it is checked whether the viewer may still see an open page.
const RECHECK_INTERVAL: Duration = Duration::from_secs(30);

/// Reads the data for a single rendering of a page.
pub(super) struct Source {
    pub ui: Ui,
    /// Whether the viewer may see the members of the gossip.
    sees_members: bool,
    /// Completes when the members or the leader have changed since the start of this rendering.
    local_changed: Mutex<Option<BoxFuture<'static, ()>>>,
    dependencies: Mutex<Dependencies>,
}

/// The data from which the page was rendered.
#[derive(Default)]
struct Dependencies {
    reads: Vec<(Read, Index)>,
    /// Whether the page shows data without an index.
    samples: bool,
    /// Whether a response was from a server that knows no leader.
    leaderless: bool,
}

impl Source {
    pub(super) async fn open(ui: Ui) -> Self {
        let sees_members = !ui.agent.info().acl_enabled
            || read::authorize(Access::ReadAgent)
                .send(&*ui.api, Query::stale)
                .await
                .is_ok();
        Self {
            sees_members,
            local_changed: Mutex::new(Some(ui.agent.changed())),
            dependencies: Mutex::default(),
            ui,
        }
    }

    /// The current time.
    pub(super) fn now(&self) -> Timestamp {
        Timestamp(self.ui.env.clock.wall())
    }

    /// All members of the gossip; none if the viewer may not see them.
    pub(super) fn members(&self) -> Members {
        if self.sees_members {
            self.ui.agent.members()
        } else {
            Members::default()
        }
    }

    /// [`read`](Self::read), with an empty result for what the viewer may not see.
    pub(super) async fn read_or_default<T: Default>(
        &self,
        read: TypedRead<T>,
    ) -> Result<T, ApiError> {
        match self.read(read).await {
            Err(ApiError::Denied) => Ok(T::default()),
            found => found.map(|found| found.value),
        }
    }

    /// Runs a stale query, so that pages work without a leader.
    pub(super) fn read<T>(
        &self,
        read: TypedRead<T>,
    ) -> impl Future<Output = Result<Reply<T>, ApiError>> {
        read.send_with(move |read| self.run(read))
    }

    /// Runs the query, and records it as a dependency of the page.
    async fn run(&self, read: Read) -> Result<QueryResponse, ApiError> {
        let reply = self
            .ui
            .api
            .read(Query {
                stale: true,
                ..Query::now(read.clone())
            })
            .await?;
        let mut dependencies = self.dependencies.lock();
        dependencies.leaderless |= !reply.known_leader;
        // The Raft configuration has no index; `local_changed` reports a new leader.
        if read == Read::ClusterHealth {
            dependencies.samples = true;
        } else if read != Read::Raft {
            dependencies.reads.push((read, reply.index));
        }
        drop(dependencies);
        Ok(reply)
    }

    /// Whether the data is from a server that knows no leader, and may be out of date.
    pub(super) fn leaderless(&self) -> bool {
        self.dependencies.lock().leaderless
    }

    /// Sends a request to a client, for data without an index. The error is a text for the page.
    pub(super) async fn request(
        &self,
        node: &Node,
        request: NodeRequest,
    ) -> Result<NodeResponse, String> {
        self.dependencies.lock().samples = true;
        let client = self.ui.nodes.node(node.id, node.rpc_addr);
        match timeout(&*self.ui.env.clock, CLIENT_TIMEOUT, client.request(request)).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err(format!(
                "no response from the client in {} s",
                CLIENT_TIMEOUT.as_secs()
            )),
        }
    }

    /// The nodes that are not down; `None` if the viewer may not see them.
    pub(super) async fn live_nodes(&self) -> Option<Vec<Arc<Node>>> {
        let mut nodes = self.read(read::nodes()).await.ok()?.value;
        nodes.retain(|node| node.status != NodeStatus::Down);
        Some(nodes)
    }

    /// Sends a request to several clients. Returns their responses, and a note if some are missing.
    pub(super) async fn request_all(
        &self,
        nodes: &[Arc<Node>],
        request: &NodeRequest,
    ) -> (Vec<NodeResponse>, Markup) {
        let asked = nodes.iter().map(|node| self.request(node, request.clone()));
        let responses: Vec<_> = join_all(asked).await.into_iter().flatten().collect();
        let missing = nodes.len() - responses.len();
        let note = html! {
            @if missing > 0 { p.warning { "Figures of " (missing) " of " (nodes.len()) " clients are missing." } }
        };
        (responses, note)
    }

    /// Explains the state of `subject`, with details from the clients.
    ///
    /// An explanation contains ages and may depend on any object in the cluster. While there is a
    /// problem, it is therefore updated like resource usage; otherwise only when the rest of the
    /// page changes.
    pub(super) async fn why(&self, subject: Subject) -> Result<Option<Box<Why>>, ApiError> {
        let ui = &self.ui;
        let send =
            |read| explain::explain(&*ui.api, &*ui.nodes, &*ui.env.clock, Query::stale(read));
        let why = read::explain(subject).send_with(send).await?.value;
        self.dependencies.lock().samples |=
            why.as_ref().is_some_and(|why| why.verdict != Verdict::Fine);
        Ok(why)
    }

    /// The node of an allocation, if it is still registered.
    pub(super) async fn node_of(&self, alloc: &Allocation) -> Option<Arc<Node>> {
        let read = read::node(alloc.node_id);
        let found = match self.read(read.clone()).await {
            // The page does not show it: it asks its client about the allocation.
            Err(ApiError::Denied) => {
                let purpose = Some(Purpose::UseIn(alloc.namespace.clone(), Capability::ReadJob));
                let query = |read| Query {
                    purpose,
                    ..Query::stale(read)
                };
                read.send(&*self.ui.api, query).await
            }
            found => found,
        };
        found.ok()?.value
    }

    /// Waits until the data of the page has changed, or a query fails.
    pub(super) async fn changed(&self) -> Result<(), ApiError> {
        let (reads, samples) = {
            let dependencies = self.dependencies.lock();
            (dependencies.reads.clone(), dependencies.samples)
        };
        let clock = &*self.ui.env.clock;
        let local = self.local_changed.lock().take();
        let local = async {
            match local {
                Some(changed) => changed.await,
                None => std::future::pending().await,
            }
        };
        let sample = async {
            if samples {
                clock.sleep(SAMPLE_INTERVAL).await
            } else if self.ui.agent.info().acl_enabled {
                clock.sleep(RECHECK_INTERVAL).await
            } else {
                std::future::pending().await
            }
        };
        tokio::select! {
            biased;
            changed = self.any_read_changed(&reads) => changed,
            () = local => Ok(()),
            () = sample => Ok(()),
        }
    }

    async fn any_read_changed(&self, reads: &[(Read, Index)]) -> Result<(), ApiError> {
        if reads.is_empty() {
            return std::future::pending().await;
        }
        let waits = reads
            .iter()
            .map(|(read, index)| Box::pin(self.read_changed(read, *index)));
        select_all(waits).await.0
    }

    /// Waits until the result of `read` is newer than `index`.
    async fn read_changed(&self, read: &Read, index: Index) -> Result<(), ApiError> {
        loop {
            let query = Query {
                min_index: index,
                wait: WAIT_MAX,
                ..Query::stale(read.clone())
            };
            if self.ui.api.read(query).await?.index > index {
                return Ok(());
            }
        }
    }
}
