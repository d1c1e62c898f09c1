//! Notices that the machine at the other end of a connection is gone, without asking its program.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Instant;

use crate::{Clock, Conn};

/// How long the machine of a watched connection may be silent.
pub const SILENCE_MAX: Duration = Duration::from_secs(3);
/// How often it is asked.
pub(crate) const INTERVAL: Duration = Duration::from_secs(1);

/// When a connection fails with `TimedOut`, after [`SILENCE_MAX`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Vigilance {
    /// Never: as any connection, it fails after minutes.
    Off,
    /// If the machine has all that was sent, and then does not answer (TCP keepalive).
    Idle,
    /// Also if it does not take what is sent (`TCP_USER_TIMEOUT`). Neither does a machine whose program
    /// reads slowly or has yet to accept the connection: this is for a few bytes, on a connection that
    /// has been served.
    Sending,
}

/// The [`Vigilance`] of a connection, at first `Idle`. Clones share it.
#[derive(Clone, Debug)]
pub struct Watch(Arc<AtomicU8>);

impl Default for Watch {
    fn default() -> Self {
        Self(Arc::new(AtomicU8::new(Vigilance::Idle as u8)))
    }
}

impl Watch {
    /// Holds from the next read or write on.
    pub fn set(&self, vigilance: Vigilance) {
        self.0.store(vigilance as u8, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> Vigilance {
        let all = [Vigilance::Off, Vigilance::Idle, Vigilance::Sending];
        all[usize::from(self.0.load(Ordering::Relaxed))]
    }
}

/// Does for a link that is cut by a simulation or an injected fault what Linux does for a real one.
pub(crate) struct Modelled<F> {
    conn: Conn,
    clock: Arc<dyn Clock>,
    watch: Watch,
    is_cut: F,
    timer: BoxFuture<'static, ()>,
    /// When the link was last seen to work.
    heard: Instant,
    /// Whether something was written since the link is cut.
    is_unacknowledged: bool,
    /// Since when a write waits for the other end to read.
    blocked: Option<Instant>,
}

impl<F: Fn() -> bool> Modelled<F> {
    pub(crate) fn new(conn: Conn, clock: Arc<dyn Clock>, watch: Watch, is_cut: F) -> Self {
        Self {
            conn,
            timer: clock.sleep(INTERVAL),
            heard: clock.now(),
            clock,
            watch,
            is_cut,
            is_unacknowledged: false,
            blocked: None,
        }
    }

    fn watched<T>(
        &mut self,
        cx: &mut Context<'_>,
        polled: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let now = self.clock.now();
        if !(self.is_cut)() {
            (self.heard, self.is_unacknowledged) = (now, false);
        }
        let since = match self.watch.get() {
            _ if polled.is_ready() => return polled,
            Vigilance::Off => return polled,
            Vigilance::Idle if self.is_unacknowledged || self.blocked.is_some() => now,
            Vigilance::Idle => self.heard,
            Vigilance::Sending => self.heard.min(self.blocked.unwrap_or(now)),
        };
        if now >= since + SILENCE_MAX {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        while self.timer.as_mut().poll(cx).is_ready() {
            self.timer = self.clock.sleep(INTERVAL);
        }
        Poll::Pending
    }
}

impl<F: Fn() -> bool + Unpin> AsyncRead for Modelled<F> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.conn).poll_read(cx, buffer);
        self.watched(cx, read)
    }
}

impl<F: Fn() -> bool + Unpin> AsyncWrite for Modelled<F> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.conn).poll_write(cx, bytes);
        let since = self.blocked.unwrap_or_else(|| self.clock.now());
        self.blocked = written.is_pending().then_some(since);
        self.is_unacknowledged = true;
        self.watched(cx, written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.conn).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.conn).poll_shutdown(cx)
    }
}
