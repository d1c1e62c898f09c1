//! Ends the connections of clients that send no request, or read no response.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::future::BoxFuture;
use hyper::Version;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Instant;

use super::IDLE_MAX;
use tumen_env::{Clock, Conn};

/// How long a client may read nothing of what is sent to it.
pub(crate) const SEND_MAX: Duration = Duration::from_secs(300);

/// The requests of a connection. hyper times those of HTTP/1 only, and only once it knows the version.
pub(super) struct Activity {
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
}

struct State {
    /// That of the last request.
    version: Option<Version>,
    in_progress: usize,
    /// When the last request has ended.
    since: Instant,
}

/// A request of HTTP/2 that is in progress until this is dropped.
pub(super) struct InProgress(Arc<Activity>);

impl Activity {
    pub(super) fn new(clock: &Arc<dyn Clock>) -> Arc<Self> {
        let state = State {
            version: None,
            in_progress: 0,
            since: clock.now(),
        };
        Arc::new(Self {
            clock: clock.clone(),
            state: Mutex::new(state),
        })
    }

    /// Records that the header of a request has arrived.
    pub(super) fn begin(self: &Arc<Self>, version: Version) -> Option<InProgress> {
        let mut state = self.state.lock();
        state.version = Some(version);
        (version == Version::HTTP_2).then(|| {
            state.in_progress += 1;
            InProgress(self.clone())
        })
    }

    /// Whether there has been a request.
    pub(super) fn has_begun(&self) -> bool {
        self.state.lock().version.is_some()
    }

    /// Returns when there has been no request for too long, whatever else the client has sent.
    pub(super) async fn until_idle(&self) {
        while let Some(deadline) = self.deadline() {
            if deadline <= self.clock.now() {
                return;
            }
            self.clock.sleep_until(deadline).await;
        }
        std::future::pending().await
    }

    fn deadline(&self) -> Option<Instant> {
        let state = self.state.lock();
        match (state.version, state.in_progress) {
            (None | Some(Version::HTTP_2), 0) => Some(state.since + IDLE_MAX),
            (Some(Version::HTTP_2), _) => Some(self.clock.now() + IDLE_MAX),
            _ => None,
        }
    }
}

impl Drop for InProgress {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.in_progress -= 1;
        state.since = self.0.clock.now();
    }
}

/// A connection whose writes fail after [`SEND_MAX`].
pub(super) struct TimedWrites {
    conn: Conn,
    clock: Arc<dyn Clock>,
    /// Runs while a write waits.
    timer: Option<BoxFuture<'static, ()>>,
}

impl TimedWrites {
    pub(super) fn new(clock: &Arc<dyn Clock>, conn: Conn) -> Self {
        Self {
            conn,
            clock: clock.clone(),
            timer: None,
        }
    }

    fn timed<T>(
        &mut self,
        cx: &mut Context<'_>,
        write: impl FnOnce(Pin<&mut Conn>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let written = write(Pin::new(&mut self.conn), cx);
        if written.is_ready() {
            self.timer = None;
            return written;
        }
        let timer = self.timer.get_or_insert_with(|| self.clock.sleep(SEND_MAX));
        ready!(timer.as_mut().poll(cx));
        self.timer = None;
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

impl AsyncRead for TimedWrites {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.conn).poll_read(cx, buffer)
    }
}

impl AsyncWrite for TimedWrites {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.timed(cx, |conn, cx| conn.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.timed(cx, |conn, cx| conn.poll_write_vectored(cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        self.conn.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.timed(cx, |conn, cx| conn.poll_flush(cx))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.timed(cx, |conn, cx| conn.poll_shutdown(cx))
    }
}
