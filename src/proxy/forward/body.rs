//! The body of a request that may have to be sent to another instance.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::http_server::IDLE_MAX;
use tumen_env::Clock;

/// How much longer a body may take for each of its bytes: it needs 100 a second.
const PER_BYTE: Duration = Duration::from_millis(10);

/// Clones share one body, of which nothing is lost while no clone has been read.
#[derive(Clone)]
pub(super) struct SharedBody(Arc<Mutex<State>>);

/// Why a body has no end.
#[derive(Debug, thiserror::Error)]
pub(super) enum BodyError {
    #[error(transparent)]
    Broken(#[from] hyper::Error),
    #[error("the client sends its body too slowly")]
    Late,
}

struct State {
    body: Incoming,
    is_read: bool,
    /// `None`: it may take any time.
    clock: Option<Arc<dyn Clock>>,
    /// How long the next bytes may take. Only the time counts in which the instance is ready for them.
    patience: Duration,
    /// When that time is over, while they are awaited.
    timer: Option<(Instant, BoxFuture<'static, ()>)>,
    is_late: bool,
}

impl State {
    fn poll_late(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Some(clock) = &self.clock else {
            return Poll::Pending;
        };
        if !self.is_late {
            let (_, timer) = self.timer.get_or_insert_with(|| {
                let deadline = clock.now() + self.patience;
                (deadline, clock.sleep_until(deadline))
            });
            ready!(timer.as_mut().poll(cx));
            self.is_late = true;
        }
        Poll::Ready(())
    }

    fn arrived(&mut self, bytes: usize) {
        self.is_read = true;
        if let (Some(clock), Some((deadline, _))) = (&self.clock, self.timer.take()) {
            self.patience = deadline.saturating_duration_since(clock.now());
        }
        let earned = PER_BYTE * u32::try_from(bytes).unwrap_or(u32::MAX);
        self.patience = (self.patience + earned).min(IDLE_MAX);
    }
}

impl SharedBody {
    /// With a clock, it fails if the client is silent or trickles.
    pub(super) fn new(body: Incoming, clock: Option<Arc<dyn Clock>>) -> Self {
        Self(Arc::new(Mutex::new(State {
            body,
            is_read: false,
            clock,
            patience: IDLE_MAX,
            timer: None,
            is_late: false,
        })))
    }

    /// Whether it has failed since the client is too slow.
    pub(super) fn is_late(&self) -> bool {
        self.0.lock().is_late
    }

    /// Whether all of it can still be sent.
    pub(super) fn is_whole(&self) -> bool {
        !self.0.lock().is_read
    }
}

impl Body for SharedBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let mut state = self.0.lock();
        let Poll::Ready(frame) = Pin::new(&mut state.body).poll_frame(cx) else {
            return state.poll_late(cx).map(|()| Some(Err(BodyError::Late)));
        };
        if let Some(frame) = &frame {
            let data = frame.as_ref().ok().and_then(Frame::data_ref);
            state.arrived(data.map_or(0, Bytes::len));
        }
        Poll::Ready(frame).map_err(BodyError::from)
    }

    fn is_end_stream(&self) -> bool {
        self.0.lock().body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.lock().body.size_hint()
    }
}
