//! Values that several users on this node watch: one blocking read for each, however many users it
//! has. The read ends with the last user.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use tumen_env::task::backoff::Backoff;
use tumen_env::{Env, TaskSet};
use tumen_model::Index;

/// Where the values come from.
pub trait Source<K, V>: Send + Sync {
    /// Reads a value as soon as it was changed after `min_index`. `None`: there was no answer; the
    /// read is repeated after a pause.
    fn read<'a>(&'a self, key: &'a K, min_index: Index) -> BoxFuture<'a, Option<(Index, V)>>;
}

/// The values that are watched now. Clones share them.
pub struct WatchCache<K, V>(Arc<Shared<K, V>>);

struct Shared<K, V> {
    /// What the values are, for the names of tasks.
    what: &'static str,
    env: Env,
    source: Arc<dyn Source<K, V>>,
    tasks: TaskSet,
    entries: Mutex<BTreeMap<K, Entry<V>>>,
}

struct Entry<V> {
    users: usize,
    value: watch::Receiver<Option<V>>,
    read: CancellationToken,
}

/// A value that is watched until this is dropped.
pub struct Watched<K: Ord, V> {
    key: K,
    /// `None` until it was read for the first time.
    pub value: watch::Receiver<Option<V>>,
    cache: Arc<Shared<K, V>>,
}

impl<K, V> Clone for WatchCache<K, V> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<K, V> WatchCache<K, V>
where
    K: Ord + Clone + Send + Sync + 'static,
    V: PartialEq + Send + Sync + 'static,
{
    /// An empty cache. Its reads run in `tasks`, under the name `what`.
    pub fn new(
        what: &'static str,
        env: Env,
        source: Arc<dyn Source<K, V>>,
        tasks: TaskSet,
    ) -> Self {
        Self(Arc::new(Shared {
            what,
            env,
            source,
            tasks,
            entries: Mutex::default(),
        }))
    }

    /// Begins to watch a value, or shares the read of another user.
    pub fn watch(&self, key: K) -> Watched<K, V> {
        let mut entries = self.0.entries.lock();
        let entry = entries.entry(key.clone()).or_insert_with(|| {
            let (sender, value) = watch::channel(None);
            let read = self.0.tasks.token().child_token();
            let follow = follow(
                self.0.env.clone(),
                self.0.source.clone(),
                key.clone(),
                sender,
                read.clone(),
            );
            self.0.tasks.spawn(self.0.what, follow);
            Entry {
                users: 0,
                value,
                read,
            }
        });
        entry.users += 1;
        Watched {
            key,
            value: entry.value.clone(),
            cache: self.0.clone(),
        }
    }
}

impl<K: Ord, V> Drop for Watched<K, V> {
    fn drop(&mut self) {
        let mut entries = self.cache.entries.lock();
        let Some(entry) = entries.get_mut(&self.key) else {
            return;
        };
        entry.users -= 1;
        if entry.users == 0 {
            entry.read.cancel();
            entries.remove(&self.key);
        }
    }
}

/// Reads a value again after each change, until `token` is cancelled.
async fn follow<K, V: PartialEq>(
    env: Env,
    source: Arc<dyn Source<K, V>>,
    key: K,
    value: watch::Sender<Option<V>>,
    token: CancellationToken,
) {
    let mut backoff = Backoff::for_reads(env);
    let mut index = 0;
    loop {
        let read = token.run_until_cancelled(source.read(&key, index));
        match read.await {
            None => return,
            Some(Some((new_index, new))) => {
                backoff.reset();
                index = new_index;
                value.send_if_modified(|old| {
                    let changed = old.as_ref() != Some(&new);
                    if changed {
                        *old = Some(new);
                    }
                    changed
                });
            }
            Some(None) => {
                if !backoff.wait(&token).await {
                    return;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    /// Counts its reads; each value is the index after the one that is known.
    #[derive(Default)]
    struct Counter(Mutex<Vec<(String, Index)>>);

    impl Source<String, Index> for Counter {
        fn read<'a>(
            &'a self,
            key: &'a String,
            min: Index,
        ) -> BoxFuture<'a, Option<(Index, Index)>> {
            self.0.lock().push((key.clone(), min));
            async move {
                if min == 2 {
                    std::future::pending::<()>().await;
                }
                Some((min + 1, min + 1))
            }
            .boxed()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_thousand_users_share_one_read() {
        let source = Arc::new(Counter::default());
        let tasks = TaskSet::new(CancellationToken::new());
        let cache = WatchCache::new("value", Env::sim(1), source.clone(), tasks.clone());
        let users: Vec<_> = (0..1000).map(|_| cache.watch("a".to_string())).collect();
        for user in &users {
            let mut value = user.value.clone();
            value.wait_for(|v| *v == Some(2)).await.unwrap();
        }
        let reads = || source.0.lock().len();
        assert_eq!(reads(), 3, "one for each change, and one that waits");
        assert_eq!(tasks.len(), 1);

        drop(users);
        let mut again = cache.watch("a".to_string()).value.clone();
        again.wait_for(|v| *v == Some(2)).await.unwrap_err();
        tasks.shutdown().await;
    }
}
