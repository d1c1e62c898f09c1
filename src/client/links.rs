//! Follows links in the directories of tasks. Tasks create them, and the agent opens files as root.

use std::ffi::{OsStr, OsString};

use tumen_drivers::TaskDirs;
use tumen_env::files::alloc_fs::{AllocFs, FsError, RootedPath};

/// Resolves the links in the path of a file for a task. It need not exist.
///
/// They may lead neither to other tasks nor to what belongs to the agent. The result refuses links, so
/// this holds until the file is opened.
pub(super) async fn resolve(
    fs: &dyn AllocFs,
    dirs: &TaskDirs,
    file: &RootedPath,
) -> Result<RootedPath, FsError> {
    let found = follow(fs, file.clone(), Vec::new()).await?;
    dirs.check(file, found)
}

/// [`resolve`] for a file that will be replaced: a link with its name is not followed.
pub(super) async fn resolve_above(
    fs: &dyn AllocFs,
    dirs: &TaskDirs,
    file: &RootedPath,
) -> Result<RootedPath, FsError> {
    let mut above = file.clone();
    let name = above.path.file_name().map(OsStr::to_owned);
    above.path.pop();
    let found = follow(fs, above, name.into_iter().collect()).await?;
    dirs.check(file, found)
}

/// Resolves `path` as far as it exists, and appends the rest; `rest` begins with the last name.
async fn follow(
    fs: &dyn AllocFs,
    mut path: RootedPath,
    mut rest: Vec<OsString>,
) -> Result<RootedPath, FsError> {
    let mut found = loop {
        match path.resolved(fs).await {
            Err(missing @ FsError::NotFound(_)) => {
                rest.push(path.path.file_name().ok_or(missing)?.to_owned());
                path.path.pop();
            }
            found => break found?,
        }
    };
    found.path.extend(rest.into_iter().rev());
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tumen_env::files::alloc_fs::NewFile;
    use tumen_env::real::RealAllocFs;

    /// The links stand for those of a task that was taken over. CVE-2024-1329 was such a hole.
    #[tokio::test]
    async fn links_lead_neither_to_other_tasks_nor_to_files_of_the_agent() {
        let dir = tempfile::tempdir().unwrap();
        for made in [
            "web/local",
            "web/secrets",
            "web/private",
            "db/secrets",
            "alloc/data",
        ] {
            std::fs::create_dir_all(dir.path().join(made)).unwrap();
        }
        for (name, target) in [
            ("agent", "../private"),
            ("other", "../../db/secrets"),
            ("host", "/etc"),
            ("data", "../../alloc/data"),
            ("own", "../secrets"),
        ] {
            std::os::unix::fs::symlink(target, dir.path().join("web/local").join(name)).unwrap();
        }
        let dirs = TaskDirs::under(dir.path(), "web");
        let at = |path: &str| RootedPath::new(dir.path(), path).unwrap();
        for path in [
            "web/private/x",
            "web/private",
            "db/private/x",
            "web/local/agent/x",
            "web/local/agent/new/x",
            "web/local/other/x",
            "web/local/host/x",
        ] {
            let path = at(path);
            for found in [
                resolve(&RealAllocFs, &dirs, &path).await,
                resolve_above(&RealAllocFs, &dirs, &path).await,
            ] {
                assert!(
                    matches!(found, Err(FsError::Escapes(_))),
                    "{path:?}: {found:?}"
                );
            }
        }
        for (path, target) in [
            ("web/local/x/y", "web/local/x/y"),
            ("web/local/data/x", "alloc/data/x"),
            ("web/local/own/x", "web/secrets/x"),
            // The job names this directory, not the task.
            ("db/local/x", "db/local/x"),
            ("alloc/private/x", "alloc/private/x"),
        ] {
            let found = resolve(&RealAllocFs, &dirs, &at(path)).await.unwrap();
            assert_eq!(found.shown(), target);
        }

        // The last link of a path is replaced, and a later one in the path is refused.
        let file = resolve_above(&RealAllocFs, &dirs, &at("web/local/own")).await;
        assert_eq!(file.unwrap().shown(), "web/local/own");
        let file = resolve_above(&RealAllocFs, &dirs, &at("web/local/new/x"))
            .await
            .unwrap();
        std::os::unix::fs::symlink("../private", dir.path().join("web/local/new")).unwrap();
        RealAllocFs
            .replace(&file, NewFile::default())
            .await
            .unwrap_err();
        assert_eq!(
            std::fs::read_dir(dir.path().join("web/private"))
                .unwrap()
                .count(),
            0
        );
    }
}
