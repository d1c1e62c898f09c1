//! Variables by namespace and path, with their items encrypted.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use tumen_model::variable::SealedItems;
use tumen_model::{Namespace, Timestamp, VariableMeta};

/// Namespace and path of a variable.
pub type VariableKey = (Namespace, String);

/// A variable as it is stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredVariable {
    pub meta: VariableMeta,
    pub items: SealedItems,
    /// Nobody can lock it before this time, because a lock expired.
    pub lock_delay_until: Timestamp,
}

impl StoredVariable {
    pub fn key(&self) -> VariableKey {
        (self.meta.namespace.clone(), self.meta.path.clone())
    }
}

/// All variables.
#[derive(Clone, Default)]
pub(crate) struct Variables {
    rows: OrdMap<VariableKey, Arc<StoredVariable>>,
    locked: OrdSet<VariableKey>,
}

impl Variables {
    pub fn get(&self, key: &VariableKey) -> Option<&Arc<StoredVariable>> {
        self.rows.get(key)
    }

    pub fn rows(&self) -> impl ExactSizeIterator<Item = &Arc<StoredVariable>> {
        self.rows.values()
    }

    pub fn put(&mut self, row: StoredVariable) {
        let key = row.key();
        if row.meta.lock.is_some() {
            self.locked.insert(key.clone());
        } else {
            self.locked.remove(&key);
        }
        self.rows.insert(key, Arc::new(row));
    }

    pub fn remove(&mut self, key: &VariableKey) -> Option<Arc<StoredVariable>> {
        self.locked.remove(key);
        self.rows.remove(key)
    }

    /// The variables whose path starts with `prefix`, by path.
    pub fn with_prefix<'a>(
        &'a self,
        namespace: &'a Namespace,
        prefix: &'a str,
    ) -> impl Iterator<Item = &'a Arc<StoredVariable>> {
        let start = (namespace.clone(), prefix.to_string());
        let from = self.rows.range(start..).map(|(_, row)| row);
        from.take_while(move |row| {
            row.meta.namespace == *namespace && row.meta.path.starts_with(prefix)
        })
    }

    pub fn locked(&self) -> impl Iterator<Item = &Arc<StoredVariable>> {
        self.locked.iter().filter_map(|key| self.rows.get(key))
    }
}
