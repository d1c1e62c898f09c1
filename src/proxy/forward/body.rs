//! The body of a request that may have to be sent to another instance.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use parking_lot::Mutex;

/// Clones share one body, of which nothing is lost while no clone has been read.
#[derive(Clone)]
pub(super) struct SharedBody(Arc<Mutex<State>>);

struct State {
    body: Incoming,
    is_read: bool,
}

impl SharedBody {
    pub(super) fn new(body: Incoming) -> Self {
        let is_read = false;
        Self(Arc::new(Mutex::new(State { body, is_read })))
    }

    /// Whether all of it can still be sent.
    pub(super) fn is_whole(&self) -> bool {
        !self.0.lock().is_read
    }
}

impl Body for SharedBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let mut state = self.0.lock();
        let frame = Pin::new(&mut state.body).poll_frame(cx);
        state.is_read |= matches!(frame, Poll::Ready(Some(_)));
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.0.lock().body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.lock().body.size_hint()
    }
}
