//! The root keys of this server: one file each, which only the agent's user can read.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use uuid::Uuid;

use tumen_env::files::atomic_file::{self, AtomicFileError, Magic};
use tumen_env::{Disk, Env};
use tumen_model::cluster::root_key::RootKey;
use tumen_rpc::RootKeyApi;

const MAGIC: Magic = *b"TRK1";

/// The keys on disk and in memory. Cloning shares them.
#[derive(Clone)]
pub struct Keystore {
    inner: Arc<Inner>,
}

struct Inner {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    keys: Mutex<BTreeMap<Uuid, RootKey>>,
}

impl Keystore {
    /// Reads the keys in `dir`, which is created if necessary. A damaged one is ignored: another
    /// server may have it.
    pub async fn open(env: &Env, dir: &Path) -> Result<Self, AtomicFileError> {
        let keystore = Self {
            inner: Arc::new(Inner {
                disk: env.disk.clone(),
                dir: dir.to_owned(),
                keys: Mutex::default(),
            }),
        };
        let failed = |what| {
            let path = dir.to_owned();
            move |source| AtomicFileError::Io { what, path, source }
        };
        let created = env.disk.create_dir_all(dir).await;
        created.map_err(failed("create"))?;
        let names = env.disk.list(dir).await.map_err(failed("read"))?;
        let ids = names.iter().filter_map(|name| name.strip_suffix(".key"));
        for id in ids.filter_map(|id| Uuid::parse_str(id).ok()) {
            keystore.get(id).await;
        }
        Ok(keystore)
    }

    fn path(&self, id: Uuid) -> PathBuf {
        self.inner.dir.join(format!("{id}.key"))
    }

    /// The key with this id. Also finds a file that was copied into the directory since the start.
    pub async fn get(&self, id: Uuid) -> Option<RootKey> {
        if let Some(key) = self.loaded(id) {
            return Some(key);
        }
        let path = self.path(id);
        let loaded = atomic_file::load(&*self.inner.disk, &path, MAGIC).await;
        let key = match loaded.map(|bytes| bytes.map(|bytes| decode(id, &bytes))) {
            Ok(Some(Some(key))) => key,
            Ok(None) => return None,
            Ok(Some(None)) => {
                tracing::error!(target: "server", file = %path.display(), "not a root key");
                return None;
            }
            Err(error) => {
                let error = &error as &dyn std::error::Error;
                tracing::error!(target: "server", error, "could not read a root key");
                return None;
            }
        };
        self.inner.keys.lock().insert(id, key.clone());
        Some(key)
    }

    /// The key with this id, if it is in memory.
    pub fn loaded(&self, id: Uuid) -> Option<RootKey> {
        self.inner.keys.lock().get(&id).cloned()
    }

    /// Adds a key, which is durable when this returns.
    pub async fn add(&self, key: RootKey) -> Result<(), AtomicFileError> {
        if self.get(key.id).await.is_some() {
            return Ok(());
        }
        let path = self.path(key.id);
        let bytes = [&key.secret[..], &key.rsa].concat();
        atomic_file::save(&*self.inner.disk, &path, MAGIC, &bytes).await?;
        self.inner.keys.lock().insert(key.id, key);
        Ok(())
    }

    /// Deletes a key that the cluster has removed.
    pub async fn remove(&self, id: Uuid) {
        let path = self.path(id);
        // The file first: until it is gone, a reader would load it again.
        let removed = self.inner.disk.remove(&path).await;
        self.inner.keys.lock().remove(&id);
        if let Err(error) = removed
            && error.kind() != std::io::ErrorKind::NotFound
        {
            tracing::warn!(target: "server", file = %path.display(), %error, "removed root key not deleted");
        }
    }
}

/// The key in a file: the secret, then the RSA key, which those of earlier versions do not have.
fn decode(id: Uuid, bytes: &[u8]) -> Option<RootKey> {
    let (secret, rsa) = bytes.split_first_chunk::<32>()?;
    Some(RootKey {
        id,
        secret: *secret,
        rsa: rsa.to_vec(),
    })
}

impl RootKeyApi for Keystore {
    fn get(&self, id: Uuid) -> BoxFuture<'_, Option<RootKey>> {
        Box::pin(Self::get(self, id))
    }

    fn put(&self, key: RootKey) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            let added = self.add(key).await;
            added.map_err(|error| tumen_model::error_chain(&error))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn keys_are_kept_on_disk_and_found_when_copied_there() {
        let env = Env::sim(1);
        let (ours, theirs) = (Path::new("/a/keystore"), Path::new("/b/keystore"));
        let key = |n: u8| RootKey {
            id: Uuid::from_u128(n.into()),
            secret: [n; 32],
            rsa: vec![n; 5 * usize::from(n - 1)],
        };
        let first = Keystore::open(&env, ours).await.unwrap();
        first.add(key(1)).await.unwrap();
        first.add(key(2)).await.unwrap();
        let again = Keystore::open(&env, ours).await.unwrap();
        assert_eq!(again.get(key(1).id).await, Some(key(1)));
        assert_eq!(again.get(key(2).id).await, Some(key(2)));

        let other = Keystore::open(&env, theirs).await.unwrap();
        assert_eq!(other.get(key(1).id).await, None);
        let name = format!("{}.key", key(1).id);
        env.disk
            .rename(&ours.join(&name), &theirs.join(&name))
            .await
            .unwrap();
        assert_eq!(other.get(key(1).id).await, Some(key(1)));
        other.remove(key(1).id).await;
        assert_eq!(other.get(key(1).id).await, None);
        assert!(env.disk.list(theirs).await.unwrap().is_empty());
    }
}
