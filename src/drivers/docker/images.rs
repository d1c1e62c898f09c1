//! Tracks which images this node pulled, and which of them are in use.
//!
//! Only images that this node pulled are removed, and only when no task of the node uses them. The
//! list is saved in a file.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use super::options::EngineKind;
use tumen_env::real::host_files;

pub(super) struct Images {
    path: PathBuf,
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    pulled: BTreeSet<String>,
    users: BTreeMap<String, usize>,
}

impl Images {
    /// Reads the list of an engine in `dir`, the client's state directory. An unreadable list counts
    /// as empty, so its images are kept.
    pub(super) fn open(dir: &Path, kind: EngineKind) -> Self {
        let path = dir.join(format!("{}-images.json", kind.name()));
        let pulled = match host_files::read(&path) {
            Ok(bytes) => serde_json::from_slice(&bytes).unwrap_or_else(|error| {
                tracing::warn!(
                    target: "docker", path = %path.display(), %error,
                    "damaged list of pulled images: those images will not be removed"
                );
                BTreeSet::new()
            }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => BTreeSet::new(),
            Err(error) => {
                tracing::warn!(
                    target: "docker", path = %path.display(), %error,
                    "could not read the list of pulled images: those images will not be removed"
                );
                BTreeSet::new()
            }
        };
        Self {
            path,
            inner: Mutex::new(Inner {
                pulled,
                users: BTreeMap::new(),
            }),
        }
    }

    /// Adds an image that was missing before this node pulled it.
    pub(super) fn add_pulled(&self, image: &str) -> io::Result<()> {
        let mut inner = self.inner.lock();
        inner.pulled.insert(image.to_string());
        self.save(&inner.pulled)
    }

    /// Removes an image that no longer exists.
    pub(super) fn forget(&self, image: &str) -> io::Result<()> {
        let mut inner = self.inner.lock();
        inner.pulled.remove(image);
        self.save(&inner.pulled)
    }

    /// Counts a task that uses `image`.
    pub(super) fn acquire(&self, image: &str) {
        *self
            .inner
            .lock()
            .users
            .entry(image.to_string())
            .or_default() += 1;
    }

    /// Counts a task that no longer uses `image`.
    pub(super) fn release(&self, image: &str) {
        let mut inner = self.inner.lock();
        if let Some(users) = inner.users.get_mut(image) {
            *users -= 1;
            if *users == 0 {
                inner.users.remove(image);
            }
        }
    }

    /// Whether this node pulled `image` and no task uses it.
    pub(super) fn is_unused(&self, image: &str) -> bool {
        let inner = self.inner.lock();
        inner.pulled.contains(image) && !inner.users.contains_key(image)
    }

    /// All images that this node pulled and no task uses.
    pub(super) fn unused(&self) -> Vec<String> {
        let inner = self.inner.lock();
        let unused = |image: &&String| !inner.users.contains_key(*image);
        inner.pulled.iter().filter(unused).cloned().collect()
    }

    fn save(&self, pulled: &BTreeSet<String>) -> io::Result<()> {
        let temporary = self.path.with_extension("new");
        host_files::write(&temporary, serde_json::to_vec(pulled)?)?;
        host_files::rename(&temporary, &self.path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_images_that_this_node_pulled_can_be_unused() {
        let dir = tempfile::tempdir().unwrap();
        let images = Images::open(dir.path(), EngineKind::Docker);
        images.acquire("theirs");
        images.release("theirs");
        images.add_pulled("ours").unwrap();
        images.acquire("ours");
        images.acquire("ours");
        images.release("ours");
        assert!(images.unused().is_empty());
        images.release("ours");
        assert_eq!(images.unused(), ["ours"]);
        assert_eq!(
            Images::open(dir.path(), EngineKind::Docker).unused(),
            ["ours"]
        );
        images.forget("ours").unwrap();
        assert!(
            Images::open(dir.path(), EngineKind::Docker)
                .unused()
                .is_empty()
        );
    }

    #[test]
    fn a_damaged_list_removes_nothing() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("docker-images.json"), "[\"a\"").unwrap();
        assert!(
            Images::open(dir.path(), EngineKind::Docker)
                .unused()
                .is_empty()
        );
    }
}
