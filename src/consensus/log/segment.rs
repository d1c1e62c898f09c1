//! One segment file: its name, its creation, and its preallocation with zeros.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;

use super::format::{HEADER_BYTES, Header, RECORD_HEADER_BYTES};
use tumen_env::files::disk::{Disk, DiskFile, Open};

/// Written in chunks of this size.
const ZEROS: &[u8] = &[0; 1 << 20];

/// The temporary name of a segment until it is complete.
const TEMP_NAME: &str = "next.tmp";

pub(super) fn name_of(seq: u64) -> String {
    format!("log-{seq:016x}")
}

/// The sequence number in a segment's file name.
pub(super) fn seq_of(name: &str) -> Option<u64> {
    let digits = name.strip_prefix("log-")?;
    let plain = digits.len() == 16 && digits.bytes().all(|b| b.is_ascii_hexdigit());
    plain.then(|| u64::from_str_radix(digits, 16).ok())?
}

/// A segment open for writing.
pub(super) struct Segment {
    pub(super) header: Header,
    pub(super) file: Arc<dyn DiskFile>,
    /// The offset of the next batch.
    pub(super) end: u64,
    /// Up to this offset, the file was zeroed and synced.
    pub(super) zeroed: u64,
}

impl Segment {
    /// Creates a segment under a temporary name and preallocates `size` bytes.
    pub(super) async fn create(
        disk: &dyn Disk,
        dir: &Path,
        header: Header,
        size: u64,
    ) -> io::Result<Self> {
        let path = dir.join(TEMP_NAME);
        let file = disk.open(&path, Open::Truncate).await?;
        let end = HEADER_BYTES as u64;
        file.write_at(0, Bytes::copy_from_slice(&header.encode()))
            .await?;
        let mut segment = Self {
            header,
            file,
            end,
            zeroed: end,
        };
        segment.preallocate(size).await?;
        Ok(segment)
    }

    /// Renames a new segment to its final name, durably.
    pub(super) async fn publish(&self, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        disk.rename(&dir.join(TEMP_NAME), &path_of(dir, self.header.seq))
            .await?;
        disk.sync_dir(dir).await
    }

    /// Preallocates space for a batch of `len` bytes, in steps of `step`.
    pub(super) async fn preallocate_for(&mut self, len: usize, step: u64) -> io::Result<()> {
        let needed = self.end + len as u64 + RECORD_HEADER_BYTES as u64;
        if needed <= self.zeroed {
            return Ok(());
        }
        self.preallocate(needed.next_multiple_of(step.max(1))).await
    }

    /// Writes and syncs zeros up to `size`.
    async fn preallocate(&mut self, size: u64) -> io::Result<()> {
        while self.zeroed < size {
            let len = (size - self.zeroed).min(ZEROS.len() as u64);
            let zeros = Bytes::from_static(&ZEROS[..len as usize]);
            self.file.write_and_sync(self.zeroed, zeros).await?;
            self.zeroed += len;
        }
        Ok(())
    }

    /// Overwrites a torn batch between the end and `until` with zeros.
    pub(super) async fn clear_tail(&self, until: u64) -> io::Result<()> {
        let mut at = self.end;
        while at < until {
            let len = (until - at).min(ZEROS.len() as u64);
            self.file
                .write_at(at, Bytes::from_static(&ZEROS[..len as usize]))
                .await?;
            at += len;
        }
        self.file.sync_data().await
    }
}

pub(super) fn path_of(dir: &Path, seq: u64) -> PathBuf {
    dir.join(name_of(seq))
}

/// Removes what an interrupted [`Segment::create`] has left.
pub(super) async fn remove_temp_file(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    match disk.remove(&dir.join(TEMP_NAME)).await {
        Err(e) if e.kind() != io::ErrorKind::NotFound => Err(e),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_sort_by_number() {
        assert_eq!(seq_of(&name_of(0x1f)), Some(0x1f));
        assert!(name_of(9) < name_of(10));
        for other in [
            "log-",
            "log-1",
            "log-00000000000000zz",
            "spare",
            "log-+000000000000001",
        ] {
            assert_eq!(seq_of(other), None, "{other}");
        }
    }
}
