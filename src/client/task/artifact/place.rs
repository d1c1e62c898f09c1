//! Moves downloaded files to their destination in the allocation's directory.

use std::path::Path;

use futures_util::future::BoxFuture;

use super::ArtifactDownloads;
use super::request::OUT;
use crate::links;
use tumen_env::files::alloc_dir::PRIVATE;
use tumen_env::files::alloc_fs::{AllocFs, FsError, RootedPath};
use tumen_model::error_chain;
use tumen_model::job::artifact::Mode;

/// Moves the result in `dir` to `destination`, which is relative to the task's directory or a path
/// of the host in the allocation's. Existing directories keep their other files.
pub(super) async fn place(
    of: &ArtifactDownloads<'_>,
    dir: &RootedPath,
    destination: &str,
    mode: Mode,
) -> Result<(), String> {
    let root = &of.dirs.root;
    let path = match destination.strip_prefix(&*root.display().to_string()) {
        Some(inside) => inside.to_string(),
        None => format!("{}/{destination}", of.task.name),
    };
    let target = of.dirs.dir().following(&path);
    let target = target.map_err(|error| error_chain(&error))?;
    let private = format!("{}/{PRIVATE}", of.task.name);
    if target.path.starts_with(&private) {
        return Err("this directory belongs to the agent".to_string());
    }
    let from = dir.join(OUT);
    let placed = async {
        let fs = of.fs;
        let target = links::resolve(fs, of.dirs, &target).await?;
        if mode != Mode::File || destination.ends_with('/') || is_dir(fs, &target).await {
            if !is_dir(fs, &target).await {
                fs.create_dir_all(&target, 0o777).await?;
            }
            return merge(fs, &from, &target, Path::new(&private)).await;
        }
        let mut parent = target.clone();
        if parent.path.pop() && !is_dir(fs, &parent).await {
            fs.create_dir_all(&parent, 0o777).await?;
        }
        for file in fs.list(&from).await? {
            fs.rename(&from.join(&file.name), &target).await?;
        }
        Ok(())
    };
    placed.await.map_err(|error: FsError| error_chain(&error))
}

async fn is_dir(fs: &dyn AllocFs, path: &RootedPath) -> bool {
    fs.stat(path).await.is_ok_and(|found| found.is_dir)
}

/// Moves the content of one directory into another, but nothing to `private`: the supervisor of an
/// earlier version may have its files there.
fn merge<'a>(
    fs: &'a dyn AllocFs,
    from: &'a RootedPath,
    to: &'a RootedPath,
    private: &'a Path,
) -> BoxFuture<'a, Result<(), FsError>> {
    Box::pin(async move {
        for entry in fs.list(from).await? {
            let (source, target) = (from.join(&entry.name), to.join(&entry.name));
            if target.path == private {
                return Err(FsError::Escapes(target.shown()));
            }
            if !entry.is_dir {
                fs.rename(&source, &target).await?;
            } else if is_dir(fs, &target).await {
                merge(fs, &source, &target, private).await?;
            } else {
                // A file of that name cannot be replaced by a directory.
                fs.remove_all(&target).await?;
                fs.rename(&source, &target).await?;
            }
        }
        Ok(())
    })
}
