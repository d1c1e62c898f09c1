//! Directories whose content is in memory, with a maximum size.

use std::ffi::CString;
use std::fs;
use std::io;
use std::os::fd::AsRawFd;
use std::path::Path;

use rustix::fs::OFlags;
use rustix::io::Errno;
use rustix::mount::{MountFlags, UnmountFlags};

use super::alloc_fs::{open, opened_path, parent};
use super::mounts::own_mounts;
use crate::files::alloc_fs::{MemoryDir, RootedPath};

/// The files that container engines leave in the root of a container.
const IN_CONTAINER: [&str; 2] = ["/.dockerenv", "/run/.containerenv"];

/// Mounts a file system in memory at a directory, unless there is one.
pub(super) fn mount_memory(dir: &RootedPath, megabytes: u32) -> io::Result<MemoryDir> {
    let (above, _) = parent(dir)?;
    let opened = open(dir, OFlags::PATH | OFlags::DIRECTORY, 0)?;
    let (inside, outside) = (rustix::fs::fstat(&opened)?, rustix::fs::fstat(&above)?);
    if inside.st_dev == outside.st_dev {
        // All may write, as in the other directories of a task.
        let options = CString::new(format!("size={megabytes}m,mode=777"))?;
        let flags = MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC;
        let place = format!("/proc/self/fd/{}", opened.as_raw_fd());
        rustix::mount::mount("tmpfs", place, "tmpfs", flags, options.as_c_str())?;
    }
    let path = opened_path(&opened)?;
    let mounts = own_mounts()?;
    let is_shared = mounts.iter().any(|m| m.path == path && m.is_shared);
    if is_shared || is_on_host() {
        Ok(MemoryDir::Everywhere)
    } else {
        Ok(MemoryDir::Here)
    }
}

/// Whether this process sees the mounts of the machine itself.
fn is_on_host() -> bool {
    let namespace = |process| fs::read_link(format!("/proc/{process}/ns/mnt")).ok();
    let is_first = namespace("1").is_some_and(|first| Some(first) == namespace("self"));
    is_first && !IN_CONTAINER.iter().any(|file| Path::new(file).exists())
}

/// Removes a directory with its content, also where file systems are mounted below it.
pub fn remove_tree(dir: &Path) -> io::Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if Errno::from_io_error(&error) == Some(Errno::BUSY) => {
            let dir = fs::canonicalize(dir)?;
            let mounts = own_mounts()?;
            // The last one mounted comes off first.
            for mount in mounts.iter().rev().filter(|m| m.path.starts_with(&dir)) {
                rustix::mount::unmount(&mount.path, UnmountFlags::DETACH)?;
            }
            fs::remove_dir_all(dir)
        }
        removed => removed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_in_memory_is_limited_and_can_be_removed() {
        tumen_test_support::require!(Root, Mounts);
        let root = tempfile::tempdir().unwrap();
        fs::create_dir_all(root.path().join("a1/web/secrets")).unwrap();
        let dir = RootedPath::new(root.path(), "a1/web/secrets").unwrap();
        let mounted = mount_memory(&dir, 1).unwrap();
        fs::write(dir.joined().join("kept"), "x").unwrap();
        assert_eq!(mount_memory(&dir, 1).unwrap(), mounted);
        assert!(dir.joined().join("kept").exists());
        let full = fs::write(dir.joined().join("large"), vec![0; 2 << 20]).unwrap_err();
        assert_eq!(full.kind(), io::ErrorKind::StorageFull);
        remove_tree(&root.path().join("a1")).unwrap();
        assert!(!root.path().join("a1").exists());
    }
}
