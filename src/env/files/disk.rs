//! Durable files: the Raft log, snapshots and other state that must survive a crash.
//!
//! **Owns** two object-safe traits. **Does not** retry: after a failed sync the content of the file
//! on disk is unknown.
//!
//! Operations on one file run in the order in which their futures were *created*, even if a future
//! is dropped before it is ready.

use std::{any::Any, io, path::Path, sync::Arc};

use bytes::Bytes;
use futures_util::future::BoxFuture;

/// The result of a disk operation.
pub type DiskResult<'a, T> = BoxFuture<'a, io::Result<T>>;

/// Holds the lock until it is dropped.
pub type DiskLock = Box<dyn Any + Send + Sync>;

/// How to open a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Open {
    /// Read only; the file must exist.
    Read,
    /// Read and write; the file must exist.
    Write,
    /// Read and write; the file must not exist.
    CreateNew,
    /// Read and write; the file is created or emptied.
    Truncate,
}

/// A directory tree.
pub trait Disk: Send + Sync {
    fn open<'a>(&'a self, path: &'a Path, how: Open) -> DiskResult<'a, Arc<dyn DiskFile>>;

    /// The names of the files in `dir`, sorted, without subdirectories.
    fn list<'a>(&'a self, dir: &'a Path) -> DiskResult<'a, Vec<String>>;

    /// Replaces `to` if it exists. Durable only after [`Disk::sync_dir`].
    fn rename<'a>(&'a self, from: &'a Path, to: &'a Path) -> DiskResult<'a, ()>;

    /// Unlinks a file. Durable only after [`Disk::sync_dir`].
    fn remove<'a>(&'a self, path: &'a Path) -> DiskResult<'a, ()>;

    /// Creates the directory and its parents, durably.
    fn create_dir_all<'a>(&'a self, dir: &'a Path) -> DiskResult<'a, ()>;

    /// Makes renames, creations and removals in `dir` durable.
    fn sync_dir<'a>(&'a self, dir: &'a Path) -> DiskResult<'a, ()>;

    /// Locks the file `path`, created if needed; fails with `WouldBlock` if it is locked.
    fn lock<'a>(&'a self, path: &'a Path) -> DiskResult<'a, DiskLock>;
}

/// An open file. Dropping the last handle closes it.
pub trait DiskFile: Send + Sync {
    /// Writes all of `bytes` at `offset`, extending the file if needed.
    fn write_at(&self, offset: u64, bytes: Bytes) -> DiskResult<'static, ()>;

    /// Reads `len` bytes, or up to the end of the file.
    fn read_at(&self, offset: u64, len: usize) -> DiskResult<'static, Bytes>;

    /// Makes the content and the length durable.
    fn sync_data(&self) -> DiskResult<'static, ()>;

    /// [`DiskFile::write_at`], then [`DiskFile::sync_data`], in one step.
    fn write_and_sync(&self, offset: u64, bytes: Bytes) -> DiskResult<'static, ()>;

    fn set_len(&self, len: u64) -> DiskResult<'static, ()>;

    fn size(&self) -> DiskResult<'static, u64>;
}

/// Reads a whole file.
pub async fn read_all(disk: &dyn Disk, path: &Path) -> io::Result<Bytes> {
    let file = disk.open(path, Open::Read).await?;
    let len = file.size().await?;
    let len = usize::try_from(len).map_err(io::Error::other)?;
    file.read_at(0, len).await
}

/// Replaces a file atomically: writes a temporary file, syncs it and renames it. After a crash the
/// file has either its old or its new content.
pub async fn replace(disk: &dyn Disk, path: &Path, bytes: Bytes) -> io::Result<()> {
    let temporary = path.with_extension("tmp");
    let replaced = async {
        let file = disk.open(&temporary, Open::Truncate).await?;
        file.write_and_sync(0, bytes).await?;
        drop(file);
        disk.rename(&temporary, path).await?;
        let dir = path.parent().unwrap_or(Path::new(""));
        disk.sync_dir(dir).await
    };
    let replaced = replaced.await;
    if replaced.is_err() {
        // It may have used the last free space.
        drop(disk.remove(&temporary).await);
    }
    replaced
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{real::RealDisk, sim::SimDisk};

    /// The contract that every implementation fulfils.
    async fn suite(disk: &dyn Disk, root: &Path) {
        let dir = root.join("a/b");
        let path = dir.join("one");
        disk.create_dir_all(&dir).await.unwrap();
        assert_eq!(disk.list(&dir).await.unwrap(), Vec::<String>::new());
        let missing = disk.open(&path, Open::Read).await.err().unwrap();
        assert_eq!(missing.kind(), io::ErrorKind::NotFound);

        let file = disk.open(&path, Open::CreateNew).await.unwrap();
        let again = disk.open(&path, Open::CreateNew).await.err().unwrap();
        assert_eq!(again.kind(), io::ErrorKind::AlreadyExists);
        let first = file.write_at(0, Bytes::from_static(b"hello"));
        let second = file.write_and_sync(3, Bytes::from_static(b"p!"));
        second.await.unwrap();
        first.await.unwrap();
        file.set_len(8).await.unwrap();
        file.sync_data().await.unwrap();
        assert_eq!(file.size().await.unwrap(), 8);
        assert_eq!(&file.read_at(1, 100).await.unwrap()[..], b"elp!\0\0\0");
        assert_eq!(&file.read_at(9, 1).await.unwrap()[..], b"");
        drop(file);

        replace(disk, &dir.join("two"), Bytes::from_static(b"2"))
            .await
            .unwrap();
        assert_eq!(disk.list(&dir).await.unwrap(), ["one", "two"]);
        disk.rename(&path, &dir.join("two")).await.unwrap();
        assert_eq!(
            &read_all(disk, &dir.join("two")).await.unwrap()[..],
            b"help!\0\0\0"
        );
        disk.remove(&dir.join("two")).await.unwrap();
        disk.sync_dir(&dir).await.unwrap();
        assert_eq!(disk.list(&dir).await.unwrap(), Vec::<String>::new());

        let lock = disk.lock(&dir.join("lock")).await.unwrap();
        let taken = disk.lock(&dir.join("lock")).await.err().unwrap();
        assert_eq!(taken.kind(), io::ErrorKind::WouldBlock);
        drop(lock);
        disk.lock(&dir.join("lock")).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_failed_replacement_leaves_no_temporary_file() {
        let (disk, dir) = (SimDisk::new(1), Path::new("/d"));
        disk.create_dir_all(dir).await.unwrap();
        disk.set_sync_error(Some(io::ErrorKind::StorageFull));
        let path = dir.join("one");
        let full = replace(&disk, &path, Bytes::from_static(b"1")).await;
        assert_eq!(full.unwrap_err().kind(), io::ErrorKind::StorageFull);
        assert_eq!(disk.list(dir).await.unwrap(), Vec::<String>::new());
    }

    #[tokio::test]
    async fn the_real_disk_fulfils_the_contract() {
        let root = tempfile::tempdir().unwrap();
        suite(&RealDisk::new(), root.path()).await;
    }

    #[tokio::test(start_paused = true)]
    async fn the_simulated_disk_fulfils_the_contract() {
        suite(&SimDisk::new(1), Path::new("/sim")).await;
    }
}
