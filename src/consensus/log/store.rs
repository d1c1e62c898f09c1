//! The log as openraft's storage: reads go to the shared state, writes to the writer's queue.

use std::{
    fmt::Debug,
    io,
    ops::{Bound, Range, RangeBounds},
    path::Path,
    sync::Arc,
};

use openraft::{
    OptionalSend, RaftLogReader,
    storage::{IOFlushed, RaftLogStorage},
};
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::{
    super::{
        types::{Entry, LogId, ServerId, TypeConfig, Vote},
        wire::entry_bytes_max,
    },
    LogConfig, LogError,
    replay::replay,
    state::SharedState,
    writer::{Request, SegmentFactory, Writer},
};
use tumen_env::{Env, Task, spawn};

/// The maximum number of requests that wait for the writer. When the queue is full, openraft's core
/// waits.
const QUEUE_MAX: usize = 1024;

/// The approximate size of the entries in one replication request.
const READ_BYTES_MAX: usize = 1 << 20;

/// Storage and reader in one. Clones share the log.
#[derive(Clone)]
pub(crate) struct LogStore {
    state: SharedState,
    requests: mpsc::Sender<Request>,
}

/// Stops the writer.
pub(crate) struct WriterHandle {
    requests: mpsc::Sender<Request>,
    task: Task<()>,
}

impl WriterHandle {
    /// Waits until all other handles of the log are dropped and the writer has ended.
    #[cfg(test)]
    pub(super) async fn wait(self) {
        drop(self.requests);
        self.task.join().await.expect("the writer does not panic");
    }

    /// Writes what is queued, stops the writer and closes the files.
    pub(crate) async fn close(self) -> io::Result<()> {
        let (done, completed) = oneshot::channel();
        let sent = self.requests.send(Request::Close { done }).await;
        let result = match sent {
            Ok(()) => completed.await.unwrap_or_else(|_| Err(closed())),
            Err(_) => Err(closed()),
        };
        let joined = self.task.join().await;
        result.and(joined.map_err(io::Error::other))
    }
}

fn closed() -> io::Error {
    io::Error::other("the Raft log is closed")
}

impl LogStore {
    /// Opens the log in `dir`, which must exist, or creates one.
    pub(crate) async fn open(
        env: &Env,
        dir: &Path,
        server: ServerId,
        cluster: Uuid,
        config: LogConfig,
    ) -> Result<(Self, WriterHandle), LogError> {
        let replayed = replay(&*env.disk, dir, server, config).await?;
        if replayed.truncated_bytes > 0 {
            let bytes = replayed.truncated_bytes;
            tracing::warn!(target: "raft", bytes, "truncated a torn batch at the end of the Raft log");
        }
        let (requests, queue) = mpsc::channel(QUEUE_MAX);
        let factory = SegmentFactory {
            env: env.clone(),
            dir: dir.to_owned(),
            server,
            cluster,
        };
        let started = Writer::start(factory, replayed, queue).await;
        let writer = started.map_err(|source| LogError::Io {
            what: "write to",
            path: dir.to_owned(),
            source,
        })?;
        let state = writer.state();
        let task = spawn("raft-log", CancellationToken::new(), writer.run());
        let store = Self {
            state,
            requests: requests.clone(),
        };
        Ok((store, WriterHandle { requests, task }))
    }

    /// `Some` once the log has failed, which is permanent.
    pub(crate) fn failure(&self) -> watch::Receiver<Option<Arc<io::Error>>> {
        self.state.failure()
    }

    /// Stops the log for good.
    pub(crate) fn fail(&self, cause: io::Error) {
        self.state.fail(cause);
    }

    /// The number of the batch that is being written now. It stays the same while the disk hangs.
    pub(crate) fn current_batch(&self) -> Option<u64> {
        self.state.lock().current_batch()
    }

    /// Bytes written to the log since it was opened.
    pub(crate) fn written_bytes(&self) -> u64 {
        self.state.lock().written_bytes
    }

    /// The last purged log id and the last log id.
    pub(crate) fn bounds(&self) -> (Option<LogId>, Option<LogId>) {
        let state = self.state.lock();
        (state.purged, state.last)
    }

    /// The index of the last entry that must be purged so that the rest occupies at most `bytes` on
    /// disk; `None` if all fit.
    pub(crate) fn last_beyond(&self, bytes: u64) -> Option<u64> {
        let (state, mut size) = (self.state.lock(), 0);
        let beyond = state.locations.iter().rposition(|location| {
            size += u64::from(location.len);
            size > bytes
        });
        beyond.map(|n| state.first_located + n as u64)
    }

    async fn send(&self, request: Request) -> io::Result<()> {
        self.state.check()?;
        let sending = self.requests.send(request);
        self.unless_failed(sending).await?.map_err(|_| closed())
    }

    /// Waits for the writer, but not beyond a failure: openraft's core, which waits here, must stop
    /// even if the disk never responds.
    async fn unless_failed<T>(&self, waiting: impl Future<Output = T>) -> io::Result<T> {
        let mut failure = self.state.failure();
        tokio::select! {
            biased;
            done = waiting => Ok(done),
            _ = failure.wait_for(Option::is_some) => Err(self.state.check().err().unwrap_or_else(closed)),
        }
    }

    async fn send_and_wait(
        &self,
        request: impl FnOnce(oneshot::Sender<io::Result<()>>) -> Request,
    ) -> io::Result<()> {
        let (done, completed) = oneshot::channel();
        self.send(request(done)).await?;
        let done = self.unless_failed(completed).await?;
        done.unwrap_or_else(|_| Err(closed()))
    }
}

fn to_range(range: impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(n) => *n,
        Bound::Excluded(n) => n + 1,
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(n) => n.saturating_add(1),
        Bound::Excluded(n) => *n,
        Bound::Unbounded => u64::MAX,
    };
    start..end
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<Entry>> {
        self.state.read(to_range(range), usize::MAX).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.state.read(start..end, READ_BYTES_MAX).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.state.lock().vote)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<openraft::storage::LogState<TypeConfig>> {
        let (last_purged_log_id, last_log_id) = self.bounds();
        Ok(openraft::storage::LogState {
            last_purged_log_id,
            last_log_id,
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let vote = *vote;
        self.send_and_wait(|done| Request::Vote { vote, done })
            .await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let Some(id) = committed else { return Ok(()) };
        self.state.lock().committed = Some(id);
        self.send(Request::CommitIndex { id }).await
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.state.lock().committed)
    }

    async fn append<I>(&mut self, entries: I, done: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        self.state.check()?;
        let entries: Vec<Entry> = entries.into_iter().collect();
        let bytes = entries.iter().map(entry_bytes_max).sum();
        {
            let mut state = self.state.lock();
            entries
                .iter()
                .try_for_each(|entry| state.push(entry.clone()))?;
        }
        self.send(Request::Append {
            entries,
            bytes,
            done,
        })
        .await
    }

    async fn truncate_after(&mut self, after: Option<LogId>) -> io::Result<()> {
        {
            let mut state = self.state.lock();
            if after >= state.last {
                return Ok(());
            }
            state.truncate_cache(after);
        }
        self.send_and_wait(|done| Request::Truncate { after, done })
            .await
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        self.state.lock().purge_cache(upto);
        self.send(Request::Purge { upto }).await
    }
}
