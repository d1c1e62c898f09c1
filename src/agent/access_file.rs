//! The file of the ingress's access log. It is opened for each batch of lines, so logrotate may move or
//! empty it at any time, without a signal.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::Arc;

use futures_util::FutureExt;

use super::error::BuildError;
use tumen_env::blocking;
use tumen_proxy::ingress::LogOutput;

/// URLs may contain secrets.
const MODE: u32 = 0o640;

/// Creates the file and its directory.
pub(super) fn open(path: &Path) -> Result<LogOutput, BuildError> {
    let created = path.parent().map_or(Ok(()), fs::create_dir_all);
    let created = created.and_then(|()| append(path, b""));
    created.map_err(|source| BuildError::AccessLog {
        path: path.to_owned(),
        source,
    })?;
    let path: Arc<Path> = path.into();
    Ok(Box::new(move |lines| {
        let path = path.clone();
        let written = blocking("access log", move || append(&path, &lines));
        written.map(|done| done.map_err(io::Error::other)?).boxed()
    }))
}

fn append(path: &Path, lines: &[u8]) -> io::Result<()> {
    let mut options = OpenOptions::new();
    let mut file = options.create(true).append(true).mode(MODE).open(path)?;
    let length = file.metadata()?.len();
    // The next line would continue half a line, whose text a client has chosen.
    file.write_all(lines)
        .inspect_err(|_| drop(file.set_len(length)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_file_may_be_moved_or_emptied() {
        let dir = tempfile::tempdir().unwrap();
        let (path, old) = (dir.path().join("a/log"), dir.path().join("log.1"));
        let output = open(&path).unwrap();
        output(b"one\n".to_vec()).await.unwrap();
        fs::rename(&path, &old).unwrap();
        output(b"two\n".to_vec()).await.unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"two\n");
        fs::write(&path, "").unwrap();
        output(b"three\n".to_vec()).await.unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"three\n");
        assert_eq!(fs::read(&old).unwrap(), b"one\n");
    }
}
