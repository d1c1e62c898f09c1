//! A request from its header to the end of its response.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::Body;
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use hyper::ext::ReasonPhrase;
use hyper::{Response, StatusCode};
use pin_project_lite::pin_project;

use super::patience::InProgress;

/// What nginx and Traefik say to a client that has closed its side.
const CLIENT_CLOSED: u16 = 499;

pin_project! {
    /// Waits for a response as long as the client does.
    pub(super) struct Exchange<F> {
        #[pin]
        response: F,
        in_progress: Option<InProgress>,
    }
}

impl<F> Exchange<F> {
    pub(super) fn new(in_progress: InProgress, response: F) -> Self {
        Self {
            response,
            in_progress: Some(in_progress),
        }
    }
}

impl<F: Future<Output = Response<Body>>> Future for Exchange<F> {
    type Output = Result<Response<HeldBody>, Infallible>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let is_abandoned = this
            .in_progress
            .as_ref()
            .is_some_and(InProgress::is_abandoned);
        let response = match this.response.poll(cx) {
            Poll::Ready(response) => response,
            Poll::Pending if is_abandoned => client_closed(),
            Poll::Pending => return Poll::Pending,
        };
        if is_abandoned {
            // hyper has yet to read the end of the connection.
            cx.waker().wake_by_ref();
        }
        let request = this.in_progress.take().expect("a future ends once");
        request.responds();
        Poll::Ready(Ok(response.map(|body| HeldBody {
            body,
            _request: request,
        })))
    }
}

fn client_closed() -> Response<Body> {
    let mut response = Response::new(Body::from("Client Closed Request"));
    let reason = ReasonPhrase::from_static(b"Client Closed Request");
    response.extensions_mut().insert(reason);
    *response.status_mut() = StatusCode::from_u16(CLIENT_CLOSED).expect("it has three digits");
    response
}

/// A body whose request is in progress until it is sent or abandoned.
pub(super) struct HeldBody {
    body: Body,
    _request: InProgress,
}

impl hyper::body::Body for HeldBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
