//! The body of a request that may have to be sent to another instance.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body_util::BodyExt;
use hyper::StatusCode;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::http_server::IDLE_MAX;
use tumen_env::Clock;

/// How much longer a body may take for each of its bytes: it needs 100 a second.
const PER_BYTE: Duration = Duration::from_millis(10);

/// A body that can be cloned.
#[derive(Clone)]
pub(super) enum SharedBody {
    /// Each clone has all of it.
    Whole(Bytes),
    /// Clones share it, and nothing is lost while none has been read.
    Arriving(Arc<Mutex<State>>),
}

/// What a client has done wrong with its body.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum BodyError {
    #[error("the body is malformed or has no end")]
    Broken,
    #[error("the body arrives too slowly")]
    Late,
    #[error("the body is too large")]
    TooLarge,
}

impl IntoResponse for BodyError {
    fn into_response(self) -> Response {
        let status = match self {
            Self::Broken => StatusCode::BAD_REQUEST,
            Self::Late => StatusCode::REQUEST_TIMEOUT,
            Self::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        };
        (status, format!("{self}\n")).into_response()
    }
}

pub(super) struct State {
    /// What has been read from `body`, and put back.
    ahead: Bytes,
    body: Incoming,
    /// How many bytes have arrived, and how many may.
    size: u64,
    size_max: u64,
    is_read: bool,
    has_ended: bool,
    /// `None`: it may take any time.
    clock: Option<Arc<dyn Clock>>,
    /// How long the next bytes may take. Only the time counts in which the instance is ready for them.
    patience: Duration,
    /// When that time is over, while they are awaited.
    timer: Option<(Instant, BoxFuture<'static, ()>)>,
    error: Option<BodyError>,
}

impl State {
    fn poll_frame(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Option<Frame<Bytes>>, BodyError>> {
        self.error.map_or(Ok(()), Err)?;
        if !self.ahead.is_empty() {
            self.is_read = true;
            return Poll::Ready(Ok(Some(Frame::data(std::mem::take(&mut self.ahead)))));
        }
        let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(cx) else {
            return self.poll_late(cx).map(|()| Err(BodyError::Late));
        };
        let frame = frame.transpose().map_err(|_| BodyError::Broken)?;
        self.arrived(
            frame
                .as_ref()
                .and_then(Frame::data_ref)
                .map_or(0, Bytes::len),
        );
        if self.size > self.size_max {
            return Poll::Ready(Err(BodyError::TooLarge));
        }
        self.has_ended = frame.as_ref().is_none_or(Frame::is_trailers) || self.body.is_end_stream();
        Poll::Ready(Ok(frame))
    }

    fn poll_late(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Some(clock) = &self.clock else {
            return Poll::Pending;
        };
        let (_, timer) = self.timer.get_or_insert_with(|| {
            let deadline = clock.now() + self.patience;
            (deadline, clock.sleep_until(deadline))
        });
        timer.as_mut().poll(cx)
    }

    fn size_hint(&self) -> SizeHint {
        let rest = self.body.size_hint().exact();
        let all = rest.map(|rest| rest.saturating_add(self.ahead.len() as u64));
        all.map_or_else(SizeHint::new, SizeHint::with_exact)
    }

    fn arrived(&mut self, bytes: usize) {
        self.size += bytes as u64;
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
    pub(super) fn new(body: Incoming, clock: Option<&Arc<dyn Clock>>) -> Self {
        if body.is_end_stream() {
            return Self::Whole(Bytes::new());
        }
        Self::Arriving(Arc::new(Mutex::new(State {
            ahead: Bytes::new(),
            body,
            size: 0,
            size_max: u64::MAX,
            is_read: false,
            has_ended: false,
            clock: clock.cloned(),
            patience: IDLE_MAX,
            timer: None,
            error: None,
        })))
    }

    fn state<T>(&self, read: impl FnOnce(&State) -> T) -> Option<T> {
        match self {
            Self::Whole(_) => None,
            Self::Arriving(state) => Some(read(&state.lock())),
        }
    }

    /// Why it has failed.
    pub(super) fn error(&self) -> Option<BodyError> {
        self.state(|state| state.error)?
    }

    /// Whether all of it can still be sent.
    pub(super) fn is_whole(&self) -> bool {
        self.state(|state| !state.is_read).unwrap_or(true)
    }

    /// Whether the client has sent all of it.
    pub(super) fn has_arrived(&self) -> bool {
        self.state(|state| state.has_ended).unwrap_or(true)
    }

    /// Makes it fail beyond `max` bytes. Returns false if it is known to have more.
    pub(super) fn limit(&self, max: u64) -> bool {
        let Self::Arriving(state) = self else {
            return self.size_hint().lower() <= max;
        };
        let mut state = state.lock();
        state.size_max = state.size_max.min(max);
        state.size.saturating_add(state.body.size_hint().lower()) <= max
    }

    /// Reads all of it, without its trailers. If it is too large, its clones have lost nothing.
    pub(super) async fn read(mut self, max: usize) -> Result<Bytes, BodyError> {
        let mut all = Vec::new();
        while self.size_hint().lower().saturating_add(all.len() as u64) <= max as u64 {
            let Some(frame) = self.frame().await else {
                return Ok(all.into());
            };
            all.extend_from_slice(&frame?.into_data().unwrap_or_default());
        }
        if let Self::Arriving(state) = &self
            && !all.is_empty()
        {
            let mut state = state.lock();
            (state.ahead, state.is_read) = (all.into(), false);
        }
        Err(BodyError::TooLarge)
    }
}

impl Body for SharedBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        Poll::Ready(match self.get_mut() {
            Self::Whole(bytes) => {
                (!bytes.is_empty()).then(|| Ok(Frame::data(std::mem::take(bytes))))
            }
            Self::Arriving(state) => {
                let mut state = state.lock();
                let frame = ready!(state.poll_frame(cx));
                state.error = frame.as_ref().err().copied();
                frame.transpose()
            }
        })
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Whole(bytes) => bytes.is_empty(),
            Self::Arriving(state) => {
                let state = state.lock();
                state.ahead.is_empty() && state.body.is_end_stream()
            }
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Whole(bytes) => SizeHint::with_exact(bytes.len() as u64),
            Self::Arriving(state) => state.lock().size_hint(),
        }
    }
}

/// The body as one instance gets it.
pub(super) struct SentBody {
    pub(super) body: SharedBody,
    /// Ends when the instance wants it. hyper tells the client to continue once its body is read.
    pub(super) consent: Option<BoxFuture<'static, ()>>,
}

impl Body for SentBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        if let Some(consent) = &mut self.consent {
            ready!(consent.as_mut().poll(cx));
            self.consent = None;
        }
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
