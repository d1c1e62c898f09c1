//! Finds the files of a `template` block on the host.

use std::path::Path;

use tumen_drivers::TaskDirs;
use tumen_env::files::alloc_fs::{FsError, RootedPath};

/// The file that a task knows as `path`; `path` has no references any more, and its directories
/// are those of the host.
///
/// Other paths are relative to the task's directory, with or without a leading slash; `/alloc` is
/// the directory that the tasks of the group share. The result is always inside of the allocation's
/// directory.
pub(super) fn inside(dirs: &TaskDirs, path: &str) -> Result<RootedPath, FsError> {
    let full = if Path::new(path).starts_with(&dirs.root) {
        path.to_string()
    } else if Path::new(path).starts_with("/alloc") {
        format!("{}{path}", dirs.root.display())
    } else {
        format!("{}/{path}", dirs.task.display())
    };
    let below = full[dirs.root.as_os_str().len()..].to_string();
    dirs.dir().following(&below)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_relative_to_the_task() {
        let dirs = TaskDirs::under("/data/alloc/a1", "web");
        let check = |path: &str, want: &str| {
            assert_eq!(inside(&dirs, path).unwrap().shown(), want, "{path}");
        };
        check("local/app.conf", "web/local/app.conf");
        check("/local/app.conf", "web/local/app.conf");
        check("/data/alloc/a1/web/secrets/db.env", "web/secrets/db.env");
        check("/data/alloc/a1/alloc/data/x", "alloc/data/x");
        check("/alloc/data/x", "alloc/data/x");
        check("../alloc/data/x", "alloc/data/x");
        check("/etc/nginx.conf", "web/etc/nginx.conf");
        check("/data/alloc/a11/x", "web/data/alloc/a11/x");
        for path in ["../../a2/x", "/data/alloc/a1/../a2/x", "/alloc/../../x"] {
            let error = inside(&dirs, path).unwrap_err();
            assert!(matches!(error, FsError::Escapes(_)), "{path}");
        }
    }
}
