//! Encodes and decodes frames, the units of a connection.
//!
//! `length u32 | kind u8 | correlation u64 | payload`, little endian; the length counts everything
//! after it. Readers check the length before they allocate memory.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf};

use tumen_env::Conn;

/// The length of kind and correlation id.
const HEADER_LEN: usize = 9;

/// The default frame limit, without the length field.
pub const FRAME_MAX: usize = 4 << 20;

/// The frame limit of connections that carry snapshots or files.
pub const SNAPSHOT_FRAME_MAX: usize = 64 << 20;

/// The limit for responses, which may consist of several frames.
pub const RESPONSE_MAX: usize = 256 << 20;

/// The size of the parts of a large response: small enough that other responses are interleaved,
/// and that a slow connection does not time out.
pub const PART_MAX: usize = 256 << 10;

/// The frame limit during the handshake.
pub const HELLO_MAX: usize = 1 << 10;

/// The kind of a frame. The numbers are the wire format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum FrameKind {
    Hello = 1,
    Welcome = 2,
    Refuse = 3,
    Request = 4,
    Reply = 5,
    /// The request was rejected and not handled; the payload is the reason as text.
    Reject = 6,
    /// The caller no longer waits for the response.
    Cancel = 7,
    Ping = 8,
    /// Never sent; reserved.
    Pong = 9,
    Data = 10,
    /// End of the sender's data.
    End = 11,
    /// The stream broke; the payload is a [`StreamFailure`](super::stream::StreamFailure).
    Failed = 12,
    /// A part of a response that is too large for one frame; more follows.
    Part = 13,
}

impl FrameKind {
    fn from_u8(n: u8) -> Option<Self> {
        Some(match n {
            1 => Self::Hello,
            2 => Self::Welcome,
            3 => Self::Refuse,
            4 => Self::Request,
            5 => Self::Reply,
            6 => Self::Reject,
            7 => Self::Cancel,
            8 => Self::Ping,
            9 => Self::Pong,
            10 => Self::Data,
            11 => Self::End,
            12 => Self::Failed,
            13 => Self::Part,
            _ => return None,
        })
    }
}

/// One frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Frame {
    pub kind: FrameKind,
    pub correlation: u64,
    pub payload: Bytes,
}

impl Frame {
    pub fn new(kind: FrameKind, correlation: u64, payload: impl Into<Bytes>) -> Self {
        Self {
            kind,
            correlation,
            payload: payload.into(),
        }
    }

    /// A frame without payload.
    pub fn bare(kind: FrameKind, correlation: u64) -> Self {
        Self::new(kind, correlation, Bytes::new())
    }

    /// The size that is compared with limits.
    pub fn length(&self) -> usize {
        HEADER_LEN + self.payload.len()
    }
}

/// Why a frame is invalid, or could not be read or written.
#[derive(Debug, thiserror::Error)]
pub enum FrameError {
    #[error("a frame of {length} bytes is over the limit of {max}")]
    TooLarge { length: usize, max: usize },
    #[error("a frame of {length} bytes is shorter than its header")]
    TooSmall { length: usize },
    #[error("frame kind {0} is unknown")]
    UnknownKind(u8),
    #[error("the connection ended inside a frame")]
    Truncated,
    #[error("the connection failed")]
    Io(#[from] std::io::Error),
}

impl FrameError {
    /// The label in metrics.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::TooLarge { .. } => "too_large",
            Self::TooSmall { .. } => "too_small",
            Self::UnknownKind(_) => "unknown_kind",
            Self::Truncated => "truncated",
            Self::Io(_) => "io",
        }
    }
}

/// Removes the first frame from `buffer`, if it is complete.
pub fn decode(buffer: &mut BytesMut, max: usize) -> Result<Option<Frame>, FrameError> {
    let Some(head) = buffer.first_chunk::<4>() else {
        return Ok(None);
    };
    let length = u32::from_le_bytes(*head) as usize;
    if length > max {
        return Err(FrameError::TooLarge { length, max });
    }
    if length < HEADER_LEN {
        return Err(FrameError::TooSmall { length });
    }
    if buffer.len() < 4 + length {
        return Ok(None);
    }
    let mut body = buffer.split_to(4 + length).freeze();
    body.advance(4);
    let number = body.get_u8();
    let kind = FrameKind::from_u8(number).ok_or(FrameError::UnknownKind(number))?;
    let correlation = body.get_u64_le();
    Ok(Some(Frame {
        kind,
        correlation,
        payload: body,
    }))
}

/// Appends `frame` to `out`.
pub fn encode(frame: &Frame, max: usize, out: &mut BytesMut) -> Result<(), FrameError> {
    let length = frame.length();
    if length > max {
        return Err(FrameError::TooLarge { length, max });
    }
    let length = u32::try_from(length).map_err(|_| FrameError::TooLarge { length, max })?;
    out.reserve(4 + frame.length());
    out.put_u32_le(length);
    out.put_u8(frame.kind as u8);
    out.put_u64_le(frame.correlation);
    out.put_slice(&frame.payload);
    Ok(())
}

/// Reads frames from one half of a connection.
pub struct FrameReader<R = ReadHalf<Conn>> {
    half: R,
    buffer: BytesMut,
    max: usize,
}

impl FrameReader {
    /// The connection, to go on with another protocol. The other end must have sent nothing since the
    /// last frame that was read.
    pub fn reunite(self, writer: FrameWriter) -> Conn {
        self.half.unsplit(writer.half)
    }
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    pub fn new(half: R, max: usize) -> Self {
        Self {
            half,
            buffer: BytesMut::with_capacity(8 << 10),
            max,
        }
    }

    /// Changes the frame limit, once the kind of the connection is known.
    pub fn set_max(&mut self, max: usize) {
        self.max = max;
    }

    /// The next frame; `None` if the connection was closed between two frames. Cancel-safe.
    pub async fn next(&mut self) -> Result<Option<Frame>, FrameError> {
        loop {
            if let Some(frame) = self.next_buffered()? {
                return Ok(Some(frame));
            }
            if !self.read_some().await? {
                return Ok(None);
            }
        }
    }

    /// The next frame, if it was read completely.
    pub fn next_buffered(&mut self) -> Result<Option<Frame>, FrameError> {
        decode(&mut self.buffer, self.max)
    }

    /// How many bytes of the next frames were read.
    pub(crate) fn buffered(&self) -> usize {
        self.buffer.len()
    }

    /// Reads some bytes; `false` if the connection was closed between two frames. Cancel-safe.
    pub async fn read_some(&mut self) -> Result<bool, FrameError> {
        self.buffer.reserve(4 << 10);
        if self.half.read_buf(&mut self.buffer).await? > 0 {
            return Ok(true);
        }
        if self.buffer.is_empty() {
            Ok(false)
        } else {
            Err(FrameError::Truncated)
        }
    }
}

/// Writes frames into one half of a connection.
pub struct FrameWriter<W = WriteHalf<Conn>> {
    half: W,
    buffer: BytesMut,
    max: usize,
}

impl<W: AsyncWrite + Unpin> FrameWriter<W> {
    pub fn new(half: W, max: usize) -> Self {
        Self {
            half,
            buffer: BytesMut::new(),
            max,
        }
    }

    pub fn set_max(&mut self, max: usize) {
        self.max = max;
    }

    /// Adds a frame to the buffer that [`FrameWriter::flush`] writes.
    pub fn queue(&mut self, frame: &Frame) -> Result<(), FrameError> {
        encode(frame, self.max, &mut self.buffer)
    }

    /// The size of the buffer in bytes.
    pub fn queued(&self) -> usize {
        self.buffer.len()
    }

    /// Writes the buffer. After a cancelled flush, the next one continues.
    pub async fn flush(&mut self) -> Result<(), FrameError> {
        while self.write_some().await? {}
        Ok(())
    }

    /// Writes a part of the buffer; `false` when everything is flushed.
    pub async fn write_some(&mut self) -> Result<bool, FrameError> {
        if !self.buffer.is_empty() {
            if self.half.write_buf(&mut self.buffer).await? == 0 {
                return Err(FrameError::Io(std::io::ErrorKind::WriteZero.into()));
            }
            return Ok(true);
        }
        self.half.flush().await?;
        if self.buffer.capacity() > 1 << 20 {
            self.buffer = BytesMut::new();
        }
        Ok(false)
    }

    /// Queues one frame and flushes.
    pub async fn send(&mut self, frame: &Frame) -> Result<(), FrameError> {
        self.queue(frame)?;
        self.flush().await
    }

    /// Closes this direction of the connection.
    pub async fn finish(&mut self) -> Result<(), FrameError> {
        Ok(self.half.shutdown().await?)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn frame(payload: &'static [u8]) -> Frame {
        Frame::new(FrameKind::Request, 7, payload)
    }

    #[test]
    fn a_frame_is_encoded_and_decoded() {
        let mut wire = BytesMut::new();
        encode(&frame(b"hello"), FRAME_MAX, &mut wire).unwrap();
        assert_eq!(&wire[..], b"\x0e\0\0\0\x04\x07\0\0\0\0\0\0\0hello");
        assert_eq!(decode(&mut wire, FRAME_MAX).unwrap(), Some(frame(b"hello")));
        assert!(wire.is_empty());
    }

    #[test]
    fn both_ends_enforce_the_limit_before_they_allocate() {
        let mut wire = BytesMut::from(&b"\xff\xff\xff\xff"[..]);
        let error = decode(&mut wire, FRAME_MAX).unwrap_err();
        assert!(matches!(error, FrameError::TooLarge { .. }));
        assert!(wire.capacity() < 1024);
        let error = encode(&frame(b"hello"), 10, &mut wire).unwrap_err();
        assert!(matches!(
            error,
            FrameError::TooLarge {
                length: 14,
                max: 10
            }
        ));
    }

    #[test]
    fn headers_are_checked() {
        let check = |bytes: &[u8]| decode(&mut BytesMut::from(bytes), FRAME_MAX).unwrap_err();
        assert!(matches!(
            check(b"\x08\0\0\0"),
            FrameError::TooSmall { length: 8 }
        ));
        let kind = check(b"\x09\0\0\0\xee\0\0\0\0\0\0\0\0");
        assert!(matches!(kind, FrameError::UnknownKind(0xee)));
    }

    #[tokio::test]
    async fn a_truncated_frame_is_an_error() {
        let mut reader = FrameReader::new(&b"\x0e\0\0\0\x04"[..], FRAME_MAX);
        assert!(matches!(
            reader.next().await.unwrap_err(),
            FrameError::Truncated
        ));
        let mut reader = FrameReader::new(&b""[..], FRAME_MAX);
        assert_eq!(reader.next().await.unwrap(), None);
    }

    proptest! {
        #[test]
        fn any_bytes_are_a_frame_or_an_error(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let mut wire = BytesMut::from(&bytes[..]);
            let before = wire.len();
            if let Ok(Some(frame)) = decode(&mut wire, FRAME_MAX) {
                prop_assert_eq!(wire.len() + 4 + frame.length(), before);
            }
        }
    }
}
