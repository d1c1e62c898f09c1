//! Wakes readers when a key that they watch has changed.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::key::Key;

/// The watchers by key. Cloning shares them.
#[derive(Clone, Default)]
pub struct WatchRegistry {
    watches: Arc<Mutex<Watches>>,
}

#[derive(Default)]
struct Watches {
    next_id: u64,
    by_key: BTreeMap<Key, BTreeMap<u64, Arc<Notify>>>,
}

impl WatchRegistry {
    /// Starts watching `keys`. Watch first, then read, so that no change is missed.
    pub fn watch(&self, keys: impl IntoIterator<Item = Key>) -> Watcher {
        let notify = Arc::new(Notify::new());
        let keys: Vec<Key> = keys.into_iter().collect();
        let mut watches = self.watches.lock();
        let id = watches.next_id;
        watches.next_id += 1;
        for key in &keys {
            let watchers = watches.by_key.entry(key.clone()).or_default();
            watchers.insert(id, notify.clone());
        }
        drop(watches);
        Watcher {
            registry: self.clone(),
            id,
            keys,
            notify,
        }
    }

    /// Wakes the watchers of `keys`.
    pub fn wake<'a>(&self, keys: impl IntoIterator<Item = &'a Key>) {
        let watches = self.watches.lock();
        for key in keys {
            for notify in watches.by_key.get(key).into_iter().flat_map(|w| w.values()) {
                notify.notify_one();
            }
        }
    }

    /// Wakes all watchers.
    pub fn wake_all(&self) {
        let watches = self.watches.lock();
        for notify in watches.by_key.values().flat_map(|w| w.values()) {
            notify.notify_one();
        }
    }

    /// How many keys are watched.
    pub fn len(&self) -> usize {
        self.watches.lock().by_key.len()
    }

    /// Whether no key is watched.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// Watches keys until it is dropped.
pub struct Watcher {
    registry: WatchRegistry,
    id: u64,
    keys: Vec<Key>,
    notify: Arc<Notify>,
}

impl Watcher {
    /// Waits for a change since the watcher was created or last woke. Cancel-safe.
    pub async fn changed(&self) {
        self.notify.notified().await;
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        let mut watches = self.registry.watches.lock();
        for key in &self.keys {
            if let Some(watchers) = watches.by_key.get_mut(key) {
                watchers.remove(&self.id);
                if watchers.is_empty() {
                    watches.by_key.remove(key);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key::Table;
    use futures_util::FutureExt;
    use tumen_model::NodeId;

    #[test]
    fn only_watchers_of_changed_keys_wake() {
        let registry = WatchRegistry::default();
        let node = |n| Key::ClientAllocs(NodeId(uuid::Uuid::from_u128(n)));
        let first = registry.watch([node(1), Key::Table(Table::Jobs)]);
        let second = registry.watch([node(2)]);
        registry.wake(&[node(1)]);
        assert!(first.changed().now_or_never().is_some());
        assert!(first.changed().now_or_never().is_none());
        assert!(second.changed().now_or_never().is_none());
        registry.wake_all();
        assert!(second.changed().now_or_never().is_some());
        drop((first, second));
        assert!(registry.is_empty());
    }
}
