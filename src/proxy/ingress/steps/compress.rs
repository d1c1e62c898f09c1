//! Compresses responses with gzip.

use std::io::Write;
use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::Body;
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use hyper::body::{Body as _, Frame};
use hyper::header::{
    ACCEPT_ENCODING, ACCEPT_RANGES, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE,
    HeaderMap, HeaderValue, VARY,
};
use hyper::{Method, Response};

use super::content_type;
use crate::forward::Inbound;
use crate::routes::middleware::Compress;

/// What a client says about gzip.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Accepted {
    Gzip,
    /// Only `*`. As by Traefik, the response is marked, but not compressed.
    Any,
}

/// `None`: the response stays as it is.
pub(super) fn accepted(wanted: &Compress, request: &Inbound) -> Option<Accepted> {
    let headers = request.headers();
    let is_excluded = media_type(headers).is_some_and(|kind| is_excluded(wanted, &kind));
    if request.method() == Method::HEAD || is_excluded {
        return None;
    }
    let [gzip, any, identity] = ["gzip", "*", "identity"].map(|name| weight(headers, name));
    match (gzip > 0.0 && gzip >= identity, any > identity) {
        (true, _) => Some(Accepted::Gzip),
        (false, true) => Some(Accepted::Any),
        (false, false) => None,
    }
}

/// How much a client likes an encoding (RFC 9110, 12.4.2).
fn weight(headers: &HeaderMap, encoding: &str) -> f32 {
    let lines = headers.get_all(ACCEPT_ENCODING).iter();
    let mut items = lines.flat_map(|line| line.to_str().unwrap_or_default().split(','));
    let found = items.find_map(|item| {
        let (name, weight) = item.split_once(';').unwrap_or((item, ""));
        let weight = weight.trim().strip_prefix("q=");
        (name.trim() == encoding).then(|| weight.map_or(1.0, |q| q.parse().unwrap_or(0.0)))
    });
    found.unwrap_or(0.0)
}

fn media_type(headers: &HeaderMap) -> Option<String> {
    Some(Compress::media_type(
        headers.get(CONTENT_TYPE)?.to_str().ok()?,
    ))
}

fn is_excluded(wanted: &Compress, kind: &str) -> bool {
    kind.starts_with("application/grpc") || wanted.excluded.iter().any(|one| one == kind)
}

pub(super) async fn response(
    wanted: &Compress,
    accepted: Accepted,
    mut response: Response<Body>,
) -> Response<Body> {
    let headers = response.headers_mut();
    let others: Vec<_> = headers.get_all(VARY).iter().cloned().collect();
    headers.insert(VARY, HeaderValue::from_static("Accept-Encoding"));
    for other in others {
        headers.append(VARY, other);
    }
    let is_fixed = headers.contains_key(CONTENT_ENCODING) || headers.contains_key(CONTENT_RANGE);
    let size = response.body().size_hint().exact();
    let is_small = size.is_some_and(|size| size < wanted.size_min as u64);
    if accepted != Accepted::Gzip || is_fixed || is_small || response.body().is_end_stream() {
        return response;
    }
    let mut kind = media_type(response.headers());
    if kind.is_none() && !(wanted.included.is_empty() && wanted.excluded.is_empty()) {
        let guessed;
        (response, guessed) = content_type::guess(response).await;
        kind = guessed.map(Compress::media_type);
    }
    let kind = kind.unwrap_or_default();
    if is_excluded(wanted, &kind)
        || !(wanted.included.is_empty() || wanted.included.contains(&kind))
    {
        return response;
    }
    let headers = response.headers_mut();
    headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    headers.remove(CONTENT_LENGTH);
    headers.remove(ACCEPT_RANGES);
    response.map(|plain| {
        Body::new(Gzip {
            plain,
            encoder: Some(GzEncoder::new(Vec::new(), Compression::default())),
            is_flushed: true,
            trailers: None,
        })
    })
}

/// A compressed body. Whenever the service pauses, the client gets all that it has sent.
struct Gzip {
    plain: Body,
    /// `None` at the end.
    encoder: Option<GzEncoder<Vec<u8>>>,
    is_flushed: bool,
    trailers: Option<Frame<Bytes>>,
}

impl Gzip {
    fn poll_next(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Result<Poll<Option<Frame<Bytes>>>, axum::BoxError> {
        while let Some(encoder) = &mut self.encoder {
            let mut has_ended = false;
            match Pin::new(&mut self.plain).poll_frame(cx)? {
                Poll::Pending if self.is_flushed => return Ok(Poll::Pending),
                Poll::Pending => {
                    encoder.flush()?;
                    self.is_flushed = true;
                }
                Poll::Ready(Some(frame)) if frame.is_data() => {
                    encoder.write_all(frame.data_ref().map_or(&[], |data| data))?;
                    self.is_flushed = false;
                }
                Poll::Ready(trailers) => {
                    encoder.try_finish()?;
                    (self.trailers, has_ended) = (trailers, true);
                }
            }
            let ready = std::mem::take(encoder.get_mut());
            self.encoder.take_if(|_| has_ended);
            if !ready.is_empty() {
                return Ok(Poll::Ready(Some(Frame::data(ready.into()))));
            }
        }
        Ok(Poll::Ready(self.trailers.take()))
    }
}

impl hyper::body::Body for Gzip {
    type Data = Bytes;
    type Error = axum::BoxError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        self.get_mut().poll_next(cx)?.map(|frame| frame.map(Ok))
    }
}
