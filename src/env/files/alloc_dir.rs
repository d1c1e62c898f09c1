//! The directory of one allocation: the only source of paths below it.
//!
//! Tasks create links where they like, and the agent may be root. A [`RootedPath`] cannot leave its
//! root, and the roots that come from here are never above one allocation.

use std::path::{Path, PathBuf};

use super::alloc_fs::{FsError, RootedPath};
use tumen_model::AllocId;

/// Beside the allocations' directories: the parent of [`AllocDir::private`].
pub const PRIVATE: &str = "private";

/// The parent of the allocations' directories. No file is reached through it.
#[derive(Clone, Debug)]
pub struct AllocDirs(PathBuf);

impl AllocDirs {
    pub fn new(parent: impl Into<PathBuf>) -> Self {
        Self(parent.into())
    }

    /// The directory of an allocation.
    pub fn of(&self, alloc: AllocId) -> AllocDir {
        AllocDir(self.0.join(alloc.to_string()))
    }
}

/// The directory of one allocation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AllocDir(PathBuf);

impl AllocDir {
    /// Takes any directory for that of an allocation. The client and the drivers may not.
    pub fn unchecked(dir: impl Into<PathBuf>) -> Self {
        Self(dir.into())
    }

    /// The directory `depth` levels above a path that the agent has saved in its state, and that
    /// path below it, without links.
    pub fn above_saved(path: &Path, depth: usize) -> Result<(Self, RootedPath), FsError> {
        let escapes = || FsError::Escapes(path.display().to_string());
        let dir = Self(path.ancestors().nth(depth).ok_or_else(escapes)?.to_owned());
        let below = path.strip_prefix(&dir.0).map_err(|_| escapes())?;
        let below = dir.at(&below.to_string_lossy())?;
        Ok((dir, below))
    }

    /// A path below it in which there must be no link.
    pub fn at(&self, path: &str) -> Result<RootedPath, FsError> {
        let mut found = self.following(path)?;
        found.no_links = true;
        Ok(found)
    }

    /// A path below it whose links are followed as long as they stay in the allocation.
    pub fn following(&self, path: &str) -> Result<RootedPath, FsError> {
        RootedPath::new(&self.0, path)
    }

    /// The directory itself.
    pub fn whole(&self) -> RootedPath {
        RootedPath::whole(&self.0)
    }

    /// Where the agent keeps what it trusts about the allocation. That is outside of the allocation,
    /// so no task reaches it, and on the same file system, so files can be moved in.
    pub fn private(&self) -> Self {
        let name = self.0.file_name().unwrap_or_default();
        Self(self.0.with_file_name(PRIVATE).join(name))
    }

    /// Its path, for messages and for other programs.
    pub fn path(&self) -> &Path {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::AllocFs;
    use crate::real::RealAllocFs;

    /// Threat: planted-link
    #[tokio::test]
    async fn no_link_leads_to_another_allocation_or_to_the_agents_files() {
        let parent = tempfile::tempdir().unwrap();
        let dirs = AllocDirs::new(parent.path());
        let [own, other] = [1, 2].map(|n| dirs.of(AllocId(uuid::Uuid::from_u128(n))));
        let fs = RealAllocFs;
        fs.create_dir_all(&own.whole(), 0o700).await.unwrap();
        for (name, dir) in [("other", other), ("agent", own.private())] {
            fs.create_dir_all(&dir.whole(), 0o700).await.unwrap();
            fs.write(&dir.at("x").unwrap(), b"x", 0o600).await.unwrap();
            let target = Path::new("..").join(dir.path().strip_prefix(parent.path()).unwrap());
            std::os::unix::fs::symlink(target, own.path().join(name)).unwrap();
            assert!(own.path().join(name).join("x").exists());
            let through = own.following(&format!("{name}/x")).unwrap();
            let error = fs.read(&through, 0, 1).await.unwrap_err();
            assert!(matches!(error, FsError::Escapes(_)), "{error:?}");
        }
    }
}
