//! Mends two things in what a client of HTTP/1 sends, for which hyper would end the connection.
//!
//! - Characters that scripts and devices leave raw in a URL are escaped. hyper stays the only judge of
//!   where a request ends: a line counts as that of a request only if it begins exactly there. After a
//!   chunked body or pipelined requests, nothing more is changed.
//! - The end of what the client sends is held back until its request has a response.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::patience::{Activity, TimedWrites};

/// Where the next byte belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    /// Before a request, where empty lines are allowed.
    Start,
    /// The method and the path.
    Path,
    Query,
    /// A later line of the header, and whether it is empty so far.
    Header {
        is_empty: bool,
    },
    /// So many bytes behind the header.
    Beyond(u64),
}

impl Place {
    /// Moves over `bytes`. Returns them with escapes, if they need any.
    fn pass(&mut self, bytes: &[u8]) -> Option<Vec<u8>> {
        let (mut escaped, mut copied, mut at) = (Vec::new(), 0, 0);
        while let Some(&byte) = bytes.get(at) {
            at += 1;
            *self = match (*self, byte) {
                (Self::Beyond(count), _) => {
                    *self = Self::Beyond(count.saturating_add((bytes.len() - at + 1) as u64));
                    break;
                }
                (Self::Start, b'\r' | b'\n') => Self::Start,
                (Self::Header { is_empty: true }, b'\r') => continue,
                (Self::Header { is_empty: true }, b'\n') => Self::Beyond(0),
                (_, b'\n') => Self::Header { is_empty: true },
                (Self::Header { .. }, _) => {
                    let end = bytes[at..].iter().position(|byte| *byte == b'\n');
                    at = end.map_or(bytes.len(), |end| at + end);
                    Self::Header { is_empty: false }
                }
                (Self::Path, b'<' | b'>' | b'`') | (Self::Query, b'<' | b'>' | b'"') => {
                    escaped.extend(&bytes[copied..at - 1]);
                    escaped.extend(format!("%{byte:02X}").bytes());
                    copied = at;
                    continue;
                }
                (Self::Path, b'?') | (Self::Query, _) => Self::Query,
                (Self::Start | Self::Path, _) => Self::Path,
            };
        }
        (copied > 0).then(|| [&escaped, &bytes[copied..]].concat())
    }
}

/// The connection of a client.
pub(super) struct Wire {
    conn: TimedWrites,
    activity: Arc<Activity>,
    place: Place,
    /// What has been escaped and not read yet.
    rest: Bytes,
}

impl Wire {
    pub(super) fn new(conn: TimedWrites, activity: Arc<Activity>) -> Self {
        Self {
            conn,
            activity,
            place: Place::Start,
            rest: Bytes::new(),
        }
    }
}

impl AsyncRead for Wire {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.rest.is_empty() {
            let before = buffer.filled().len();
            ready!(Pin::new(&mut this.conn).poll_read(cx, buffer))?;
            let read = &buffer.filled()[before..];
            if read.is_empty() && this.activity.hold_end() {
                return Poll::Pending;
            }
            if let Place::Beyond(count) = this.place
                && this.activity.ends_request(count)
            {
                this.place = Place::Start;
            }
            let Some(escaped) = this.place.pass(read) else {
                return Poll::Ready(Ok(()));
            };
            this.rest = escaped.into();
            buffer.set_filled(before);
        }
        let length = this.rest.len().min(buffer.remaining());
        buffer.put_slice(&this.rest.split_to(length));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Wire {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.conn).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.conn).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.conn.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.conn).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.conn).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_target_is_escaped_wherever_reads_end() {
        let sent = b"\r\nPUT /<`\"?a=\"<`>\" HTTP/1.1\r\nA: \"<\"\nB: ?<\r\n\r\nGET /?\"<\r\n\r\n";
        let expected = "\r\nPUT /%3C%60\"?a=%22%3C`%3E%22 HTTP/1.1\r\nA: \"<\"\nB: ?<\r\n\r\nGET /?\"<\r\n\r\n";
        for size in 1..=sent.len() {
            let mut place = Place::Start;
            let passed = sent
                .chunks(size)
                .flat_map(|read| place.pass(read).unwrap_or(read.to_vec()));
            assert_eq!(String::from_utf8(passed.collect()).unwrap(), expected);
            assert_eq!(place, Place::Beyond(12));
        }
    }
}
