//! Ends the connections of clients that send no request, or read no response.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::future::BoxFuture;
use hyper::body::{Body, Incoming};
use hyper::upgrade::OnUpgrade;
use hyper::{Request, Version};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Instant;

use super::IDLE_MAX;
use tumen_env::{Clock, Conn};

/// How long a client may read nothing of what is sent to it.
pub(crate) const SEND_MAX: Duration = Duration::from_secs(300);

/// For [`Activity::body_length`]: there is no request whose end is awaited.
const NO_BODY: u64 = u64::MAX;
/// The same: where requests end is not known any more.
const UNKNOWN: u64 = u64::MAX - 1;

/// The requests of a connection. One timer serves them all, where hyper would start one for each.
pub(super) struct Activity {
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
    /// That of the last request of HTTP/1.
    body_length: AtomicU64,
    /// Whether a request of HTTP/1 has no response yet.
    is_responding: AtomicBool,
    /// Whether its client has closed its side meanwhile.
    is_abandoned: AtomicBool,
}

struct State {
    has_begun: bool,
    in_progress: usize,
    /// When the last request has ended.
    since: Instant,
}

/// A request that is in progress until this is dropped.
pub(super) struct InProgress(Arc<Activity>);

impl Activity {
    pub(super) fn new(clock: &Arc<dyn Clock>) -> Arc<Self> {
        let state = State {
            has_begun: false,
            in_progress: 0,
            since: clock.now(),
        };
        Arc::new(Self {
            clock: clock.clone(),
            state: Mutex::new(state),
            body_length: AtomicU64::new(NO_BODY),
            is_responding: AtomicBool::new(false),
            is_abandoned: AtomicBool::new(false),
        })
    }

    /// Records that the header of a request has arrived.
    pub(super) fn begin(self: &Arc<Self>, request: &Request<Incoming>) -> InProgress {
        if request.version() != Version::HTTP_2 {
            let may_upgrade = request.extensions().get::<OnUpgrade>().is_some();
            let is_next = self.body_length.load(Relaxed) == NO_BODY;
            let length = request.body().size_hint().exact();
            let length = length.filter(|_| is_next && !may_upgrade);
            self.body_length.store(length.unwrap_or(UNKNOWN), Relaxed);
            self.is_responding.store(true, Relaxed);
        }
        self.hold()
    }

    fn hold(self: &Arc<Self>) -> InProgress {
        let mut state = self.state.lock();
        state.has_begun = true;
        state.in_progress += 1;
        InProgress(self.clone())
    }

    /// Whether the last request ends so many bytes behind its header. True once for each.
    pub(super) fn ends_request(&self, bytes: u64) -> bool {
        let ends = self.body_length.load(Relaxed) == bytes;
        if ends {
            self.body_length.store(NO_BODY, Relaxed);
        }
        ends
    }

    /// Records that the client sends no more. Returns whether a request needs its response first.
    pub(super) fn hold_end(&self) -> bool {
        let is_responding = self.is_responding.load(Relaxed);
        self.is_abandoned.store(is_responding, Relaxed);
        is_responding
    }

    /// Whether there has been a request.
    pub(super) fn has_begun(&self) -> bool {
        self.state.lock().has_begun
    }

    /// Returns when there has been no request for too long, whatever else the client has sent.
    pub(super) async fn until_idle(&self) {
        while self.deadline() > self.clock.now() {
            self.clock.sleep_until(self.deadline()).await;
        }
    }

    fn deadline(&self) -> Instant {
        let state = self.state.lock();
        match state.in_progress {
            0 => state.since + IDLE_MAX,
            _ => self.clock.now() + IDLE_MAX,
        }
    }
}

impl InProgress {
    /// Whether the client has closed its side while it waits for the response.
    pub(super) fn is_abandoned(&self) -> bool {
        self.0.is_abandoned.load(Relaxed)
    }

    /// Records that the header of the response is there.
    pub(super) fn responds(&self) {
        self.0.is_responding.store(false, Relaxed);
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
    activity: Arc<Activity>,
    /// Runs while a write waits, and so long the connection is not idle.
    timer: Option<(BoxFuture<'static, ()>, InProgress)>,
}

impl TimedWrites {
    pub(super) fn new(activity: &Arc<Activity>, conn: Conn) -> Self {
        Self {
            conn,
            activity: activity.clone(),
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
        let start = || (self.activity.clock.sleep(SEND_MAX), self.activity.hold());
        let (timer, _) = self.timer.get_or_insert_with(start);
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
