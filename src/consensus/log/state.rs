//! The log's state in memory, shared by the store, its readers and the writer: a cache of the
//! newest entries, the locations of all others, the newest vote and the commit index.

use std::{
    collections::{BTreeMap, VecDeque},
    io,
    path::PathBuf,
    sync::Arc,
};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

use super::{
    super::{
        types::{Entry, LogId, Vote},
        wire::entry_bytes_max,
    },
    LogConfig,
    format::Header,
};
use tumen_env::DiskFile;

/// Where the record of an entry is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Location {
    /// The segment's sequence number.
    pub(super) seq: u64,
    pub(super) offset: u64,
    pub(super) len: u32,
}

/// A segment that entries can be read from.
#[derive(Clone)]
pub(super) struct SegmentReader {
    pub(super) header: Header,
    pub(super) file: Arc<dyn DiskFile>,
    pub(super) path: PathBuf,
    /// The highest entry index that was ever written to it.
    pub(super) highest: u64,
}

/// The store changes `cache`, `last` and `purged` when it is called; the writer changes `locations`
/// and `flushed` when its batch is on disk.
pub(super) struct LogState {
    pub(super) config: LogConfig,
    /// The newest entries, up to `last`, without gaps. Includes all that are not on disk yet.
    pub(super) cache: VecDeque<Entry>,
    cache_bytes: usize,
    pub(super) last: Option<LogId>,
    pub(super) purged: Option<LogId>,
    /// The newest vote on disk: the only one that `read_vote` may return.
    pub(super) vote: Option<Vote>,
    pub(super) committed: Option<LogId>,
    /// The locations of the entries from index `first_located` on.
    pub(super) locations: VecDeque<Location>,
    pub(super) first_located: u64,
    /// Entries up to this index are on disk.
    flushed: u64,
    pub(super) segments: BTreeMap<u64, SegmentReader>,
    /// Bytes of records written since the program started.
    pub(super) written_bytes: u64,
    /// How many batches the writer has started, and whether it still waits for the disk.
    batches: u64,
    writing: bool,
}

/// A handle to the state, with the failure that has stopped the log, if there was one.
#[derive(Clone)]
pub(super) struct SharedState {
    state: Arc<Mutex<LogState>>,
    failure: watch::Sender<Option<Arc<io::Error>>>,
}

impl SharedState {
    pub(super) fn new(state: LogState) -> Self {
        Self {
            state: Arc::new(Mutex::new(state)),
            failure: watch::Sender::new(None),
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, LogState> {
        self.state.lock()
    }

    /// Stops the log for good. Only the first failure is kept.
    pub(super) fn fail(&self, error: io::Error) {
        self.failure.send_if_modified(|failure| {
            let first = failure.is_none();
            if first {
                *failure = Some(Arc::new(error));
            }
            first
        });
    }

    pub(super) fn failure(&self) -> watch::Receiver<Option<Arc<io::Error>>> {
        self.failure.subscribe()
    }

    /// Returns the failure as an error, if there was one.
    pub(super) fn check(&self) -> io::Result<()> {
        match &*self.failure.borrow() {
            None => Ok(()),
            Some(e) => Err(io::Error::new(
                e.kind(),
                format!("the Raft log has stopped: {e}"),
            )),
        }
    }
}

impl LogState {
    pub(super) fn new(config: LogConfig) -> Self {
        Self {
            config,
            cache: VecDeque::new(),
            cache_bytes: 0,
            last: None,
            purged: None,
            vote: None,
            committed: None,
            locations: VecDeque::new(),
            first_located: 0,
            flushed: 0,
            segments: BTreeMap::new(),
            written_bytes: 0,
            batches: 0,
            writing: false,
        }
    }

    pub(super) fn start_batch(&mut self) {
        self.batches += 1;
        self.writing = true;
    }

    pub(super) fn end_batch(&mut self) {
        self.writing = false;
    }

    /// The number of the batch that is being written now.
    pub(super) fn current_batch(&self) -> Option<u64> {
        self.writing.then_some(self.batches)
    }

    /// The index after the last entry.
    pub(super) fn next_index(&self) -> u64 {
        self.last.map_or(0, |id| id.index + 1)
    }

    pub(super) fn first_cached(&self) -> u64 {
        self.next_index() - self.cache.len() as u64
    }

    /// Appends an entry to the cache.
    ///
    /// # Errors
    /// When it does not follow the last one.
    pub(super) fn push(&mut self, entry: Entry) -> io::Result<()> {
        let index = entry.log_id.index;
        if self.last.is_some() && index != self.next_index() {
            let text = format!("entry {index} does not follow {}", self.next_index() - 1);
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
        self.last = Some(entry.log_id);
        self.cache_bytes += entry_bytes_max(&entry);
        self.cache.push_back(entry);
        Ok(())
    }

    /// Removes the entries after `after` from the cache. The writer removes their locations.
    pub(super) fn truncate_cache(&mut self, after: Option<LogId>) {
        let first_removed = after.map_or(0, |id| id.index + 1);
        let kept = first_removed.saturating_sub(self.first_cached()) as usize;
        for entry in self.cache.drain(kept.min(self.cache.len())..) {
            self.cache_bytes -= entry_bytes_max(&entry);
        }
        self.last = after;
    }

    /// Removes the entries up to `upto` from the cache. The writer removes their locations.
    pub(super) fn purge_cache(&mut self, upto: LogId) {
        if self.purged.is_some_and(|id| id.index >= upto.index) {
            return;
        }
        let removed = (upto.index + 1).saturating_sub(self.first_cached()) as usize;
        for entry in self.cache.drain(..removed.min(self.cache.len())) {
            self.cache_bytes -= entry_bytes_max(&entry);
        }
        self.purged = Some(upto);
        if self.last.is_none_or(|last| last.index < upto.index) {
            self.last = Some(upto);
        }
    }

    /// Records where a written entry is.
    pub(super) fn add_location(&mut self, index: u64, location: Location) {
        if self.locations.is_empty() {
            self.first_located = index;
        }
        self.locations.push_back(location);
        if let Some(segment) = self.segments.get_mut(&location.seq) {
            segment.highest = segment.highest.max(index);
        }
    }

    pub(super) fn truncate_locations(&mut self, from: u64) {
        self.locations
            .truncate(from.saturating_sub(self.first_located) as usize);
        self.flushed = self.flushed.min(from.saturating_sub(1));
    }

    pub(super) fn purge_locations(&mut self, upto: u64) {
        let removed = (upto + 1).saturating_sub(self.first_located) as usize;
        self.locations.drain(..removed.min(self.locations.len()));
        self.first_located = self.first_located.max(upto + 1);
    }

    pub(super) fn location_of(&self, index: u64) -> Option<Location> {
        let at = index.checked_sub(self.first_located)?;
        self.locations.get(at as usize).copied()
    }

    /// Records that all entries with a location are on disk, and evicts old ones from the cache.
    pub(super) fn mark_flushed(&mut self) {
        if let Some(last) = (self.locations.len() as u64).checked_sub(1) {
            self.flushed = self.first_located + last;
        }
        while self.cache.len() > self.config.cache_entries
            || self.cache_bytes > self.config.cache_bytes
        {
            if self.cache.is_empty() || self.first_cached() > self.flushed {
                break;
            }
            if let Some(entry) = self.cache.pop_front() {
                self.cache_bytes -= entry_bytes_max(&entry);
            }
        }
    }
}
