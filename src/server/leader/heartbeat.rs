//! Records when each node was last heard from.
//!
//! The heartbeat of a node is its client's long poll: while one is open, the node is alive.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use tumen_env::Clock;
use tumen_model::{ClusterView, NodeId};
use tumen_state::Snapshot;

/// How long a node may be without an open poll before it counts as failed in any case.
pub const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a client that announced its restart may take for it.
pub const ANNOUNCED_RESTART_MAX: Duration = Duration::from_secs(60);
/// How long a node may be without an open poll before it is probed.
pub(super) const PROBE_AFTER: Duration = Duration::from_millis(200);
/// The same at the start of a term, while all clients reconnect to the new leader.
const PROBE_AFTER_ELECTION: Duration = Duration::from_secs(1);

/// The last contact with each node, in memory only. Cloning shares it.
#[derive(Clone)]
pub(crate) struct HeartbeatTracker {
    clock: Arc<dyn Clock>,
    contacts: Arc<Mutex<Contacts>>,
    poll_closed: Arc<Notify>,
}

#[derive(Default)]
struct Contacts {
    /// When tracking began: the last contact of nodes that have not been heard from since.
    began: Option<Instant>,
    by_node: BTreeMap<NodeId, Contact>,
}

#[derive(Clone, Copy)]
struct Contact {
    open_polls: u32,
    last: Instant,
    /// The client announced a restart and has until then.
    restarts_until: Option<Instant>,
}

impl HeartbeatTracker {
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            clock,
            contacts: Arc::default(),
            poll_closed: Arc::default(),
        }
    }

    /// Restarts the timeout of every node.
    pub fn reset(&self) {
        let now = self.clock.now();
        self.contacts.lock().began = Some(now);
    }

    /// Records a poll that is open until the result is dropped.
    pub fn open_poll(&self, node: NodeId) -> OpenPoll {
        self.update(node, |contact| {
            contact.open_polls += 1;
            contact.restarts_until = None;
        });
        OpenPoll {
            heartbeats: self.clone(),
            node,
        }
    }

    /// Records a request other than a poll.
    pub fn record(&self, node: NodeId) {
        self.update(node, |_| {});
    }

    /// Records that a client announced its restart.
    pub fn expect_restart(&self, node: NodeId) {
        let until = self.clock.now() + ANNOUNCED_RESTART_MAX;
        self.update(node, |contact| contact.restarts_until = Some(until));
    }

    /// Waits until a poll is closed. Most are followed by the next one at once.
    pub(super) async fn poll_closed(&self) {
        self.poll_closed.notified().await;
    }

    /// Whether a node has failed by its heartbeat alone.
    pub(super) fn has_timed_out(&self, node: NodeId) -> bool {
        let silence = self.time_without_poll(node);
        !self.is_restarting(node) && silence.is_some_and(|time| time > HEARTBEAT_TIMEOUT)
    }

    /// Whether a node has been without a poll for so long that it should be probed.
    pub(super) fn misses_poll(&self, node: NodeId) -> bool {
        let began = self.contacts.lock().began;
        let new_term = began.is_some_and(|at| self.clock.now() < at + PROBE_AFTER_ELECTION);
        !new_term
            && self
                .time_without_poll(node)
                .is_some_and(|time| time >= PROBE_AFTER)
    }

    /// Whether a client announced its restart and still has time for it.
    pub(super) fn is_restarting(&self, node: NodeId) -> bool {
        let now = self.clock.now();
        let contacts = self.contacts.lock();
        let until = contacts.by_node.get(&node).and_then(|c| c.restarts_until);
        until.is_some_and(|until| now < until)
    }

    /// Whether a node was heard from after `at`.
    pub(super) fn heard_since(&self, node: NodeId, at: Instant) -> bool {
        let contacts = self.contacts.lock();
        contacts.by_node.get(&node).is_some_and(|c| c.last > at)
    }

    /// Forgets nodes that are no longer in the state.
    pub(super) fn retain(&self, view: &Snapshot) {
        let mut contacts = self.contacts.lock();
        let is_known = |id: &NodeId, c: &mut Contact| c.open_polls > 0 || view.node(*id).is_some();
        contacts.by_node.retain(is_known);
    }

    /// `None` while a poll is open.
    fn time_without_poll(&self, node: NodeId) -> Option<Duration> {
        let now = self.clock.now();
        let contacts = self.contacts.lock();
        let contact = contacts.by_node.get(&node);
        if contact.is_some_and(|c| c.open_polls > 0) {
            return None;
        }
        let last = contact.map(|c| c.last).max(contacts.began);
        last.map(|last| now.saturating_duration_since(last))
    }

    fn update(&self, node: NodeId, change: impl FnOnce(&mut Contact)) {
        let now = self.clock.now();
        let mut contacts = self.contacts.lock();
        let contact = contacts.by_node.entry(node).or_insert(Contact {
            open_polls: 0,
            last: now,
            restarts_until: None,
        });
        contact.last = now;
        change(contact);
    }
}

/// A node's open poll.
pub(crate) struct OpenPoll {
    heartbeats: HeartbeatTracker,
    node: NodeId,
}

impl Drop for OpenPoll {
    fn drop(&mut self) {
        self.heartbeats.update(self.node, |contact| {
            contact.open_polls = contact.open_polls.saturating_sub(1);
        });
        self.heartbeats.poll_closed.notify_one();
    }
}
