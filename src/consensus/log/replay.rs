//! Opens the log at start: replays its segments and distinguishes a torn tail from damage.
//!
//! - The last segment may end in a corrupt batch, if no intact batch follows it: a crash
//!   interrupted a write that was never acknowledged. That batch is truncated.
//! - The last intact batch is written again: if its sync had failed, it can be read although it is
//!   not on the disk.
//! - Everything else that is wrong is damage: a corrupt batch before an intact one or in an earlier
//!   segment, a file that ends inside a batch, a missing segment, inconsistent records. The log
//!   refuses to open and names file and offset.
//! - A record whose checksum matches but whose content is unknown is not damaged: a later version
//!   wrote it. The log refuses to open and stays unchanged.

use std::{
    io,
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;

use super::{
    super::{
        types::{LogId, ServerId, Vote},
        wire::{self, WireEntry, WireError, WireLogId, WireVote},
    },
    LogConfig, LogError,
    format::{HEADER_BYTES, Header, NoRecord, Record, RecordKind, batch_at, find_later_batch},
    segment::{Segment, path_of, remove_temp_file, seq_of},
    state::{Location, LogState, SegmentReader},
};
use tumen_env::DiskFile;
use tumen_env::files::disk::{Disk, Open};

/// A replayed log.
pub(super) struct ReplayedLog {
    pub(super) state: LogState,
    /// The segment to append to; `None` in a new directory.
    pub(super) active: Option<Segment>,
    /// The number of the last batch.
    pub(super) batch: u64,
    /// How many bytes of a torn batch were truncated.
    pub(super) truncated_bytes: u64,
}

/// Opens the log in `dir`, which must exist.
pub(super) async fn replay(
    disk: &dyn Disk,
    dir: &Path,
    server: ServerId,
    config: LogConfig,
) -> Result<ReplayedLog, LogError> {
    let io_error = |what, source| LogError::Io {
        what,
        path: dir.to_owned(),
        source,
    };
    remove_temp_file(disk, dir)
        .await
        .map_err(|e| io_error("clean up", e))?;
    let names = disk.list(dir).await.map_err(|e| io_error("list", e))?;
    let seqs: Vec<u64> = names.iter().filter_map(|name| seq_of(name)).collect();

    let mut replay = Replay {
        state: LogState::new(config),
        batch: None,
    };
    let mut active = None;
    let mut truncated_bytes = 0;
    for (i, seq) in seqs.iter().enumerate() {
        let last = i + 1 == seqs.len();
        let file = SegmentFile::load(disk, dir, *seq, server).await?;
        if i > 0 && *seq != seqs[i - 1] + 1 {
            let what = format!("segment {} before it is missing", seq - 1);
            return Err(file.damaged(0, what));
        }
        let last_batch = file.replay(&mut replay, last)?;
        if last {
            let (segment, truncated) = file.resume(last_batch).await?;
            (active, truncated_bytes) = (Some(segment), truncated);
        }
    }
    if let (None, Some(seq @ 2..)) = (replay.batch, seqs.first()) {
        let what = "it is empty, and the segments before it are missing".to_owned();
        return Err(LogError::Damaged {
            path: path_of(dir, *seq),
            offset: 0,
            what,
        });
    }
    replay.check_complete(dir, &seqs)?;
    disk.sync_dir(dir).await.map_err(|e| io_error("sync", e))?;
    replay.state.mark_flushed();
    Ok(ReplayedLog {
        state: replay.state,
        active,
        batch: replay.batch.unwrap_or(0),
        truncated_bytes,
    })
}

/// A segment file that was read into memory.
struct SegmentFile {
    path: PathBuf,
    header: Header,
    file: Arc<dyn DiskFile>,
    bytes: Bytes,
}

impl SegmentFile {
    async fn load(
        disk: &dyn Disk,
        dir: &Path,
        seq: u64,
        server: ServerId,
    ) -> Result<Self, LogError> {
        let path = path_of(dir, seq);
        let (file, bytes) = read(disk, &path).await.map_err(|source| LogError::Io {
            what: "read",
            path: path.clone(),
            source,
        })?;
        let damaged = |what: &str| LogError::Damaged {
            path: path.clone(),
            offset: 0,
            what: what.to_owned(),
        };
        if Header::is_newer(&bytes) {
            return Err(LogError::Newer {
                path,
                offset: 0,
                what: "unknown format".to_owned(),
            });
        }
        let header = Header::decode(&bytes).map_err(damaged)?;
        if header.seq != seq {
            return Err(damaged("the segment has the file name of another one"));
        }
        if header.server != server.0 {
            return Err(damaged("the segment belongs to another server"));
        }
        Ok(Self {
            path,
            header,
            file,
            bytes,
        })
    }

    fn damaged(&self, offset: usize, what: impl Into<String>) -> LogError {
        LogError::Damaged {
            path: self.path.clone(),
            offset: offset as u64,
            what: what.into(),
        }
    }

    fn newer(&self, offset: u64, what: impl Into<String>) -> LogError {
        LogError::Newer {
            path: self.path.clone(),
            offset,
            what: what.into(),
        }
    }

    /// Replays all intact batches; returns the byte range of the last one.
    fn replay(&self, replay: &mut Replay, last: bool) -> Result<Range<usize>, LogError> {
        replay.add_segment(self);
        let (mut last_start, mut at) = (HEADER_BYTES, HEADER_BYTES);
        loop {
            match batch_at(&self.header, &self.bytes, at) {
                Ok(batch) => {
                    let expected = replay.batch.map_or(batch.number, |n| n + 1);
                    if batch.number != expected {
                        let what = format!("found batch {} instead of {expected}", batch.number);
                        return Err(self.damaged(at, what));
                    }
                    for record in &batch.records {
                        let applied = replay.apply(self.header.seq, record);
                        applied.map_err(|invalid| match invalid {
                            InvalidRecord::Unknown(e) => self.newer(record.offset, e.to_string()),
                            InvalidRecord::Inconsistent(what) => {
                                self.damaged(record.offset as usize, what)
                            }
                        })?;
                    }
                    replay.batch = Some(batch.number);
                    (last_start, at) = (at, batch.end);
                }
                Err(NoRecord::Truncated) => {
                    return Err(self.damaged(at, "the file ends inside a batch"));
                }
                Err(NoRecord::UnknownKind) => return Err(self.newer(at as u64, "unknown record")),
                Err(NoRecord::End) => {
                    self.check_tail(at, replay, last, "a batch is missing")?;
                    return Ok(last_start..at);
                }
                Err(NoRecord::Corrupt(what)) => {
                    self.check_tail(at, replay, last, what)?;
                    return Ok(last_start..at);
                }
            }
        }
    }

    /// Refuses the log, unless what follows the last intact batch can be a torn one.
    fn check_tail(
        &self,
        at: usize,
        replay: &Replay,
        last: bool,
        what: &str,
    ) -> Result<(), LogError> {
        let tail = &self.bytes[at..];
        if tail.iter().all(|byte| *byte == 0) {
            return Ok(());
        }
        if !last {
            return Err(self.damaged(at, format!("{what}, and a later segment exists")));
        }
        let next = replay.batch.map_or(1, |n| n + 1);
        match find_later_batch(&self.header, &self.bytes, at, next) {
            Some(later) => Err(self.damaged(at, format!("{what}, but batch {later} is intact"))),
            None => Ok(()),
        }
    }

    /// Opens the segment for appending: overwrites a torn batch with zeros, and writes the last
    /// intact one again. Returns how many bytes were torn.
    async fn resume(self, last_batch: Range<usize>) -> Result<(Segment, u64), LogError> {
        let end = last_batch.end;
        let torn = self.bytes[end..]
            .iter()
            .rposition(|byte| *byte != 0)
            .map_or(0, |i| i + 1);
        let segment = Segment {
            header: self.header,
            file: self.file,
            end: end as u64,
            zeroed: self.bytes.len() as u64,
        };
        let repaired = async {
            if torn > 0 {
                segment.clear_tail((end + torn) as u64).await?;
            }
            let bytes = self.bytes.slice(last_batch.clone());
            let start = last_batch.start as u64;
            segment.file.write_and_sync(start, bytes).await
        };
        repaired.await.map_err(|source| LogError::Io {
            what: "repair",
            path: self.path,
            source,
        })?;
        Ok((segment, torn as u64))
    }
}

async fn read(disk: &dyn Disk, path: &Path) -> io::Result<(Arc<dyn DiskFile>, Bytes)> {
    let file = disk.open(path, Open::Write).await?;
    let len = usize::try_from(file.size().await?).map_err(io::Error::other)?;
    let bytes = file.read_at(0, len).await?;
    Ok((file, bytes))
}

/// The state of the log up to the current record.
struct Replay {
    state: LogState,
    batch: Option<u64>,
}

/// Why a record with a matching checksum was not applied.
enum InvalidRecord {
    /// Its content is unknown to this version.
    Unknown(WireError),
    /// It contradicts the records before it; the text says how.
    Inconsistent(String),
}

impl From<WireError> for InvalidRecord {
    fn from(error: WireError) -> Self {
        Self::Unknown(error)
    }
}

impl From<&str> for InvalidRecord {
    fn from(what: &str) -> Self {
        Self::Inconsistent(what.to_owned())
    }
}

impl Replay {
    fn add_segment(&mut self, segment: &SegmentFile) {
        let reader = SegmentReader {
            header: segment.header,
            file: segment.file.clone(),
            path: segment.path.clone(),
            highest: 0,
        };
        self.state.segments.insert(segment.header.seq, reader);
    }

    /// Applies one record.
    fn apply(&mut self, seq: u64, record: &Record) -> Result<(), InvalidRecord> {
        match record.kind {
            RecordKind::Entry => {
                let wire: WireEntry = wire::decode(record.payload)?;
                let entry = wire.into_entry()?;
                if entry.log_id.index != record.index {
                    return Err("an entry's index differs from its record's".into());
                }
                let pushed = self.state.push(entry);
                pushed.map_err(|e| InvalidRecord::Inconsistent(e.to_string()))?;
                let location = Location {
                    seq,
                    offset: record.offset,
                    len: record.len,
                };
                self.state.add_location(record.index, location);
                self.state.mark_flushed();
            }
            RecordKind::Vote => {
                let vote: WireVote = wire::decode(record.payload)?;
                self.state.vote = Some(Vote::from(vote));
            }
            RecordKind::CommitIndex => self.state.committed = Some(log_id(record)?),
            RecordKind::SegmentStart => {
                let last: Option<WireLogId> = wire::decode(record.payload)?;
                self.start_segment(last.map(LogId::from))?;
            }
            RecordKind::Truncate => {
                let after: Option<WireLogId> = wire::decode(record.payload)?;
                self.state.truncate_cache(after.map(LogId::from));
                self.state.truncate_locations(record.index);
            }
            RecordKind::Purge => {
                self.state.purge_cache(log_id(record)?);
                self.state.purge_locations(record.index);
            }
            RecordKind::BatchEnd => return Err("a batch ends twice".into()),
        }
        Ok(())
    }

    /// A segment starts after the entry `last`. If this is the first segment that is left, the
    /// entries before it were purged.
    fn start_segment(&mut self, last: Option<LogId>) -> Result<(), InvalidRecord> {
        if self.batch.is_none() {
            self.state.last = last;
        }
        if self.state.last != last {
            return Err("entries of the previous segment are missing".into());
        }
        Ok(())
    }

    /// Checks that no entry after the purged ones is missing.
    fn check_complete(&mut self, dir: &Path, seqs: &[u64]) -> Result<(), LogError> {
        let first = self.state.purged.map_or(0, |id| id.index + 1);
        let next = self.state.next_index();
        let first_held = if self.state.locations.is_empty() {
            next
        } else {
            self.state.first_located
        };
        if first_held > first && next > first {
            let path = seqs
                .first()
                .map_or(dir.to_owned(), |seq| path_of(dir, *seq));
            let what = format!(
                "entries {first} to {} are missing",
                first_held.min(next) - 1
            );
            return Err(LogError::Damaged {
                path,
                offset: 0,
                what,
            });
        }
        // openraft does not start with a commit index beyond the end of the log.
        let last = self.state.last;
        if self.state.committed > last {
            self.state.committed = last;
        }
        Ok(())
    }
}

fn log_id(record: &Record) -> Result<LogId, WireError> {
    let id: WireLogId = wire::decode(record.payload)?;
    Ok(id.into())
}
