//! What the client of a node may do with its own credentials: what its allocations need.

use std::sync::Arc;

use tumen_model::traffic::EntryPoint;
use tumen_model::{AllocId, Allocation, ClusterView, Namespace, NodeId};
use tumen_rpc::api::{Op, Read};
use tumen_state::Snapshot;

/// How many replacements in a row the data of an ephemeral disk is followed.
const REPLACEMENTS_MAX: usize = 32;

pub(super) fn reads(view: &Snapshot, node: NodeId, read: &Read) -> bool {
    match read {
        Read::Node(id) => {
            *id == node || view.node(*id).is_none() || sources(view, node).any(|a| a.node_id == *id)
        }
        Read::Alloc(id) => {
            view.alloc(*id).is_none_or(|alloc| alloc.node_id == node) || migrates(view, *id, node)
        }
        Read::NodeAllocs(of) => *of == node,
        Read::Pools | Read::Raft => true,
        // Its ingress keeps their hosts for them.
        Read::Namespaces => true,
        // It answers DNS queries, and forwards requests.
        Read::Service { .. } | Read::Services { .. } => true,
        Read::Variables {
            namespace: Some(namespace),
            prefix: path,
        }
        | Read::Variable { namespace, path } => is_for_its_ingress(view, node, namespace, path),
        _ => false,
    }
}

pub(super) fn calls(view: &Snapshot, node: NodeId, op: &Op) -> bool {
    match op {
        Op::DrainNode(op) => op.id == node,
        Op::SetNodeEligibility(op) => op.id == node,
        Op::WriteVariable(op) => is_for_its_ingress(view, node, &op.namespace, &op.path),
        _ => false,
    }
}

/// Whether the ephemeral disk of an allocation migrates to this node.
pub(super) fn migrates(view: &Snapshot, alloc: AllocId, to: NodeId) -> bool {
    sources(view, to).any(|source| source.id == alloc)
}

/// The allocations whose ephemeral disks migrate to a node.
fn sources(view: &Snapshot, node: NodeId) -> impl Iterator<Item = Arc<Allocation>> {
    let waits = |alloc: &Arc<Allocation>| {
        let group = alloc.task_group();
        !alloc.is_client_terminal() && group.is_some_and(|group| group.disk_data.migrate)
    };
    let previous = move |alloc: &Arc<Allocation>| view.alloc(alloc.previous?);
    let own = view.allocs_of_node(node).into_iter().filter(waits);
    own.flat_map(move |own| std::iter::successors(previous(&own), previous).take(REPLACEMENTS_MAX))
}

/// Whether a variable has certificates of the ingress, and the node has registered with one.
fn is_for_its_ingress(view: &Snapshot, node: NodeId, namespace: &Namespace, path: &str) -> bool {
    let has_ingress = |node: Arc<_>| EntryPoint::of_node(&node).next().is_some();
    *namespace == Namespace::default()
        && path.starts_with("ingress/")
        && view.node(node).is_some_and(has_ingress)
}
