//! A node's resources in use while the placements of a plan are added one by one.

use std::collections::BTreeSet;

use super::alloc::Allocation;
use super::resources::{AllocatedResources, NodeUsage};
use super::view::ClusterView;
use crate::ids::{AllocId, NodeId};

/// The resources that a node's allocations use if the placements so far are committed.
///
/// A replacement may be placed on the node of the allocation that it replaces while that one still
/// runs: the client starts it after the other has stopped. The same holds for allocations that it
/// preempts. All other allocations start at once, so until then these together count as much as the
/// larger of the old and the new ones.
pub struct ProposedUsage<'a> {
    view: &'a dyn ClusterView,
    node: NodeId,
    usage: NodeUsage,
}

impl<'a> ProposedUsage<'a> {
    /// The current usage of `node`.
    pub fn new(view: &'a dyn ClusterView, node: NodeId) -> Self {
        let usage = view.usage(node);
        Self { view, node, usage }
    }

    /// The current usage of `node` without some allocations, which are about to be added again
    /// with other resources.
    pub fn excluding(
        view: &'a dyn ClusterView,
        node: NodeId,
        excluded: &BTreeSet<AllocId>,
    ) -> Self {
        let usage = usage_excluding(view, node, excluded);
        Self { view, node, usage }
    }

    /// The usage with every placement so far.
    pub fn usage(&self) -> &NodeUsage {
        &self.usage
    }

    /// The usage at the time when the replacement of `replaced` starts.
    pub fn after_stop(&self, replaced: &[&Allocation]) -> NodeUsage {
        let mut usage = self.usage.clone();
        let held = replaced.iter().filter(|a| self.holds(a));
        let excluded: BTreeSet<AllocId> = held.clone().map(|a| a.id).collect();
        let is_exclusive = |a: &&&Allocation| {
            let resources = &a.resources;
            !resources.ports.is_empty()
                || resources.device_ids().next().is_some()
                || resources.cores().next().is_some()
        };
        let others = if held.clone().any(|a| is_exclusive(&a)) {
            usage_excluding(self.view, self.node, &excluded)
        } else {
            NodeUsage::default()
        };
        for alloc in held {
            usage.amounts.sub(alloc.resources.usage());
            for port in alloc.resources.exclusive_ports() {
                if !others.ports.contains(&port.value) {
                    usage.ports.remove(&port.value);
                }
            }
            for port in alloc.resources.exclusive_ports_elsewhere() {
                if !others.ports_elsewhere.contains(&port) {
                    usage.ports_elsewhere.remove(&port);
                }
            }
            for id in alloc.resources.device_ids() {
                if !others.devices.contains(id) {
                    usage.devices.remove(id);
                }
            }
            for core in alloc.resources.cores() {
                if !others.cores.contains(&core) {
                    usage.cores.remove(&core);
                }
            }
        }
        usage
    }

    /// Adds a placement, which may replace allocations on this node.
    pub fn add(&mut self, resources: &AllocatedResources, replaced: &[&Allocation]) {
        let mut more = resources.usage();
        for alloc in replaced.iter().filter(|a| self.holds(a)) {
            more.sub(alloc.resources.usage());
        }
        self.usage.amounts.add(more);
        let ports = resources.exclusive_ports().map(|p| p.value);
        self.usage.ports.extend(ports);
        let elsewhere = resources.exclusive_ports_elsewhere();
        self.usage.ports_elsewhere.extend(elsewhere);
        self.usage.devices.extend(resources.device_ids().cloned());
        self.usage.cores.extend(resources.cores());
    }

    fn holds(&self, alloc: &Allocation) -> bool {
        alloc.node_id == self.node && alloc.holds_resources()
    }
}

fn usage_excluding(
    view: &dyn ClusterView,
    node: NodeId,
    excluded: &BTreeSet<AllocId>,
) -> NodeUsage {
    let here = |id: &AllocId| view.alloc(*id).is_some_and(|a| a.node_id == node);
    if !excluded.iter().any(here) {
        return view.usage(node);
    }
    let mut usage = NodeUsage::default();
    for alloc in view.allocs_of_node(node) {
        if alloc.holds_resources() && !excluded.contains(&alloc.id) {
            usage.add(&alloc.resources);
        }
    }
    usage
}
