//! Disk faults for durable files.

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use rustix::io::Errno;

use super::{DiskFault, FaultContext};
use crate::files::disk::{Disk, DiskFile, DiskLock, DiskResult, Open};

/// Whether an operation needs free disk space.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Space {
    Needed,
    NotNeeded,
}

impl FaultContext {
    /// Runs `work` with the current disk fault. Slow operations also start at once and only return
    /// later, so all operations keep their order.
    pub(super) fn operate<'a, T: Send + 'a, E: Send + 'a>(
        &self,
        space: Space,
        work: impl FnOnce() -> BoxFuture<'a, Result<T, E>>,
        failed: impl FnOnce(io::Error) -> E,
    ) -> BoxFuture<'a, Result<T, E>> {
        let refused = |errno: Errno| std::future::ready(Err(failed(errno.into()))).boxed();
        match self.injector.read(|faults| faults.disk) {
            DiskFault::Full if space == Space::Needed => refused(Errno::NOSPC),
            DiskFault::Fail => refused(Errno::IO),
            DiskFault::Ok | DiskFault::Full => work(),
            DiskFault::Slow(more) => {
                let (work, wait) = (work(), self.clock.sleep(more));
                async move {
                    wait.await;
                    work.await
                }
                .boxed()
            }
        }
    }

    fn disk<'a, T: Send + 'a>(
        &self,
        space: Space,
        work: impl FnOnce() -> DiskResult<'a, T>,
    ) -> DiskResult<'a, T> {
        self.operate(space, work, |error| error)
    }
}

pub(super) struct FaultDisk {
    inner: Arc<dyn Disk>,
    context: FaultContext,
}

impl FaultDisk {
    pub(super) fn new(inner: Arc<dyn Disk>, context: FaultContext) -> Self {
        Self { inner, context }
    }
}

impl Disk for FaultDisk {
    fn open<'a>(&'a self, path: &'a Path, how: Open) -> DiskResult<'a, Arc<dyn DiskFile>> {
        let space = match how {
            Open::Read | Open::Write => Space::NotNeeded,
            Open::CreateNew | Open::Truncate => Space::Needed,
        };
        let opened = self.context.disk(space, || self.inner.open(path, how));
        async move {
            let (inner, context) = (opened.await?, self.context.clone());
            Ok(Arc::new(FaultFile { inner, context }) as Arc<dyn DiskFile>)
        }
        .boxed()
    }

    fn list<'a>(&'a self, dir: &'a Path) -> DiskResult<'a, Vec<String>> {
        self.context.disk(Space::NotNeeded, || self.inner.list(dir))
    }

    fn rename<'a>(&'a self, from: &'a Path, to: &'a Path) -> DiskResult<'a, ()> {
        self.context
            .disk(Space::NotNeeded, || self.inner.rename(from, to))
    }

    fn remove<'a>(&'a self, path: &'a Path) -> DiskResult<'a, ()> {
        self.context
            .disk(Space::NotNeeded, || self.inner.remove(path))
    }

    fn create_dir_all<'a>(&'a self, dir: &'a Path) -> DiskResult<'a, ()> {
        // The directory usually exists already.
        self.context
            .disk(Space::NotNeeded, || self.inner.create_dir_all(dir))
    }

    fn sync_dir<'a>(&'a self, dir: &'a Path) -> DiskResult<'a, ()> {
        self.context
            .disk(Space::NotNeeded, || self.inner.sync_dir(dir))
    }

    fn lock<'a>(&'a self, path: &'a Path) -> DiskResult<'a, DiskLock> {
        self.context
            .disk(Space::NotNeeded, || self.inner.lock(path))
    }
}

struct FaultFile {
    inner: Arc<dyn DiskFile>,
    context: FaultContext,
}

impl DiskFile for FaultFile {
    fn write_at(&self, offset: u64, bytes: Bytes) -> DiskResult<'static, ()> {
        let work = || self.inner.write_at(offset, bytes);
        self.context.disk(Space::Needed, work)
    }

    fn read_at(&self, offset: u64, len: usize) -> DiskResult<'static, Bytes> {
        let work = || self.inner.read_at(offset, len);
        self.context.disk(Space::NotNeeded, work)
    }

    fn sync_data(&self) -> DiskResult<'static, ()> {
        self.context
            .disk(Space::NotNeeded, || self.inner.sync_data())
    }

    fn write_and_sync(&self, offset: u64, bytes: Bytes) -> DiskResult<'static, ()> {
        let work = || self.inner.write_and_sync(offset, bytes);
        self.context.disk(Space::Needed, work)
    }

    fn set_len(&self, len: u64) -> DiskResult<'static, ()> {
        self.context
            .disk(Space::NotNeeded, || self.inner.set_len(len))
    }

    fn size(&self) -> DiskResult<'static, u64> {
        self.context.disk(Space::NotNeeded, || self.inner.size())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::Instant;

    use super::*;
    use crate::Env;
    use crate::faults::{FaultInjector, Faults};
    use crate::files::alloc_fs::{FsError, RootedPath};
    use crate::files::disk::{read_all, replace};

    fn set_fault(injector: &FaultInjector, disk: DiskFault) {
        injector.set(Faults {
            disk,
            ..Faults::default()
        });
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_disk_can_be_read_and_a_failed_one_cannot() {
        let injector = FaultInjector::default();
        let env = injector.wrap(Env::sim(1));
        let (dir, path) = (Path::new("/d"), Path::new("/d/f"));
        env.disk.create_dir_all(dir).await.unwrap();
        let write = |text: &'static str| replace(&*env.disk, path, Bytes::from(text));
        write("one").await.unwrap();

        set_fault(&injector, DiskFault::Full);
        let full = write("two").await.unwrap_err();
        assert_eq!(full.kind(), io::ErrorKind::StorageFull);
        assert_eq!(read_all(&*env.disk, path).await.unwrap(), "one");

        set_fault(&injector, DiskFault::Fail);
        let broken = read_all(&*env.disk, path).await.unwrap_err();
        assert_eq!(broken.raw_os_error(), Some(Errno::IO.raw_os_error()));

        let more = Duration::from_secs(1);
        set_fault(&injector, DiskFault::Slow(more));
        let start = Instant::now();
        write("three").await.unwrap();
        assert!(start.elapsed() >= more);
        set_fault(&injector, DiskFault::Ok);
        assert_eq!(read_all(&*env.disk, path).await.unwrap(), "three");
    }

    #[tokio::test(start_paused = true)]
    async fn allocations_cannot_write_to_a_full_disk() {
        let injector = FaultInjector::default();
        let env = injector.wrap(Env::sim(1));
        let file = RootedPath::new("/alloc", "a").unwrap();
        env.files.write(&file, b"x", 0o644).await.unwrap();
        set_fault(&injector, DiskFault::Full);
        let full = env.files.append(&file, b"y").await.unwrap_err();
        let is_full = |e: &io::Error| e.kind() == io::ErrorKind::StorageFull;
        assert!(matches!(&full, FsError::Io { source, .. } if is_full(source)));
        assert_eq!(env.files.read(&file, 0, 9).await.unwrap(), b"x");
        env.files.remove_all(&file).await.unwrap();
    }
}
