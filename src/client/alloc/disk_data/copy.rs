//! Copies directories of an allocation on another node.
//!
//! The old allocation has ended, so its files do not change. A file that is here with its full size
//! is complete, a shorter one is continued: a copy goes on where an interrupted one has stopped.

use std::time::Duration;

use tokio::sync::watch;

use crate::alloc::runner::ClientContext;
use tumen_env::files::alloc_fs::{FsError, RootedPath, TreeEntry, TreeEntryKind};
use tumen_model::error_chain;
use tumen_model::{AllocId, Node};
use tumen_rpc::node::{NodeError, NodeRequest, NodeResponse};

/// How much of a file is requested at once.
const PART_BYTES: u32 = 4 << 20;
/// How often the progress is reported.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// Copies from one allocation to another.
pub(super) struct Copier<'a> {
    pub(super) context: &'a ClientContext,
    pub(super) from: AllocId,
    pub(super) from_node: &'a Node,
    pub(super) to: AllocId,
    pub(super) progress: &'a watch::Sender<String>,
}

/// Why a copy is incomplete.
pub(super) enum CopyError {
    /// The other node does not respond, or the connection has damaged the data: it can go on.
    Unreachable(String),
    Failed(String),
}

impl From<FsError> for CopyError {
    fn from(error: FsError) -> Self {
        Self::Failed(error_chain(&error))
    }
}

impl Copier<'_> {
    /// Copies directories with all that is in them; returns the number of bytes.
    pub(super) async fn copy(&self, dirs: &[String]) -> Result<u64, CopyError> {
        let (mut bytes, mut copied) = (0, Vec::new());
        let mut waiting = dirs.to_vec();
        let mut report_at = self.context.env.clock.now();
        while let Some(dir) = waiting.pop() {
            let entries = match self.request(tree(self.from, &dir)).await {
                Ok(NodeResponse::Tree(entries)) => entries,
                // A task that has never started has no directory.
                Err(NodeError::NotFound(_)) if dirs.contains(&dir) => continue,
                Err(error) => return Err(remote(error)),
                Ok(_) => return Err(unexpected()),
            };
            self.context
                .fs
                .create_dir_all(&self.target(&dir)?, 0o777)
                .await?;
            for entry in entries {
                let path = below(&dir, &entry.name)?;
                match entry.kind {
                    TreeEntryKind::File { size } => {
                        self.copy_file(&path, size).await?;
                        bytes += size;
                    }
                    TreeEntryKind::Dir => waiting.push(path.clone()),
                    TreeEntryKind::Link(_) => {}
                    TreeEntryKind::Other => continue,
                }
                copied.push((path, entry));
                if self.context.env.clock.now() >= report_at {
                    report_at = self.context.env.clock.now() + REPORT_INTERVAL;
                    self.report(bytes);
                }
            }
        }
        // Last, since some directories may then be closed; their content comes after them.
        for (path, entry) in copied.iter().rev() {
            self.restore(path, entry).await?;
        }
        Ok(bytes)
    }

    fn report(&self, bytes: u64) {
        let (from, node) = (self.from.short(), &self.from_node.name);
        self.progress.send_replace(format!(
            "Copying the data of allocation {from} on node {node}: {} MB so far",
            bytes >> 20
        ));
    }

    async fn restore(&self, path: &str, entry: &TreeEntry) -> Result<(), CopyError> {
        let target = self.target(path)?;
        Ok(self.context.fs.restore_entry(&target, entry).await?)
    }

    fn target(&self, path: &str) -> Result<RootedPath, FsError> {
        self.context.alloc_dirs.of(self.to).at(path)
    }

    async fn copy_file(&self, path: &str, size: u64) -> Result<(), CopyError> {
        let (fs, target) = (&*self.context.fs, self.target(path)?);
        let mut offset = match fs.stat(&target).await {
            Ok(found) if !found.is_dir && found.size <= size => found.size,
            _ => {
                fs.remove_all(&target).await?;
                fs.write(&target, b"", 0o600).await?;
                0
            }
        };
        while offset < size {
            let request = NodeRequest::ReadPart {
                alloc: self.from,
                path: path.to_string(),
                offset,
                limit: PART_BYTES,
            };
            let data = match self.request(request).await.map_err(remote)? {
                NodeResponse::Part { data, crc32c } if crc32c::crc32c(&data) == crc32c => data,
                NodeResponse::Part { .. } => {
                    let why = format!("a part of {path} arrived damaged");
                    return Err(CopyError::Unreachable(why));
                }
                _ => return Err(unexpected()),
            };
            if data.is_empty() {
                let why = format!("{path} has {offset} bytes instead of {size}");
                return Err(CopyError::Failed(why));
            }
            fs.append(&target, &data).await?;
            offset += data.len() as u64;
        }
        Ok(())
    }

    async fn request(&self, request: NodeRequest) -> Result<NodeResponse, NodeError> {
        let node = self.from_node;
        let client = self.context.nodes.node(node.id, node.rpc_addr);
        client.request(request).await
    }
}

/// The path of an entry. Its name comes from another machine, which must not choose where files are
/// written on this one.
fn below(dir: &str, name: &str) -> Result<String, CopyError> {
    if name.is_empty() || name == "." || name == ".." || name.contains('/') {
        let why = format!("its node responded with the file name {name:?}");
        return Err(CopyError::Failed(why));
    }
    Ok(format!("{dir}/{name}"))
}

fn tree(alloc: AllocId, dir: &str) -> NodeRequest {
    let path = dir.to_string();
    NodeRequest::Tree { alloc, path }
}

fn remote(error: NodeError) -> CopyError {
    match error {
        // The two nodes learn at different times that ACLs were enabled.
        NodeError::NoPath | NodeError::Denied(_) => CopyError::Unreachable(error.to_string()),
        NodeError::NotFound(why) | NodeError::BadRequest(why) | NodeError::Failed(why) => {
            CopyError::Failed(format!("its node responded: {why}"))
        }
    }
}

fn unexpected() -> CopyError {
    CopyError::Failed("its node responded with something else".to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_node_does_not_choose_the_directory_of_a_file() {
        let path = |name| below("t/local", name).ok();
        assert_eq!(path("..x").as_deref(), Some("t/local/..x"));
        for name in ["", ".", "..", "../private/x", "/etc/x", "a/b"] {
            assert_eq!(path(name), None, "{name}");
        }
    }
}
