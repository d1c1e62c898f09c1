//! The body of a response whose start has been read.

use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::Body;
use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::body::{Frame, SizeHint};

use super::budget::Share;

/// As a body, it has all that the original had.
pub(super) struct Held {
    start: Bytes,
    /// The trailers or the error behind `start`.
    end: Option<Result<Frame<Bytes>, axum::Error>>,
    rest: Option<Body>,
    /// The room for `start`.
    share: Option<Share>,
}

impl Held {
    /// Reads until it has more than `enough` bytes, or the body ends.
    pub(super) async fn read(mut body: Body, enough: usize) -> Self {
        let mut start = BytesMut::new();
        let (end, rest) = loop {
            if start.len() > enough {
                break (None, Some(body));
            }
            match body.frame().await {
                Some(Ok(frame)) if frame.is_data() => {
                    start.extend_from_slice(frame.data_ref().map_or(&[], |data| data));
                }
                end => break (end, None),
            }
        };
        let start = start.freeze();
        Self {
            start,
            end,
            rest,
            share: None,
        }
    }

    pub(super) fn with(self, share: Share) -> Self {
        Self {
            share: Some(share),
            ..self
        }
    }

    pub(super) fn start(&self) -> &[u8] {
        &self.start
    }

    pub(super) fn is_broken(&self) -> bool {
        matches!(self.end, Some(Err(_)))
    }
}

impl hyper::body::Body for Held {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if !self.start.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(std::mem::take(&mut self.start)))));
        }
        self.share = None;
        match &mut self.rest {
            Some(rest) => Pin::new(rest).poll_frame(cx),
            None => Poll::Ready(self.end.take()),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.start.is_empty() && self.end.is_none() && self.rest.is_none()
    }

    fn size_hint(&self) -> SizeHint {
        let rest = self
            .rest
            .as_ref()
            .map_or(Some(0), |rest| rest.size_hint().exact());
        let rest = rest.filter(|_| self.end.is_none());
        rest.map_or_else(SizeHint::new, |rest| {
            SizeHint::with_exact(self.start.len() as u64 + rest)
        })
    }
}
