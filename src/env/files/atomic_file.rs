//! Small checksummed files that are replaced atomically, such as the node's id and secret.
//!
//! The layout is `magic 4 | length u32 | content | CRC-32C of everything before it`, little endian.

use std::{
    io,
    path::{Path, PathBuf},
};

use bytes::{BufMut, Bytes, BytesMut};

use super::disk::{Disk, read_all, replace};

/// The bytes around the content.
const OVERHEAD: usize = 12;

/// Identifies the kind and version of a file's content.
pub type Magic = [u8; 4];

/// Why a file could not be read or written.
#[derive(Debug, thiserror::Error)]
pub enum AtomicFileError {
    #[error("`{}` is damaged: {why}", .path.display())]
    Damaged { path: PathBuf, why: &'static str },
    #[error("could not {what} `{}`", .path.display())]
    Io {
        what: &'static str,
        path: PathBuf,
        #[source]
        source: io::Error,
    },
}

/// Reads the content; `None` if there is no such file.
pub async fn load(
    disk: &dyn Disk,
    path: &Path,
    magic: Magic,
) -> Result<Option<Bytes>, AtomicFileError> {
    let bytes = match read_all(disk, path).await {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(source) => {
            return Err(AtomicFileError::Io {
                what: "read",
                path: path.to_owned(),
                source,
            });
        }
    };
    let damaged = |why| AtomicFileError::Damaged {
        path: path.to_owned(),
        why,
    };
    decode(bytes, magic).map(Some).map_err(damaged)
}

/// Replaces the content, which is durable when this returns.
pub async fn save(
    disk: &dyn Disk,
    path: &Path,
    magic: Magic,
    content: &[u8],
) -> Result<(), AtomicFileError> {
    let failed = |source| AtomicFileError::Io {
        what: "write",
        path: path.to_owned(),
        source,
    };
    let bytes = encode(magic, content).map_err(failed)?;
    replace(disk, path, bytes).await.map_err(failed)
}

fn encode(magic: Magic, content: &[u8]) -> io::Result<Bytes> {
    let length = u32::try_from(content.len()).map_err(io::Error::other)?;
    let mut bytes = BytesMut::with_capacity(OVERHEAD + content.len());
    bytes.put_slice(&magic);
    bytes.put_u32_le(length);
    bytes.put_slice(content);
    let sum = crc32c::crc32c(&bytes);
    bytes.put_u32_le(sum);
    Ok(bytes.freeze())
}

fn decode(bytes: Bytes, magic: Magic) -> Result<Bytes, &'static str> {
    if bytes.len() < OVERHEAD {
        return Err("it is too short");
    }
    let (body, sum) = bytes.split_at(bytes.len() - 4);
    if crc32c::crc32c(body).to_le_bytes() != sum {
        return Err("its checksum is wrong");
    }
    if body[..4] != magic {
        return Err("it is a different kind of file");
    }
    if body[4..8] != ((bytes.len() - OVERHEAD) as u32).to_le_bytes() {
        return Err("its length is wrong");
    }
    Ok(bytes.slice(8..bytes.len() - 4))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Env;
    use crate::files::disk::Open;

    const MAGIC: Magic = *b"TST1";

    #[tokio::test(start_paused = true)]
    async fn content_is_read_back_and_damage_is_detected() {
        let disk = Env::sim(1).disk;
        let path = Path::new("/data/id");
        disk.create_dir_all(Path::new("/data")).await.unwrap();
        assert!(load(&*disk, path, MAGIC).await.unwrap().is_none());
        save(&*disk, path, MAGIC, b"first").await.unwrap();
        save(&*disk, path, MAGIC, b"second").await.unwrap();
        assert_eq!(
            load(&*disk, path, MAGIC).await.unwrap().unwrap(),
            &b"second"[..]
        );
        let other = load(&*disk, path, *b"XXXX").await.unwrap_err();
        assert_eq!(
            other.to_string(),
            "`/data/id` is damaged: it is a different kind of file"
        );

        let file = disk.open(path, Open::Write).await.unwrap();
        file.write_at(9, Bytes::from_static(b"!")).await.unwrap();
        let error = load(&*disk, path, MAGIC).await.unwrap_err();
        assert_eq!(
            error.to_string(),
            "`/data/id` is damaged: its checksum is wrong"
        );
    }
}
