//! Reads and writes the frames of an open connection, at either end: pings while it is idle, and fails
//! when the other end is silent.

use std::time::Duration;

use tokio::sync::mpsc;

use super::{
    frame::{Frame, FrameError, FrameKind, FrameReader, FrameWriter, RESPONSE_MAX},
    handshake::ConnKind,
};
use tumen_env::{Env, timeout};

/// How often both ends ping on an idle connection.
const PING_INTERVAL: Duration = Duration::from_millis(500);

/// After how long without any frame a connection is considered dead.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// The idle timeout of agents that are connected to a server. It is shorter, because the closed
/// connection makes the leader probe the node.
pub(super) const AGENT_IDLE_TIMEOUT: Duration = Duration::from_millis(1500);

/// A frame may take this long, and a second more for every [`FRAME_BYTES_PER_SECOND`] that arrive.
const FRAME_TIMEOUT: Duration = Duration::from_secs(30);
const FRAME_BYTES_PER_SECOND: usize = 4 << 10;

pub(super) fn count_error(env: &Env, kind: ConnKind, error: &ConnError) {
    let reason = match error {
        ConnError::Frame(error) => error.reason(),
        ConnError::UnexpectedFrame(_) => "unexpected",
        ConnError::ResponseTooLarge => "too_large",
        ConnError::IdleTimeout(_) | ConnError::TooSlow => "silent",
        ConnError::Closed | ConnError::Removed => return,
    };
    env.metrics.incr(
        "tumen.rpc.broken",
        &[("kind", kind.as_str()), ("reason", reason)],
    );
}

/// Why a connection ended, other than by a clean close.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConnError {
    #[error("{0}")]
    Frame(#[from] FrameError),
    #[error("unexpected frame of kind {0:?}")]
    UnexpectedFrame(FrameKind),
    #[error("a response is larger than {RESPONSE_MAX} bytes")]
    ResponseTooLarge,
    #[error("nothing arrived for {0:?}")]
    IdleTimeout(Duration),
    #[error("a frame arrives with less than {FRAME_BYTES_PER_SECOND} bytes a second")]
    TooSlow,
    #[error("it was closed by this end")]
    Closed,
    #[error("the other end is no longer trusted")]
    Removed,
}

/// The next frame. The timeout is for each read, not for the whole frame, so a large one may take
/// longer, unless it trickles.
pub(super) async fn next_frame(
    env: &Env,
    reader: &mut FrameReader,
    idle_timeout: Duration,
) -> Result<Option<Frame>, ConnError> {
    let mut began = None;
    loop {
        if let Some(frame) = reader.next_buffered()? {
            return Ok(Some(frame));
        }
        if reader.buffered() > 0 {
            let now = env.clock.now();
            let earned = Duration::from_secs((reader.buffered() / FRAME_BYTES_PER_SECOND) as u64);
            if now > *began.get_or_insert(now) + FRAME_TIMEOUT + earned {
                return Err(ConnError::TooSlow);
            }
        }
        if !within(env, idle_timeout, reader.read_some()).await? {
            return Ok(None);
        }
    }
}

/// Fails if a read or write makes no progress within `idle_timeout`.
async fn within<T>(
    env: &Env,
    idle_timeout: Duration,
    io: impl Future<Output = Result<T, FrameError>>,
) -> Result<T, ConnError> {
    let done = timeout(&*env.clock, idle_timeout, io).await;
    Ok(done.map_err(|_| ConnError::IdleTimeout(idle_timeout))??)
}

/// Writes the queued frames, several at once if possible; pings while there are none.
pub(super) async fn write_frames(
    env: &Env,
    mut writer: FrameWriter,
    mut queue: mpsc::Receiver<Frame>,
) -> Result<(), ConnError> {
    loop {
        match timeout(&*env.clock, PING_INTERVAL, queue.recv()).await {
            Ok(Some(frame)) => writer.queue(&frame)?,
            Ok(None) => return Ok(writer.finish().await?),
            Err(_) => writer.queue(&Frame::bare(FrameKind::Ping, 0))?,
        }
        while writer.queued() < 64 << 10
            && let Ok(frame) = queue.try_recv()
        {
            writer.queue(&frame)?;
        }
        while within(env, IDLE_TIMEOUT, writer.write_some()).await? {}
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;
    use crate::frame::FRAME_MAX;
    use tumen_env::Conn;

    /// Receives a frame of 1 MiB, of which `rate` bytes arrive every second.
    async fn receive(rate: usize) -> Result<Option<Frame>, ConnError> {
        let env = Env::sim(1);
        let mut bytes = Vec::new();
        let frame = Frame::new(FrameKind::Request, 1, bytes::Bytes::from(vec![0; 1 << 20]));
        FrameWriter::new(&mut bytes, FRAME_MAX)
            .send(&frame)
            .await
            .unwrap();
        let (near, mut far) = tokio::io::duplex(1 << 16);
        let mut reader = FrameReader::new(tokio::io::split(Box::new(near) as Conn).0, FRAME_MAX);
        let sending = async {
            for part in bytes.chunks(rate) {
                far.write_all(part).await.unwrap();
                env.clock.sleep(Duration::from_secs(1)).await;
            }
        };
        tokio::select! {
            biased;
            received = next_frame(&env, &mut reader, IDLE_TIMEOUT) => received,
            () = sending => panic!("the frame was not received"),
        }
    }

    /// Threat: slow-peer
    #[tokio::test(start_paused = true)]
    async fn a_frame_may_be_slow_but_may_not_trickle() {
        assert!(receive(8 << 10).await.unwrap().is_some());
        assert!(matches!(receive(100).await, Err(ConnError::TooSlow)));
    }
}
