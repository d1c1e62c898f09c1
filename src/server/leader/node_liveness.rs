//! Detects failed nodes, finds out what failed, and marks them down.
//!
//! A node is probed ([`NodeProber::probe`]) when its client has no long poll open for
//! [`PROBE_AFTER`], or when gossip reports it as failed. A node that responds is alive; if its poll
//! is missing, it is redirected to this server. Otherwise:
//!
//! - The machine does not respond: the node is marked down at once.
//! - Only the agent failed ([`AgentFailure`]): its tasks most likely still run. The node becomes
//!   *unreachable* and its allocations unknown. It is marked down if the agent does not return
//!   within a grace period.
//! - The client announced a restart: it has [`ANNOUNCED_RESTART_MAX`](super::heartbeat).
//! - Many nodes fail at once, for whatever reason: the leader suspects its own network or a bad
//!   version. The nodes are unreachable for [`MASS_FAILURE_DELAY`] before they are marked down.
//! - Many agents are overloaded: only a few of their nodes are marked down at a time
//!   ([`StallLimit`]), because the replacements would overload others.
//!
//! A node is marked `disconnected` instead of `down` while an allocation on it may reconnect.
//! Either way, every job with allocations on it is evaluated.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use tokio::time::Instant;

use super::heartbeat::{HEARTBEAT_TIMEOUT, PROBE_AFTER};
use super::spawn_essential;
use crate::Ctx;
use crate::node_evals::node_evals;
use crate::node_prober::{FailedMembers, GracePeriods, NodeProber, Probe};
use tumen_env::TaskSet;
use tumen_model::cluster::node::NodeEvent;
use tumen_model::failpoints::Failpoint;
use tumen_model::{
    AllocClientStatus, ClusterView, EvalTrigger, Node, NodeId, NodeStatus, Timestamp,
};
use tumen_state::{Change, SetNodeStatus, Snapshot};

/// A mass failure: at least this many nodes, and this share of all nodes, fail within the window.
const MASS_FAILURE_MIN: usize = 5;
const MASS_FAILURE_PER_CENT: usize = 30;
const MASS_FAILURE_WINDOW: Duration = Duration::from_secs(10);
/// How long no node is marked down after a mass failure.
pub const MASS_FAILURE_DELAY: Duration = Duration::from_secs(30);
/// How long the allocations of a node whose agent died may reconnect if their group does not set
/// it. They are replaced long before.
const RECONNECT_WITHIN: Duration = Duration::from_secs(3600);
/// A node is not probed again within this time, unless something happens.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// How many nodes are probed at once.
const PROBES_MAX: usize = 64;
/// How often the leader checks all nodes if nothing else triggers a check.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// How long a node may be unreachable if its agent restarts and dies again and again.
const UNREACHABLE_MAX: Duration = Duration::from_secs(60);
/// Of the nodes with stalled agents, at most this share of all nodes, but at least one, is marked
/// down within the time that such an agent has.
const STALLED_DOWN_PER_CENT: usize = 10;

/// The status description of nodes in a mass failure.
const MASS_FAILURE: &str = "many nodes failed at once";
/// The status description of nodes that do not respond at all.
const MACHINE_DOWN: &str = "its machine does not respond";

pub(super) fn start(ctx: &Arc<Ctx>, term: &TaskSet) {
    let monitor = NodeMonitor {
        ctx: ctx.clone(),
        prober: ctx.prober.clone(),
        probed: BTreeMap::new(),
        failures: FailureRate::default(),
        stalled: StallLimit::default(),
    };
    spawn_essential(ctx, term, "node-liveness", monitor.run());
}

/// Watches the nodes for one term.
struct NodeMonitor {
    ctx: Arc<Ctx>,
    /// Without it only the heartbeat timeout counts.
    prober: Option<NodeProber>,
    probed: BTreeMap<NodeId, Probed>,
    failures: FailureRate,
    stalled: StallLimit,
}

/// What the probes of a node have found.
#[derive(Clone, Copy)]
struct Probed {
    /// `None`: the node is alive.
    failure: Option<AgentFailure>,
    /// When that was found first.
    since: Instant,
    /// The last probe.
    at: Instant,
}

/// What is wrong with the agent of a machine that is up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AgentFailure {
    Down,
    Stalled,
    /// It responds, but its client does not ask for its allocations.
    NotPolling,
}

impl AgentFailure {
    /// How long the agent may take to return.
    fn grace(self, grace: GracePeriods) -> Duration {
        match self {
            Self::Down => grace.agent_restart,
            Self::Stalled => grace.agent_stall,
            Self::NotPolling => HEARTBEAT_TIMEOUT,
        }
    }

    /// The node's status description within the grace period.
    fn reason(self) -> &'static str {
        match self {
            Self::Down => "its agent is down and may restart",
            Self::Stalled => "its agent does not respond, but its machine does",
            Self::NotPolling => "its agent responds, but does not ask for its allocations",
        }
    }

    /// The node's status description after the grace period.
    fn final_reason(self) -> &'static str {
        match self {
            Self::Down => "its agent is down and did not restart in time",
            Self::Stalled => "its agent did not respond in time",
            // An agent that lost its data directory registers as another node.
            Self::NotPolling => "its agent returned as another node, or without a client",
        }
    }
}

/// The nodes with stalled agents that were marked down lately.
#[derive(Default)]
struct StallLimit {
    recent: Vec<Instant>,
}

impl StallLimit {
    /// Whether one more of `nodes` may be marked down; if so, it is counted.
    fn admit(&mut self, now: Instant, within: Duration, nodes: usize) -> bool {
        self.recent.retain(|at| now < *at + within);
        let admitted = self.recent.len() < (nodes * STALLED_DOWN_PER_CENT / 100).max(1);
        if admitted {
            self.recent.push(now);
        }
        admitted
    }
}

/// The recent failures. Many at once are more likely to have one temporary cause, and replacing
/// everything would be worse than waiting.
#[derive(Default)]
struct FailureRate {
    recent: Vec<Instant>,
    delay_until: Option<Instant>,
}

impl FailureRate {
    /// Records that one more of `nodes` failed. Returns whether nodes must not be marked down yet.
    fn record(&mut self, now: Instant, nodes: usize) -> bool {
        self.recent.retain(|at| now < *at + MASS_FAILURE_WINDOW);
        self.recent.push(now);
        let failed = self.recent.len();
        let many = failed >= MASS_FAILURE_MIN && failed * 100 >= nodes * MASS_FAILURE_PER_CENT;
        if many && !self.is_delaying(now) {
            let delay = MASS_FAILURE_DELAY;
            tracing::warn!(
                target: "server", failed, nodes, ?delay,
                "many nodes failed at once: their allocations are not replaced yet"
            );
            self.delay_until = Some(now + delay);
        }
        self.is_delaying(now)
    }

    /// Whether nodes must not be marked down at the moment.
    fn is_delaying(&mut self, now: Instant) -> bool {
        self.delay_until = self.delay_until.filter(|until| now < *until);
        self.delay_until.is_some()
    }
}

impl NodeMonitor {
    async fn run(mut self) {
        loop {
            self.wait().await;
            if !self.ctx.raft.last_contact().is_zero() {
                // Without a quorum this server may no longer be the leader, and clients may poll
                // elsewhere.
                self.ctx.heartbeats.reset();
                continue;
            }
            let view = self.ctx.snapshot();
            self.ctx.heartbeats.retain(&view);
            let suspects = self.check(&view).await;
            self.probed.retain(|id, _| view.node(*id).is_some());
            self.probe_all(&view, suspects).await;
        }
    }

    async fn wait(&mut self) {
        let clock = self.ctx.env.clock.clone();
        let Some(prober) = &mut self.prober else {
            return clock.sleep(CHECK_INTERVAL).await;
        };
        tokio::select! {
            biased;
            () = prober.members_changed() => {}
            () = self.ctx.heartbeats.poll_closed() => clock.sleep(PROBE_AFTER).await,
            () = clock.sleep(CHECK_INTERVAL) => {}
        }
    }

    /// Marks the nodes whose timeout has expired, and returns those to probe.
    async fn check(&mut self, view: &Snapshot) -> Vec<Arc<Node>> {
        let failed = self.prober.as_ref().map(NodeProber::failed_members);
        let mut suspects = Vec::new();
        for node in view.nodes() {
            match node.status {
                NodeStatus::Down => {}
                NodeStatus::Disconnected => {
                    if !may_reconnect(view, &node, self.ctx.now()) {
                        let reason = "it did not reconnect in time";
                        self.mark(view, &node, NodeStatus::Down, reason).await;
                    }
                }
                NodeStatus::Unreachable => {
                    if self.should_probe_again(&node) {
                        suspects.push(node);
                    }
                }
                NodeStatus::Initializing | NodeStatus::Ready => match &failed {
                    Some(failed) if self.should_probe(&node, failed) => suspects.push(node),
                    None if self.ctx.heartbeats.has_timed_out(node.id) => {
                        self.fail(view, &node, "no heartbeat").await;
                    }
                    Some(_) | None => {}
                },
            }
        }
        suspects
    }

    fn should_probe(&self, node: &Node, failed: &FailedMembers) -> bool {
        let (now, heartbeats) = (self.ctx.env.clock.now(), &self.ctx.heartbeats);
        let due = self
            .probed
            .get(&node.id)
            .is_none_or(|p| now >= p.at + PROBE_INTERVAL || heartbeats.heard_since(node.id, p.at));
        let suspect = failed.contains(node) || heartbeats.misses_poll(node.id);
        due && suspect && !heartbeats.is_restarting(node.id)
    }

    /// Whether to probe an unreachable node again: regularly, and when its grace period ends.
    fn should_probe_again(&mut self, node: &Node) -> bool {
        let now = self.ctx.env.clock.now();
        if self.failures.is_delaying(now) {
            return false;
        }
        let Some(probed) = self.probed.get(&node.id) else {
            return true;
        };
        let grace_ends = probed.failure.map(|f| probed.since + f.grace(self.grace()));
        let ended = grace_ends.is_some_and(|end| probed.at < end && end <= now);
        ended || now >= probed.at + PROBE_INTERVAL
    }

    fn grace(&self) -> GracePeriods {
        let prober = self.prober.as_ref();
        prober.map_or_else(GracePeriods::default, NodeProber::grace)
    }

    async fn probe_all(&mut self, view: &Snapshot, suspects: Vec<Arc<Node>>) {
        let Some(prober) = self.prober.clone() else {
            return;
        };
        let ctx = self.ctx.clone();
        let probes = suspects.into_iter().map(|node| {
            let (prober, ctx) = (prober.clone(), ctx.clone());
            async move {
                let result = prober.probe(&*ctx.env.clock, node.rpc_addr).await;
                if result == Probe::Alive && ctx.heartbeats.misses_poll(node.id) {
                    prober.redirect(node.rpc_addr).await;
                }
                (result, node)
            }
        });
        let mut results = futures_util::stream::iter(probes).buffer_unordered(PROBES_MAX);
        while let Some((result, node)) = results.next().await {
            self.handle(view, &node, result).await;
        }
    }

    async fn handle(&mut self, view: &Snapshot, node: &Node, result: Probe) {
        let unreachable = node.status == NodeStatus::Unreachable;
        let failure = match result {
            Probe::Alive if Failpoint::DownWithoutProbe.is_active() => {
                return self.fail(view, node, MACHINE_DOWN).await;
            }
            Probe::Alive if unreachable || self.ctx.heartbeats.has_timed_out(node.id) => {
                Some(AgentFailure::NotPolling)
            }
            Probe::Alive => None,
            Probe::AgentDown => Some(AgentFailure::Down),
            Probe::AgentStalled => Some(AgentFailure::Stalled),
            Probe::NoResponse => return self.fail(view, node, MACHINE_DOWN).await,
        };
        let since = self.record_probe(node.id, failure);
        let Some(failure) = failure else { return };
        let (now, grace) = (self.ctx.env.clock.now(), failure.grace(self.grace()));
        if !unreachable && !grace.is_zero() {
            // It counts as a failure already: a bad version may end many agents.
            let reason = if self.record_failure(view) {
                MASS_FAILURE
            } else {
                failure.reason()
            };
            self.mark(view, node, NodeStatus::Unreachable, reason).await;
            return;
        }
        let grace_is_over = now >= since + grace;
        let may_fail = match failure {
            AgentFailure::Down => {
                grace_is_over || node.status_updated_at.plus(UNREACHABLE_MAX) <= self.ctx.now()
            }
            // An overloaded agent may also respond, but do nothing else.
            AgentFailure::Stalled | AgentFailure::NotPolling => {
                let (within, nodes) = (self.grace().agent_stall, view.nodes().len());
                grace_is_over && self.stalled.admit(now, within, nodes)
            }
        };
        if may_fail {
            self.fail(view, node, failure.final_reason()).await;
        }
    }

    /// Records the result of a probe. Returns since when the probes have found the same.
    fn record_probe(&mut self, node: NodeId, failure: Option<AgentFailure>) -> Instant {
        let at = self.ctx.env.clock.now();
        let before = self.probed.get(&node).filter(|p| p.failure == failure);
        let since = before.map_or(at, |p| p.since);
        self.probed.insert(node, Probed { failure, since, at });
        since
    }

    /// Records one more failed node. Returns whether nodes must not be marked down yet.
    fn record_failure(&mut self, view: &Snapshot) -> bool {
        let now = self.ctx.env.clock.now();
        self.failures.record(now, view.nodes().len())
    }

    /// Marks a failed node down, or unreachable during a mass failure.
    async fn fail(&mut self, view: &Snapshot, node: &Node, reason: &'static str) {
        if node.status != NodeStatus::Unreachable && self.record_failure(view) {
            return self
                .mark(view, node, NodeStatus::Unreachable, MASS_FAILURE)
                .await;
        }
        let status = if may_reconnect(view, node, self.ctx.now()) {
            NodeStatus::Disconnected
        } else {
            NodeStatus::Down
        };
        self.mark(view, node, status, reason).await;
    }

    async fn mark(
        &mut self,
        view: &Snapshot,
        node: &Node,
        status: NodeStatus,
        reason: &'static str,
    ) {
        if status != NodeStatus::Unreachable {
            self.probed.remove(&node.id);
        }
        let ctx = &*self.ctx;
        let (id, name) = (node.id, &node.name);
        let evals = if status == NodeStatus::Unreachable {
            tracing::warn!(target: "server", node = %id, %name, reason, "node unreachable");
            Vec::new()
        } else {
            let status = status.as_str();
            tracing::warn!(target: "server", node = %id, %name, status, reason, "node marked down");
            node_evals(ctx, view, id, EvalTrigger::NodeUpdate)
        };
        let change = Change::SetNodeStatus(SetNodeStatus {
            id,
            status,
            description: reason.to_string(),
            event: Some(NodeEvent {
                message: "Node heartbeat missed".to_string(),
                subsystem: "Cluster".to_string(),
                details: BTreeMap::new(),
                time: ctx.now(),
                create_index: 0,
            }),
            evals,
        });
        ctx.propose_or_log("node status", change).await;
    }
}

/// Whether an allocation on the node may reconnect: its group's `lost_after` is not over, or its
/// status is unknown.
fn may_reconnect(view: &Snapshot, node: &Node, now: Timestamp) -> bool {
    let since = match node.status {
        NodeStatus::Disconnected => node.status_updated_at,
        NodeStatus::Initializing
        | NodeStatus::Ready
        | NodeStatus::Unreachable
        | NodeStatus::Down => now,
    };
    view.allocs_of_node(node.id).iter().any(|alloc| {
        let unknown = alloc.client_status == AllocClientStatus::Unknown;
        let within = match alloc.task_group().and_then(|g| g.disconnect) {
            Some(disconnect) => disconnect.lost_after,
            None if unknown => RECONNECT_WITHIN,
            None => Duration::ZERO,
        };
        since.plus(within) > now && !alloc.is_terminal()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The second mass failure, long after the first, delays again.
    #[test]
    fn each_mass_failure_delays() {
        let mut failures = FailureRate::default();
        let first = Instant::now();
        for start in [first, first + MASS_FAILURE_DELAY * 2] {
            let delayed: Vec<bool> = (0..6).map(|_| failures.record(start, 10)).collect();
            assert_eq!(delayed, [false, false, false, false, true, true]);
        }
    }
}
