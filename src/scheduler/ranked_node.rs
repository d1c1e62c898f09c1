//! Nodes that have room for one more allocation, in the order in which they are preferred.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

use tumen_model::scheduling::metric::{NodeScore, Scorer};
use tumen_model::{AllocMetric, NodeId};

/// What the parts of a score are for.
const SCORERS: [Scorer; 5] = [
    Scorer::Binpack,
    Scorer::JobAntiAffinity,
    Scorer::NodeReschedulePenalty,
    Scorer::NodeAffinity,
    Scorer::AllocationSpread,
];

/// Compares nodes. The order of the fields is the policy; the node id comes last, so that the order
/// is always defined.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Score {
    /// Whether it is the node with the data of the replaced allocation.
    pub(super) has_data: bool,
    /// The mean of the scores that apply, in billionths.
    pub(super) total: i64,
    /// Depends on the seed, so that different evaluations prefer different nodes among equals.
    pub(super) tie_breaker: u64,
    pub(super) node: NodeId,
}

/// A node that fits, with its score. Nodes are compared by their score.
#[derive(Clone, Copy)]
pub(super) struct RankedNode {
    pub(super) score: Score,
    /// Its index among the feasible nodes.
    pub(super) at: usize,
    /// In the order of [`SCORERS`].
    pub(super) parts: [f64; 5],
}

impl RankedNode {
    /// The score for the metrics.
    pub(super) fn node_score(&self) -> NodeScore {
        let parts = SCORERS.into_iter().zip(self.parts);
        let shown = parts.filter(|part| *part != (Scorer::AllocationSpread, 0.0));
        NodeScore {
            node: self.score.node,
            parts: shown.collect(),
            total: self.score.total as f64 / 1e9,
        }
    }
}

impl PartialEq for RankedNode {
    fn eq(&self, other: &Self) -> bool {
        self.score == other.score
    }
}

impl Eq for RankedNode {}

impl PartialOrd for RankedNode {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for RankedNode {
    fn cmp(&self, other: &Self) -> Ordering {
        self.score.cmp(&other.score)
    }
}

/// The feasible nodes as they were ranked for the last allocation of a group.
pub(super) struct NodeQueue {
    pub(super) ranked: BinaryHeap<RankedNode>,
    /// Those to rank before the next placement, by index.
    pub(super) unranked: Vec<usize>,
    /// The metrics, with the nodes that have no room.
    pub(super) metric: AllocMetric,
}
