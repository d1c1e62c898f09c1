//! Writes the files that contain secrets: only their owner can ever read them.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

/// Creates a file that does not exist yet.
pub fn create(path: impl AsRef<Path>) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.write(true).create_new(true).mode(0o600).open(path)
}

/// Writes a file completely or not at all, in place of one that may exist.
pub fn replace(path: impl AsRef<Path>, content: &[u8]) -> io::Result<()> {
    let mut temporary = path.as_ref().as_os_str().to_owned();
    temporary.push(".unfinished");
    // Others may have one open that was left behind.
    match fs::remove_file(&temporary) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    create(&temporary)?.write_all(content)?;
    fs::rename(&temporary, path)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    /// Threat: readable-snapshot
    #[test]
    fn a_secret_is_private_whatever_was_in_its_place() {
        let dir = tempfile::tempdir().unwrap();
        let (path, other) = (dir.path().join("backup"), dir.path().join("other"));
        for open in [&path, &other] {
            fs::write(open, "old").unwrap();
            fs::set_permissions(open, fs::Permissions::from_mode(0o644)).unwrap();
        }
        std::os::unix::fs::symlink(&other, dir.path().join("backup.unfinished")).unwrap();
        replace(&path, b"secret").unwrap();
        let mode = fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        assert_eq!(fs::read(&path).unwrap(), b"secret");
        assert_eq!(fs::read(&other).unwrap(), b"old");
    }
}
