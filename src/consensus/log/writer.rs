//! The log's only writer. It drains its queue, writes everything as one batch, syncs, and
//! acknowledges.
//!
//! The queue is bounded. A purge is synced like everything else before segments are removed. The
//! commit index is written with the next batch, or alone after a second without requests. The first
//! failure stops the writer for good: what a failed sync has left on the disk is unknown, so
//! nothing is retried, and every later request fails with the same error. A disk that hangs does not
//! stop the writer: a write that returns late would otherwise hit a log that was opened again.

use std::{io, path::PathBuf, time::Duration};

use bytes::Bytes;
use openraft::storage::IOFlushed;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::{
    super::types::{Entry, LogId, ServerId, TypeConfig, Vote},
    batch::{DurableState, EncodedBatch},
    format::{BatchWriter, HEADER_BYTES, Header},
    replay::ReplayedLog,
    segment::{Segment, path_of},
    state::{Location, SegmentReader, SharedState},
};
use tumen_env::{Env, Task, spawn, timeout};
use tumen_model::failpoints::Failpoint;

/// A batch that has reached one of these limits accepts no more requests.
const BATCH_BYTES_MAX: usize = 8 << 20;
const BATCH_REQUESTS_MAX: usize = 16 << 10;

/// A new commit index is written after this time without other requests.
const COMMIT_INDEX_DELAY: Duration = Duration::from_secs(1);

type Done = oneshot::Sender<io::Result<()>>;

/// A request to the writer.
pub(super) enum Request {
    Append {
        entries: Vec<Entry>,
        bytes: usize,
        done: IOFlushed<TypeConfig>,
    },
    Vote {
        vote: Vote,
        done: Done,
    },
    Truncate {
        after: Option<LogId>,
        done: Done,
    },
    Purge {
        upto: LogId,
    },
    CommitIndex {
        id: LogId,
    },
    /// Writes what is queued, then stops the writer.
    Close {
        done: Done,
    },
}

/// Creates the segments of one log.
#[derive(Clone)]
pub(super) struct SegmentFactory {
    pub(super) env: Env,
    pub(super) dir: PathBuf,
    pub(super) server: ServerId,
    pub(super) cluster: Uuid,
}

impl SegmentFactory {
    async fn create(&self, seq: u64, size: u64) -> io::Result<Segment> {
        let header = Header {
            cluster: self.cluster,
            server: self.server.0,
            seq,
            salt: self.env.entropy.u64(),
        };
        Segment::create(&*self.env.disk, &self.dir, header, size).await
    }
}

pub(super) struct Writer {
    factory: SegmentFactory,
    state: SharedState,
    requests: mpsc::Receiver<Request>,
    active: Segment,
    durable: DurableState,
    /// A commit index that is not on disk yet.
    new_commit_index: Option<LogId>,
    /// The next segment, which is created while this one fills up.
    next: Option<Task<Option<io::Result<Segment>>>>,
    segment_bytes: u64,
    preallocate_bytes: u64,
}

impl Writer {
    /// Continues a replayed log, or creates the first segment of a new one.
    pub(super) async fn start(
        factory: SegmentFactory,
        replayed: ReplayedLog,
        requests: mpsc::Receiver<Request>,
    ) -> io::Result<Self> {
        let state = replayed.state;
        let durable = DurableState {
            last: state.last,
            purged: state.purged,
            vote: state.vote,
            committed: state.committed,
            batch: replayed.batch,
        };
        let (segment_bytes, preallocate_bytes) =
            (state.config.segment_bytes, state.config.preallocate_bytes);
        let active = match replayed.active {
            Some(segment) => segment,
            None => {
                let segment = factory.create(1, preallocate_bytes).await?;
                segment.publish(&*factory.env.disk, &factory.dir).await?;
                segment
            }
        };
        let mut writer = Self {
            state: SharedState::new(state),
            factory,
            requests,
            active,
            durable,
            new_commit_index: None,
            next: None,
            segment_bytes,
            preallocate_bytes,
        };
        if writer.active.end == HEADER_BYTES as u64 {
            writer.start_segment().await?;
        }
        Ok(writer)
    }

    pub(super) fn state(&self) -> SharedState {
        self.state.clone()
    }

    /// Runs until it is closed, or until all handles of the log are dropped.
    pub(super) async fn run(mut self) {
        loop {
            let (requests, closing) = self.next_requests().await;
            if requests.is_empty() && closing {
                break;
            }
            let result = match self.state.check() {
                Ok(()) => {
                    self.state.lock().start_batch();
                    let written = self.write(&requests).await;
                    self.state.lock().end_batch();
                    written
                }
                Err(e) => Err(e),
            };
            match result {
                Ok(locations) => self.acknowledge(requests, locations).await,
                Err(e) => {
                    tracing::error!(target: "raft", error = %e, "could not write the Raft log");
                    self.state.fail(io::Error::new(e.kind(), e.to_string()));
                    fail_requests(requests, &e);
                }
            }
            if closing {
                break;
            }
        }
        if let Some(next) = self.next.take() {
            // The next start creates it again, whether it was complete or not.
            drop(next.stop().await);
        }
    }

    /// Waits for requests; the flag says whether to stop after them. An empty list means that a new
    /// commit index has waited long enough.
    async fn next_requests(&mut self) -> (Vec<Request>, bool) {
        let clock = self.factory.env.clock.clone();
        let mut requests = Vec::new();
        let mut bytes = 0;
        loop {
            let request = if requests.is_empty() && self.new_commit_index.is_some() {
                match timeout(&*clock, COMMIT_INDEX_DELAY, self.requests.recv()).await {
                    Ok(request) => request,
                    Err(_) => return (requests, false),
                }
            } else if requests.is_empty() {
                self.requests.recv().await
            } else {
                match self.requests.try_recv() {
                    Ok(request) => Some(request),
                    Err(_) => return (requests, false),
                }
            };
            match request {
                None => return (requests, true),
                Some(Request::CommitIndex { id }) => self.new_commit_index = Some(id),
                Some(close @ Request::Close { .. }) => {
                    requests.push(close);
                    return (requests, true);
                }
                Some(request) => {
                    if let Request::Append { bytes: more, .. } = &request {
                        bytes += more;
                    }
                    requests.push(request);
                }
            }
            if bytes > BATCH_BYTES_MAX || requests.len() >= BATCH_REQUESTS_MAX {
                return (requests, false);
            }
        }
    }

    /// Writes the requests as one batch and syncs it; returns the locations of the entries.
    async fn write(&mut self, requests: &[Request]) -> io::Result<Vec<(u64, Location)>> {
        let mut encoded = self.encode(requests)?;
        let fits = self.active.end + encoded.batch.finished_len() as u64 <= self.segment_bytes;
        if !fits && self.active.end > HEADER_BYTES as u64 {
            self.rotate().await?;
            encoded = self.encode(requests)?;
        }
        if encoded.batch.is_empty() {
            return Ok(encoded.locations);
        }
        self.commit(encoded.batch, encoded.durable).await?;
        self.new_commit_index = None;
        self.create_next();
        Ok(encoded.locations)
    }

    fn encode(&self, requests: &[Request]) -> io::Result<EncodedBatch> {
        let mut encoded = EncodedBatch::new(&self.active, self.durable);
        for request in requests {
            encoded
                .add(request, self.active.header.seq)
                .map_err(io::Error::other)?;
        }
        if let Some(id) = self.new_commit_index {
            encoded.add_commit_index(id).map_err(io::Error::other)?;
        }
        Ok(encoded)
    }

    async fn commit(&mut self, batch: BatchWriter, mut durable: DurableState) -> io::Result<()> {
        let unsynced = if durable.vote == self.durable.vote {
            Failpoint::AckBeforeSync
        } else {
            Failpoint::VoteNotSynced
        };
        durable.batch = self.durable.batch + 1;
        let bytes = batch.finish(durable.batch);
        let len = bytes.len();
        let env = &self.factory.env;
        let start = env.clock.now();
        self.active
            .preallocate_for(len, self.preallocate_bytes)
            .await?;
        let (file, bytes) = (&self.active.file, Bytes::from(bytes));
        if unsynced.is_active() {
            file.write_at(self.active.end, bytes).await?;
        } else {
            file.write_and_sync(self.active.end, bytes).await?;
        }
        env.metrics.since("tumen.raft.log_sync", &[], start);
        env.metrics
            .sample("tumen.raft.log_batch_bytes", &[], len as f64);
        self.active.end += len as u64;
        self.durable = durable;
        self.state.lock().written_bytes += len as u64;
        Ok(())
    }

    /// Switches to the next segment.
    async fn rotate(&mut self) -> io::Result<()> {
        let prepared = match self.next.take() {
            None => None,
            Some(task) => task.join().await.ok().flatten(),
        };
        let seq = self.active.header.seq + 1;
        let segment = match prepared {
            Some(Ok(segment)) => segment,
            Some(Err(_)) | None => self.factory.create(seq, self.preallocate_bytes).await?,
        };
        segment
            .publish(&*self.factory.env.disk, &self.factory.dir)
            .await?;
        self.active = segment;
        self.start_segment().await
    }

    /// Writes the first batch of the active segment.
    async fn start_segment(&mut self) -> io::Result<()> {
        let header = self.active.header;
        let reader = SegmentReader {
            header,
            file: self.active.file.clone(),
            path: path_of(&self.factory.dir, header.seq),
            highest: 0,
        };
        self.state.lock().segments.insert(header.seq, reader);
        let mut first = EncodedBatch::new(&self.active, self.durable);
        first.add_segment_start().map_err(io::Error::other)?;
        self.commit(first.batch, first.durable).await
    }

    /// Starts to create the next segment when this one is half full.
    fn create_next(&mut self) {
        if self.next.is_some() || self.active.end < self.segment_bytes / 2 {
            return;
        }
        let (factory, size) = (self.factory.clone(), self.segment_bytes);
        let seq = self.active.header.seq + 1;
        let token = CancellationToken::new();
        let stop = token.clone();
        let make = async move { stop.run_until_cancelled(factory.create(seq, size)).await };
        self.next = Some(spawn("raft-log-next", token, make));
    }

    /// Updates the shared state, then completes the requests in order.
    async fn acknowledge(&mut self, requests: Vec<Request>, locations: Vec<(u64, Location)>) {
        let mut purged = false;
        {
            let mut state = self.state.lock();
            let mut locations = locations.into_iter();
            for request in &requests {
                match request {
                    Request::Append { entries, .. } => locations
                        .by_ref()
                        .take(entries.len())
                        .for_each(|(index, location)| state.add_location(index, location)),
                    Request::Vote { vote, .. } => state.vote = Some(*vote),
                    Request::Truncate { after, .. } => {
                        state.truncate_locations(after.map_or(0, |id| id.index + 1));
                    }
                    Request::Purge { upto } => {
                        state.purge_locations(upto.index);
                        purged = true;
                    }
                    Request::CommitIndex { .. } | Request::Close { .. } => {}
                }
            }
            state.mark_flushed();
        }
        for request in requests {
            request.complete(Ok(()));
        }
        if purged && let Err(e) = self.remove_purged_segments().await {
            // This costs only space: the next purge tries again.
            tracing::warn!(target: "raft", error = %e, "could not remove purged log segments");
        }
    }

    async fn remove_purged_segments(&self) -> io::Result<()> {
        let Some(purged) = self.durable.purged else {
            return Ok(());
        };
        let removable: Vec<(u64, PathBuf)> = {
            let state = self.state.lock();
            let old = state.segments.iter().take_while(|(seq, segment)| {
                **seq != self.active.header.seq && segment.highest <= purged.index
            });
            old.map(|(seq, segment)| (*seq, segment.path.clone()))
                .collect()
        };
        let disk = &*self.factory.env.disk;
        for (seq, path) in &removable {
            disk.remove(path).await?;
            self.state.lock().segments.remove(seq);
        }
        if removable.is_empty() {
            return Ok(());
        }
        disk.sync_dir(&self.factory.dir).await
    }
}

impl Request {
    fn complete(self, result: io::Result<()>) {
        match self {
            Self::Append { done, .. } => done.io_completed(result),
            Self::Vote { done, .. } | Self::Truncate { done, .. } | Self::Close { done } => {
                // The caller may have been cancelled; its request was performed nevertheless.
                drop(done.send(result));
            }
            Self::Purge { .. } | Self::CommitIndex { .. } => {}
        }
    }
}

fn fail_requests(requests: Vec<Request>, error: &io::Error) {
    for request in requests {
        request.complete(Err(io::Error::new(error.kind(), error.to_string())));
    }
}
