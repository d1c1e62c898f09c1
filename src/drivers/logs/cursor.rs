//! Saves how far the source of a log was read, in a small file beside the log.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use tumen_env::real::Opened;

/// The fixed length of the file: it is written at once, so a killed agent leaves the old or the new
/// content.
const LEN: usize = 192;

/// A position in the source of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The time of the last entry, Unix nanoseconds.
    pub time: i64,
    /// How many entries with this time were read: the parts of a long line share one time.
    pub count: u32,
}

/// A position, and the length of the log when everything up to it had been written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cursor {
    /// The id of the container.
    pub source: String,
    pub position: Position,
    /// The index of the last log file.
    pub index: u64,
    /// Its length.
    pub size: u64,
}

impl Cursor {
    fn encode(&self) -> Vec<u8> {
        let body = format!(
            "1 {} {} {} {} {}",
            self.source, self.position.time, self.position.count, self.index, self.size
        );
        let mut bytes = format!("{:08x} {body}\n", crc32c::crc32c(body.as_bytes())).into_bytes();
        bytes.resize(LEN.max(bytes.len()), b'\n');
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let line = std::str::from_utf8(bytes).ok()?.lines().next()?;
        let (crc, body) = line.split_once(' ')?;
        if u32::from_str_radix(crc, 16).ok()? != crc32c::crc32c(body.as_bytes()) {
            return None;
        }
        let parts: Vec<&str> = body.split(' ').collect();
        let [version, source, time, count, index, size] = parts.as_slice() else {
            return None;
        };
        (*version == "1").then_some(())?;
        Some(Self {
            source: (*source).to_string(),
            position: Position {
                time: time.parse().ok()?,
                count: count.parse().ok()?,
            },
            index: index.parse().ok()?,
            size: size.parse().ok()?,
        })
    }
}

/// The open file that holds a cursor.
pub(super) struct CursorFile(File);

impl CursorFile {
    /// Opens the file and reads its cursor; a damaged one is ignored.
    pub(super) fn open(dir: &Opened, name: &str) -> io::Result<(Self, Option<Cursor>)> {
        let file = dir.file(name, Some(0o600))?;
        let mut bytes = [0; LEN];
        let mut filled = 0;
        while filled < LEN {
            match file.read_at(&mut bytes[filled..], filled as u64)? {
                0 => break,
                n => filled += n,
            }
        }
        Ok((Self(file), Cursor::decode(&bytes[..filled])))
    }

    pub(super) fn write(&self, cursor: &Cursor) -> io::Result<()> {
        self.0.write_all_at(&cursor.encode(), 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cursor() -> Cursor {
        Cursor {
            source: "a".repeat(64),
            position: Position { time: -5, count: 2 },
            index: 3,
            size: u64::MAX,
        }
    }

    #[test]
    fn a_cursor_reads_back() {
        assert_eq!(Cursor::decode(&cursor().encode()), Some(cursor()));
        assert_eq!(cursor().encode().len(), LEN);
    }

    #[test]
    fn a_damaged_cursor_is_ignored() {
        for i in 0..100 {
            let mut bytes = cursor().encode();
            bytes[i] ^= 1;
            assert_ne!(Cursor::decode(&bytes), Some(cursor()), "byte {i}");
        }
        assert_eq!(Cursor::decode(&[]), None);
        assert_eq!(Cursor::decode(&[0; LEN]), None);
    }
}
