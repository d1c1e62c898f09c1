//! Replaces a file in one step.

use std::{ffi::OsString, io};

use rustix::fs::{Gid, Mode, OFlags, Uid};

use super::alloc_fs::{create_dir_all, parent, remove_all, write_all};
use crate::files::alloc_fs::{FILE_BITS, NewFile, RootedPath};

/// Writes `new` beside `file`, then renames it. Both happen through the opened parent directory, so
/// a task cannot lead the agent elsewhere meanwhile.
pub(super) fn replace(file: &RootedPath, new: &NewFile) -> io::Result<()> {
    let (dir, name) = match parent(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            create_dir_all(&file.above(), 0o755)?;
            parent(file)?
        }
        opened => opened?,
    };
    let mut beside = OsString::from(".");
    beside.push(name);
    beside.push(".new");
    // An agent that died may have left one.
    remove_all(&RootedPath {
        path: file.path.with_file_name(&beside),
        ..file.clone()
    })?;
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let written = rustix::fs::openat(&dir, &beside, flags, Mode::from_raw_mode(0o600))?;
    if new.uid.is_some() || new.gid.is_some() {
        let (uid, gid) = (new.uid.map(Uid::from_raw), new.gid.map(Gid::from_raw));
        rustix::fs::fchown(&written, uid, gid)?;
    }
    // After the change of the owner, which may clear some bits.
    rustix::fs::fchmod(&written, Mode::from_raw_mode(new.mode & FILE_BITS))?;
    write_all(&written, &new.bytes)?;
    Ok(rustix::fs::renameat(&dir, &beside, &dir, name)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_is_replaced_and_never_followed() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().join("alloc");
        std::fs::create_dir_all(root.join("local")).unwrap();
        std::fs::write(dir.path().join("secret"), "outside").unwrap();
        std::os::unix::fs::symlink("../../secret", root.join("local/conf")).unwrap();
        std::os::unix::fs::symlink("../..", root.join("local/up")).unwrap();
        let new = NewFile {
            bytes: b"new".to_vec(),
            mode: 0o644,
            ..NewFile::default()
        };
        let at = |path: &str| RootedPath::new(&root, path).unwrap();
        replace(&at("local/conf"), &new).unwrap();
        assert_eq!(std::fs::read(root.join("local/conf")).unwrap(), b"new");
        replace(&at("local/up/secret"), &new).unwrap_err();
        assert_eq!(
            std::fs::read(dir.path().join("secret")).unwrap(),
            b"outside"
        );
    }
}
