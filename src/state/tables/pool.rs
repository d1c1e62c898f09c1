//! Node pools by name, without the built-in ones.

use imbl::OrdMap;

use tumen_model::cluster::pool::NodePool;

/// Node pools by name.
#[derive(Clone, Default)]
pub(crate) struct Pools {
    rows: OrdMap<String, NodePool>,
}

impl Pools {
    pub fn get(&self, name: &str) -> Option<&NodePool> {
        self.rows.get(name)
    }

    pub fn rows(&self) -> impl ExactSizeIterator<Item = &NodePool> {
        self.rows.values()
    }

    pub fn put(&mut self, pool: NodePool) {
        self.rows.insert(pool.name.clone(), pool);
    }

    pub fn remove(&mut self, name: &str) -> Option<NodePool> {
        self.rows.remove(name)
    }
}
