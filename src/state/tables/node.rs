//! Nodes by id.

use std::sync::Arc;

use imbl::OrdMap;

use tumen_model::{Node, NodeId};

/// Nodes by id.
#[derive(Clone, Default)]
pub(crate) struct Nodes {
    rows: OrdMap<NodeId, Arc<Node>>,
}

impl Nodes {
    pub fn get(&self, id: NodeId) -> Option<&Arc<Node>> {
        self.rows.get(&id)
    }

    pub fn rows(&self) -> impl ExactSizeIterator<Item = &Arc<Node>> {
        self.rows.values()
    }

    pub fn put(&mut self, node: Node) {
        self.rows.insert(node.id, Arc::new(node));
    }

    pub fn remove(&mut self, id: NodeId) -> Option<Arc<Node>> {
        self.rows.remove(&id)
    }
}
