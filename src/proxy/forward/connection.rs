//! An HTTP/1 connection to an instance, driven by the task of the request that uses it.
//!
//! hyper's client hands requests and responses to a task of the connection, through channels. For a
//! proxy that is two task switches in each direction, often between threads. Here one task polls both
//! ends of the channels, and wake-ups between them do not reach the scheduler.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Fuse, FusedFuture};
use futures_util::task::AtomicWaker;
use hyper::body::Incoming;
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;

use super::Failure;
use super::body::SentBody;
use crate::http_server::HEADERS_MAX;
use tumen_env::Conn;

/// How often the connection is polled in a row before other tasks get their turn.
const ROUNDS_MAX: usize = 16;

pub(super) struct Connection {
    sender: SendRequest<SentBody>,
    /// Reads and writes. Its errors also reach the response or its body.
    io: Fuse<BoxFuture<'static, ()>>,
    signal: Arc<Signal>,
    /// Sets `signal`.
    waker: Waker,
}

/// Records a wake-up, and passes it on only if a task is waiting.
struct Signal {
    is_set: AtomicBool,
    waiting: AtomicWaker,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.is_set.store(true, Ordering::SeqCst);
        self.waiting.wake();
    }
}

impl Connection {
    pub(super) async fn new(conn: Conn) -> hyper::Result<Self> {
        let mut builder = Builder::new();
        builder
            .max_headers(HEADERS_MAX)
            .allow_obsolete_multiline_headers_in_responses(true)
            .ignore_invalid_headers_in_responses(true);
        let (sender, io) = builder.handshake(TokioIo::new(conn)).await?;
        let signal = Arc::new(Signal {
            is_set: AtomicBool::new(true),
            waiting: AtomicWaker::new(),
        });
        Ok(Self {
            sender,
            io: io.with_upgrades().map(drop).boxed().fuse(),
            waker: signal.clone().into(),
            signal,
        })
    }

    /// Sends a request. The body of the response must be read with [`poll_with`](Self::poll_with).
    pub(super) fn send(
        &mut self,
        request: Request<SentBody>,
    ) -> impl Future<Output = Result<Response<Incoming>, Failure>> {
        // Boxed, so that the futures around it stay small: they are moved several times.
        let mut response = Box::pin(self.sender.try_send_request(request));
        poll_fn(move |cx| {
            self.poll_with(cx, |cx| response.as_mut().poll(cx).map_err(Failure::from))
        })
    }

    /// Gives the socket to the response that has changed the protocol.
    pub(super) async fn hand_over(&mut self) {
        if !self.io.is_terminated() {
            (&mut self.io).await;
        }
    }

    /// Polls something that needs the connection to make progress.
    pub(super) fn poll_with<T>(
        &mut self,
        cx: &mut Context<'_>,
        mut poll: impl FnMut(&mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        for _ in 0..ROUNDS_MAX {
            self.advance();
            if let Poll::Ready(value) = poll(&mut Context::from_waker(&self.waker)) {
                return Poll::Ready(value);
            }
            self.signal.waiting.register(cx.waker());
            if !self.signal.is_set.load(Ordering::SeqCst) {
                return Poll::Pending;
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Whether it is open, and its last exchange is complete.
    pub(super) fn is_ready(&mut self) -> bool {
        self.advance();
        self.sender.is_ready()
    }

    /// Reads and writes, if anything has happened since the last time.
    fn advance(&mut self) {
        self.signal.waiting.take();
        if self.signal.is_set.swap(false, Ordering::SeqCst) {
            let _ended = self.io.poll_unpin(&mut Context::from_waker(&self.waker));
        }
    }
}
