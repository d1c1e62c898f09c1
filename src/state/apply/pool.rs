//! Node pools: create, change, delete.

use std::sync::Arc;

use super::{ApplyResult, Txn};
use crate::command::{ChangeError, ChangeResult};
use crate::key::{Key, Table};
use tumen_model::cluster::pool::{self, NodePool};
use tumen_model::{Job, JobStatus};

impl Txn<'_> {
    pub(super) fn upsert_pool(&mut self, pool: &NodePool) -> ApplyResult {
        let mut pool = pool.clone();
        let old = self.t.pools.get(&pool.name);
        pool.create_index = old.map_or(self.index, |old| old.create_index);
        pool.modify_index = self.index;
        self.t.pools.put(pool);
        self.touch(Key::Table(Table::Pools));
        Ok(ChangeResult::Done { evals: Vec::new() })
    }

    /// Deletes an unused pool.
    pub(super) fn delete_pool(&mut self, name: &str) -> ApplyResult {
        if self.t.pools.get(name).is_none() && !pool::is_built_in(name) {
            return Err(ChangeError::NoSuchPool(name.to_string()));
        }
        let newest = self.t.jobs.rows().map(|(_, row)| row.versions.first());
        let uses_it = |j: &Arc<Job>| j.spec.node_pool == name && j.status != JobStatus::Dead;
        let jobs = newest.flatten().any(uses_it);
        let nodes = self.t.nodes.rows().any(|n| n.node_pool == name);
        if jobs || nodes {
            let pool = name.to_string();
            return Err(ChangeError::PoolInUse { pool, jobs, nodes });
        }
        if pool::is_built_in(name) {
            return Err(ChangeError::BuiltInPool(name.to_string()));
        }
        self.t.pools.remove(name);
        self.touch(Key::Table(Table::Pools));
        Ok(ChangeResult::Done { evals: Vec::new() })
    }

    /// Creates the pool of a node if it does not exist.
    pub(super) fn ensure_pool(&mut self, name: &str) {
        if !pool::is_built_in(name) && self.t.pools.get(name).is_none() {
            self.t.pools.put(NodePool {
                name: name.to_string(),
                create_index: self.index,
                modify_index: self.index,
                ..NodePool::default()
            });
            self.touch(Key::Table(Table::Pools));
        }
    }
}
