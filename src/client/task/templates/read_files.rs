//! The task's files that a template reads. Nobody tells when they change, so their size and
//! modification time are compared every [`INTERVAL`].

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::file::{FileContext, SIZE_MAX};
use super::paths;
use crate::links;
use tumen_env::files::alloc_fs::FsError;
use tumen_model::error_chain;

const INTERVAL: Duration = Duration::from_secs(2);

/// The size and the modification time of a file; `None`: it does not exist.
type Version = Option<(u64, i64)>;

/// The files that a template has read when it was evaluated last.
#[derive(Default)]
pub(super) struct ReadFiles {
    /// By the path in the template.
    versions: BTreeMap<String, Version>,
    /// When to look at them again; `None`: there are none.
    pub(super) check_at: Option<Instant>,
}

impl ReadFiles {
    pub(super) fn count(&self) -> usize {
        self.versions.len()
    }

    /// Reads a file; `None`: it does not exist.
    pub(super) async fn read(
        &mut self,
        path: &str,
        context: &FileContext,
    ) -> Result<Option<Vec<u8>>, String> {
        // Before it is read, so that a change in between is noticed later.
        let version = version(path, context).await;
        self.versions.insert(path.to_string(), version);
        self.check_at = Some(context.env.clock.now() + INTERVAL);
        let file = context.values.host.interpolate(path);
        let read = async {
            let file = paths::inside(&context.dirs, &file)?;
            let file = links::resolve(&*context.fs, &context.dirs, &file).await?;
            context.fs.read(&file, 0, SIZE_MAX).await
        };
        match read.await {
            Ok(bytes) => Ok(Some(bytes)),
            Err(FsError::NotFound(_)) => Ok(None),
            Err(error) => Err(error_chain(&error)),
        }
    }

    /// Whether a file has changed since it was read, if it is time to look.
    pub(super) async fn have_changed(&mut self, context: &FileContext) -> bool {
        let now = context.env.clock.now();
        if self.check_at.is_none_or(|at| at > now) {
            return false;
        }
        let mut changed = false;
        for (path, known) in &mut self.versions {
            let found = version(path, context).await;
            changed |= found != *known;
            *known = found;
        }
        self.check_at = Some(now + INTERVAL);
        changed
    }
}

async fn version(path: &str, context: &FileContext) -> Version {
    let path = context.values.host.interpolate(path);
    let file = paths::inside(&context.dirs, &path).ok()?;
    let found = context.fs.stat(&file).await.ok()?;
    Some((found.size, found.modified))
}
