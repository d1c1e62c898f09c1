//! Placement metrics: which nodes the scheduler evaluated, filtered out and scored.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::cluster::node::Node;
use crate::ids::NodeId;
use crate::level::Since;
use crate::small_map::SmallMap;

/// The metrics of one placement attempt.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct AllocMetric {
    pub nodes_evaluated: u32,
    pub nodes_filtered: u32,
    pub nodes_in_pool: u32,
    pub node_pool: String,
    /// Ready nodes by datacenter.
    pub nodes_available: SmallMap<String, u32>,
    pub class_filtered: BTreeMap<String, u32>,
    /// How many nodes each failed check filtered out, e.g. `missing drivers`.
    pub constraint_filtered: BTreeMap<String, u32>,
    pub nodes_exhausted: u32,
    pub class_exhausted: BTreeMap<String, u32>,
    /// How many nodes lacked each dimension: `cpu`, `memory`, `disk`, `network: …`.
    pub dimension_exhausted: BTreeMap<String, u32>,
    /// The scores of the best nodes, best first, at most 5.
    pub scores: Vec<NodeScore>,
    pub allocation_time: Duration,
    /// Further placements of the same group that failed for the same reasons.
    pub coalesced_failures: u32,
    /// The quota that it would exceed.
    #[serde(with = "Since::<3>")]
    pub quota: Option<QuotaHit>,
}

impl AllocMetric {
    /// Counts a node that failed a feasibility check.
    pub fn filter_node(&mut self, node: &Node, reason: String) {
        self.nodes_filtered += 1;
        *self.constraint_filtered.entry(reason).or_default() += 1;
        if !node.node_class.is_empty() {
            let class = self.class_filtered.entry(node.node_class.clone());
            *class.or_default() += 1;
        }
    }

    /// Counts a feasible node that has too little left of `dimension`.
    pub fn exhaust_node(&mut self, node: &Node, dimension: String) {
        self.nodes_exhausted += 1;
        *self.dimension_exhausted.entry(dimension).or_default() += 1;
        if !node.node_class.is_empty() {
            let class = self.class_exhausted.entry(node.node_class.clone());
            *class.or_default() += 1;
        }
    }

    /// Adds the nodes of another placement, which needed a certain node.
    pub fn add(&mut self, other: &Self) {
        self.nodes_evaluated += other.nodes_evaluated;
        self.nodes_filtered += other.nodes_filtered;
        self.nodes_exhausted += other.nodes_exhausted;
        self.nodes_in_pool = other.nodes_in_pool;
        self.node_pool.clone_from(&other.node_pool);
        self.quota = self.quota.take().or_else(|| other.quota.clone());
        self.nodes_available.clone_from(&other.nodes_available);
        for (sum, more) in [
            (&mut self.class_filtered, &other.class_filtered),
            (&mut self.constraint_filtered, &other.constraint_filtered),
            (&mut self.class_exhausted, &other.class_exhausted),
            (&mut self.dimension_exhausted, &other.dimension_exhausted),
        ] {
            for (reason, nodes) in more {
                *sum.entry(reason.clone()).or_default() += nodes;
            }
        }
    }
}

/// One node's final score and the scores that it is the mean of.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NodeScore {
    pub node: NodeId,
    pub parts: SmallMap<Scorer, f64>,
    pub total: f64,
}

/// What a part of a node's score is for, in the order of the names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scorer {
    AllocationSpread,
    Binpack,
    JobAntiAffinity,
    NodeAffinity,
    NodeReschedulePenalty,
    /// One that this version does not have.
    Other,
    Preemption,
}

impl Scorer {
    const ALL: [Self; 6] = [
        Self::AllocationSpread,
        Self::Binpack,
        Self::JobAntiAffinity,
        Self::NodeAffinity,
        Self::NodeReschedulePenalty,
        Self::Preemption,
    ];

    /// The name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::AllocationSpread => "allocation-spread",
            Self::Binpack => "binpack",
            Self::JobAntiAffinity => "job-anti-affinity",
            Self::NodeAffinity => "node-affinity",
            Self::NodeReschedulePenalty => "node-reschedule-penalty",
            Self::Other => "other",
            Self::Preemption => "preemption",
        }
    }
}

impl fmt::Display for Scorer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

// It is stored as its name.
impl Serialize for Scorer {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for Scorer {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Name;

        impl Visitor<'_> for Name {
            type Value = Scorer;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("the name of a scorer")
            }

            fn visit_str<E: de::Error>(self, name: &str) -> Result<Scorer, E> {
                let found = Scorer::ALL.into_iter().find(|s| s.as_str() == name);
                Ok(found.unwrap_or(Scorer::Other))
            }
        }

        deserializer.deserialize_str(Name)
    }
}

/// The quota that a placement would exceed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaHit {
    pub name: String,
    /// For example `memory exhausted (500 needed > 250 limit)`.
    pub exhausted: Vec<String>,
}
