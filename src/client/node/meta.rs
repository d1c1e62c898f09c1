//! The node's metadata: static values from the configuration, and dynamic ones that users set.
//!
//! Dynamic values are saved and win over static ones. Unsetting a key removes its dynamic value,
//! and hides its static one.

use std::collections::BTreeMap;

use tokio::sync::{Mutex, watch};

use crate::state_db::{DynamicMeta, StateDb};
use tumen_env::files::store::StoreError;

/// Metadata by key.
pub type Meta = BTreeMap<String, String>;

/// Why metadata could not be changed.
#[derive(Debug, thiserror::Error)]
pub enum MetaError {
    #[error("{0:?} is not a valid metadata key: it must not be empty or contain spaces or quotes")]
    InvalidKey(String),
    #[error("could not save the metadata: {0}")]
    Save(#[from] StoreError),
}

/// Keeps the metadata of this node.
pub struct NodeMeta {
    sources: watch::Sender<MetaSources>,
    /// Locked during a change, so that none is lost.
    state_db: Mutex<StateDb>,
}

/// The static and the dynamic metadata.
#[derive(Clone, Debug, Default)]
pub struct MetaSources {
    configured: Meta,
    dynamic: DynamicMeta,
}

/// All views of the metadata.
pub struct AllMeta {
    /// The values in force.
    pub merged: Meta,
    pub dynamic: Meta,
    pub configured: Meta,
}

impl NodeMeta {
    /// The metadata of the configuration, with the saved dynamic values.
    pub async fn load(configured: Meta, state_db: StateDb) -> Result<Self, StoreError> {
        let dynamic = state_db.meta().await?;
        Ok(Self {
            sources: watch::Sender::new(MetaSources {
                configured,
                dynamic,
            }),
            state_db: Mutex::new(state_db),
        })
    }

    /// Notifies of every change.
    pub fn changes(&self) -> watch::Receiver<MetaSources> {
        self.sources.subscribe()
    }

    /// Replaces the static values after the configuration was reloaded.
    pub fn configure(&self, configured: Meta) {
        self.sources
            .send_modify(|sources| sources.configured = configured);
    }

    pub fn all(&self) -> AllMeta {
        let sources = self.sources.borrow();
        AllMeta {
            merged: sources.dynamic.merged_over(&sources.configured),
            dynamic: sources.dynamic.values(),
            configured: sources.configured.clone(),
        }
    }

    /// Sets the keys with a value and unsets the others; returns once the change is on disk.
    pub async fn change(
        &self,
        changes: &BTreeMap<String, Option<String>>,
    ) -> Result<(), MetaError> {
        let state_db = self.state_db.lock().await;
        let dynamic = {
            let sources = self.sources.borrow();
            sources.dynamic.changed(changes, &sources.configured)?
        };
        state_db.set_meta(&dynamic).await?;
        self.sources
            .send_modify(|sources| sources.dynamic = dynamic);
        Ok(())
    }
}

impl DynamicMeta {
    /// A copy with `changes` applied.
    fn changed(
        &self,
        changes: &BTreeMap<String, Option<String>>,
        configured: &Meta,
    ) -> Result<Self, MetaError> {
        let mut next = self.0.clone();
        for (key, value) in changes {
            if key.is_empty() || key.contains(|c: char| c.is_whitespace() || c == '"') {
                return Err(MetaError::InvalidKey(key.clone()));
            }
            if value.is_some() || configured.contains_key(key) {
                next.insert(key.clone(), value.clone());
            } else {
                next.remove(key);
            }
        }
        Ok(Self(next))
    }

    fn merged_over(&self, configured: &Meta) -> Meta {
        let mut meta = configured.clone();
        for (key, value) in &self.0 {
            match value {
                Some(value) => meta.insert(key.clone(), value.clone()),
                None => meta.remove(key),
            };
        }
        meta
    }

    /// The keys that have a dynamic value.
    fn values(&self) -> Meta {
        let set = self.0.iter();
        set.filter_map(|(k, v)| Some((k.clone(), v.clone()?)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map<V: Clone>(pairs: &[(&str, V)]) -> BTreeMap<String, V> {
        let pairs = pairs.iter();
        pairs.map(|(k, v)| (k.to_string(), v.clone())).collect()
    }

    fn some(value: &str) -> Option<String> {
        Some(value.to_string())
    }

    #[test]
    fn dynamic_values_win_and_unset_keys_are_restored_or_hidden() {
        let configured = map(&[("rack", "r1".to_string()), ("zone", "a".to_string())]);
        let set = DynamicMeta::default()
            .changed(
                &map(&[("rack", some("r2")), ("gpu", some("1")), ("zone", None)]),
                &configured,
            )
            .unwrap();
        assert_eq!(
            set.merged_over(&configured),
            map(&[("gpu", "1".to_string()), ("rack", "r2".to_string())])
        );
        assert_eq!(set.values().len(), 2);
        let less = set.changed(&map(&[("gpu", None)]), &configured).unwrap();
        assert_eq!(
            less.merged_over(&configured),
            map(&[("rack", "r2".to_string())])
        );
        let back = less
            .changed(&map(&[("zone", some("a"))]), &configured)
            .unwrap();
        assert_eq!(back.merged_over(&configured)["zone"], "a");
    }

    #[test]
    fn an_invalid_key_is_refused() {
        for key in ["", "a b", "a\"b"] {
            let changes = map(&[("fine", some("1")), (key, some("1"))]);
            let refused = DynamicMeta::default().changed(&changes, &Meta::new());
            assert!(matches!(refused, Err(MetaError::InvalidKey(named)) if named == key));
        }
    }
}
