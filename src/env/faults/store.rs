//! Disk faults for the agent's local store.

use std::io;
use std::path::Path;
use std::sync::Arc;

use futures_util::{FutureExt, future::BoxFuture};

use super::FaultContext;
use super::disk::Space::{Needed, NotNeeded};
use crate::files::store::{Batch, Pair, Store, StoreError, Stores};

pub(super) struct FaultStores {
    inner: Arc<dyn Stores>,
    context: FaultContext,
}

impl FaultStores {
    pub(super) fn new(inner: Arc<dyn Stores>, context: FaultContext) -> Self {
        Self { inner, context }
    }
}

impl Stores for FaultStores {
    fn open<'a>(&'a self, path: &'a Path) -> BoxFuture<'a, Result<Arc<dyn Store>, StoreError>> {
        async move {
            let (inner, context) = (self.inner.open(path).await?, self.context.clone());
            Ok(Arc::new(FaultStore { inner, context }) as Arc<dyn Store>)
        }
        .boxed()
    }
}

struct FaultStore {
    inner: Arc<dyn Store>,
    context: FaultContext,
}

fn failed(what: &'static str) -> impl FnOnce(io::Error) -> StoreError {
    move |error| StoreError::Failed {
        what,
        source: error.into(),
    }
}

impl Store for FaultStore {
    fn get<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Option<Vec<u8>>, StoreError>> {
        let work = || self.inner.get(key);
        self.context.operate(NotNeeded, work, failed("read from"))
    }

    fn scan_prefix<'a>(&'a self, prefix: &'a [u8]) -> BoxFuture<'a, Result<Vec<Pair>, StoreError>> {
        let work = || self.inner.scan_prefix(prefix);
        self.context.operate(NotNeeded, work, failed("read from"))
    }

    fn commit(&self, batch: Batch) -> BoxFuture<'_, Result<(), StoreError>> {
        let work = || self.inner.commit(batch);
        self.context.operate(Needed, work, failed("write to"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Env;
    use crate::faults::{DiskFault, FaultInjector, Faults};

    #[tokio::test(start_paused = true)]
    async fn a_store_on_a_full_disk_can_be_read() {
        let injector = FaultInjector::default();
        let env = injector.wrap(Env::sim(1));
        let store = env.stores.open(Path::new("/store")).await.unwrap();
        let batch = |value: &[u8]| {
            let mut batch = Batch::new();
            batch.put(*b"key", value);
            batch
        };
        store.commit(batch(b"old")).await.unwrap();
        injector.set(Faults {
            disk: DiskFault::Full,
            ..Faults::default()
        });
        let full = store.commit(batch(b"new")).await.unwrap_err();
        assert_eq!(full.to_string(), "could not write to the local store");
        assert_eq!(store.get(b"key").await.unwrap(), Some(b"old".to_vec()));
    }
}
