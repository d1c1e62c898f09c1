//! An in-memory store, which loses unsynced changes in a crash.

use std::{
    collections::{BTreeMap, VecDeque},
    path::Path,
    sync::Arc,
    time::Duration,
};

use futures_util::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;

use crate::files::store::{Batch, Pair, Store, StoreError, Stores};

type Image = BTreeMap<Vec<u8>, Vec<u8>>;
type Changes = Vec<(Vec<u8>, Option<Vec<u8>>)>;

/// The store of a simulated machine. Clones share the content.
#[derive(Clone)]
pub struct SimStore {
    images: Arc<Mutex<Images>>,
    sync_delay: Duration,
}

#[derive(Default)]
struct Images {
    /// What programs read.
    now: Image,
    /// What remains after a crash.
    synced: Image,
    /// Commits that are not synced yet, oldest first, with their numbers.
    unsynced: VecDeque<(u64, Changes)>,
    commits: u64,
}

impl SimStore {
    pub fn new(sync_delay: Duration) -> Self {
        Self {
            images: Arc::default(),
            sync_delay,
        }
    }

    /// Cuts the power: unsynced changes are lost.
    pub fn crash(&self) {
        let mut images = self.images.lock();
        images.now = images.synced.clone();
        images.unsynced.clear();
    }

    /// Replaces the store by an empty one.
    pub fn replace(&self) {
        self.with(|images| *images = Images::default());
    }

    fn with<T>(&self, act: impl FnOnce(&mut Images) -> T) -> T {
        act(&mut self.images.lock())
    }
}

/// Each machine has one store, whatever the path.
impl Stores for SimStore {
    fn open<'a>(&'a self, _path: &'a Path) -> BoxFuture<'a, Result<Arc<dyn Store>, StoreError>> {
        let store: Arc<dyn Store> = Arc::new(self.clone());
        std::future::ready(Ok(store)).boxed()
    }
}

impl Store for SimStore {
    fn get<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Option<Vec<u8>>, StoreError>> {
        std::future::ready(Ok(self.with(|images| images.now.get(key).cloned()))).boxed()
    }

    fn scan_prefix<'a>(&'a self, prefix: &'a [u8]) -> BoxFuture<'a, Result<Vec<Pair>, StoreError>> {
        let found = self.with(|images| {
            let from = images.now.range(prefix.to_vec()..);
            let within = from.take_while(|(key, _)| key.starts_with(prefix));
            within
                .map(|(key, value)| (key.clone(), value.clone()))
                .collect()
        });
        std::future::ready(Ok(found)).boxed()
    }

    fn commit(&self, batch: Batch) -> BoxFuture<'_, Result<(), StoreError>> {
        let changes = batch.into_changes();
        let number = self.with(|images| {
            apply(&mut images.now, &changes);
            images.commits += 1;
            images.unsynced.push_back((images.commits, changes));
            images.commits
        });
        async move {
            tokio::time::sleep(self.sync_delay).await;
            self.with(|images| images.sync(number));
            Ok(())
        }
        .boxed()
    }
}

impl Images {
    /// Syncs a commit and all before it, which are in the same journal.
    fn sync(&mut self, number: u64) {
        while let Some((_, changes)) = self.unsynced.pop_front_if(|(n, _)| *n <= number) {
            apply(&mut self.synced, &changes);
        }
    }
}

fn apply(image: &mut Image, changes: &[(Vec<u8>, Option<Vec<u8>>)]) {
    for (key, value) in changes {
        match value {
            Some(value) => image.insert(key.clone(), value.clone()),
            None => image.remove(key),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::store::suite;

    #[tokio::test(start_paused = true)]
    async fn the_simulated_store_fulfils_the_contract() {
        suite(&SimStore::new(Duration::from_millis(2))).await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_crash_loses_unsynced_changes_only() {
        let store = SimStore::new(Duration::from_millis(2));
        let put = |key: &[u8]| {
            let mut batch = Batch::new();
            batch.put(key, *b"v");
            store.commit(batch)
        };
        put(b"kept").await.unwrap();
        drop(put(b"lost"));
        assert!(store.get(b"lost").await.unwrap().is_some());
        store.crash();
        assert_eq!(store.get(b"lost").await.unwrap(), None);
        assert!(store.get(b"kept").await.unwrap().is_some());
    }
}
