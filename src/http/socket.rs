//! A client's socket with timeouts for reading and writing.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Instant;

use tumen_env::{Clock, Conn};

use super::Limits;
use super::exchange::{ExchangeState, Phase};

/// How long a connection may be idle between requests. This is longer than the 90 s of most
/// clients, because a request is lost if the server closes the connection while it is sent.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);

/// How much of a response a client must read within each [`Limits::send_timeout`].
const PROGRESS_MIN: usize = 64 << 10;

/// The socket that hyper reads from and writes to.
pub(super) struct ClientSocket {
    /// Shared, so that the connection can still be used after hyper has failed.
    pub(super) conn: Arc<Mutex<Conn>>,
    pub(super) state: Arc<ExchangeState>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) limits: Limits,
    /// While nothing is received: until when the client has time, and the phase in which that began.
    pub(super) read_deadline: Option<(Phase, Instant)>,
    /// A timer with its end, which may be before the deadline. It is kept for the next request, since
    /// starting one for each would cost more than all else here.
    pub(super) read_timer: Option<(Instant, BoxFuture<'static, ()>)>,
    /// Runs from a write that is pending, with the bytes that were written since.
    pub(super) write_timer: Option<(BoxFuture<'static, ()>, usize)>,
}

impl ClientSocket {
    /// Completes with an error when a request, or the rest of its header, is not received in time.
    fn poll_read_timeout(&mut self, cx: &mut Context<'_>) -> Poll<io::Error> {
        let phase = self.state.phase();
        let limit = match phase {
            Phase::New | Phase::ReadingHeader => self.limits.header_timeout,
            Phase::Idle => IDLE_TIMEOUT,
            Phase::HeaderTimedOut | Phase::Responding | Phase::Streaming | Phase::Upgraded => {
                return Poll::Pending;
            }
        };
        let deadline = match self.read_deadline {
            Some((of, deadline)) if of == phase => deadline,
            _ => self.clock.now() + limit,
        };
        self.read_deadline = Some((phase, deadline));
        ready!(self.poll_deadline(cx, deadline));
        if phase == Phase::ReadingHeader {
            self.state.set(Phase::HeaderTimedOut);
        }
        Poll::Ready(io::ErrorKind::TimedOut.into())
    }

    fn poll_deadline(&mut self, cx: &mut Context<'_>, deadline: Instant) -> Poll<()> {
        loop {
            if let Some((end, timer)) = &mut self.read_timer
                && *end <= deadline
            {
                ready!(timer.as_mut().poll(cx));
                self.read_timer = None;
            }
            let left = deadline.saturating_duration_since(self.clock.now());
            if left.is_zero() {
                return Poll::Ready(());
            }
            self.read_timer = Some((deadline, self.clock.sleep(left)));
        }
    }

    /// Returns the result of a write, or an error if the client has read too little for too long.
    fn poll_write_timeout(
        &mut self,
        cx: &mut Context<'_>,
        written: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        if let (Poll::Ready(Ok(bytes)), Some((_, progress))) = (&written, &mut self.write_timer) {
            *progress += bytes;
            self.write_timer
                .take_if(|(_, progress)| *progress >= PROGRESS_MIN);
        }
        if written.is_ready() {
            return written;
        }
        if matches!(self.state.phase(), Phase::Streaming | Phase::Upgraded) {
            return Poll::Pending;
        }
        let (clock, limit) = (&self.clock, self.limits.send_timeout);
        let (timer, _) = self
            .write_timer
            .get_or_insert_with(|| (clock.sleep(limit), 0));
        ready!(timer.as_mut().poll(cx));
        let text = "the client has stopped reading its response";
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, text)))
    }
}

impl AsyncRead for ClientSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let read = Pin::new(&mut *self.conn.lock()).poll_read(cx, buf);
        if read.is_pending() {
            return self.poll_read_timeout(cx).map(Err);
        }
        let received = buf.filled().len() > before;
        if received && matches!(self.state.phase(), Phase::New | Phase::Idle) {
            self.state.set(Phase::ReadingHeader);
            self.read_deadline = None;
        }
        read
    }
}

impl AsyncWrite for ClientSocket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut *self.conn.lock()).poll_write(cx, bytes);
        self.poll_write_timeout(cx, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut *self.conn.lock()).poll_write_vectored(cx, buffers);
        self.poll_write_timeout(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.conn.lock().is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.write_timer = None; // hyper has written all that it has
        // hyper flushes after a response and may not read again until the client sends
        // something: the idle timer must start here.
        if let Poll::Ready(error) = self.poll_read_timeout(cx) {
            return Poll::Ready(Err(error));
        }
        Pin::new(&mut *self.conn.lock()).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.conn.lock()).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use tumen_env::Env;

    /// Sends 1 MiB to a client that reads `rate` bytes a second.
    async fn send(rate: usize) -> io::Result<()> {
        let clock = Env::sim(1).clock;
        let (near, mut far) = tokio::io::duplex(rate);
        let mut socket = ClientSocket {
            conn: Arc::new(Mutex::new(Box::new(near))),
            state: Arc::new(ExchangeState::new()),
            clock: clock.clone(),
            limits: Limits::default(),
            read_deadline: None,
            read_timer: None,
            write_timer: None,
        };
        socket.state.begin();
        let reading = async {
            while far.read(&mut vec![0; rate]).await.is_ok() {
                clock.sleep(Duration::from_secs(1)).await;
            }
        };
        let response = vec![0; 1 << 20];
        tokio::select! {
            biased;
            sent = socket.write_all(&response) => sent,
            () = reading => panic!("the connection broke"),
        }
    }

    /// Threat: slow-peer
    #[tokio::test(start_paused = true)]
    async fn a_client_may_read_slowly_but_may_not_trickle() {
        send(4 << 10).await.unwrap();
        assert_eq!(send(100).await.unwrap_err().kind(), io::ErrorKind::TimedOut);
    }
}
