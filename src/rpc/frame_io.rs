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

pub(super) fn count_error(env: &Env, kind: ConnKind, error: &ConnError) {
    let reason = match error {
        ConnError::Frame(error) => error.reason(),
        ConnError::UnexpectedFrame(_) => "unexpected",
        ConnError::ResponseTooLarge => "too_large",
        ConnError::IdleTimeout(_) => "silent",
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
    #[error("it was closed by this end")]
    Closed,
    #[error("the other end is no longer trusted")]
    Removed,
}

/// The next frame. The timeout is for each read, not for the whole frame, so a large one may take
/// longer.
pub(super) async fn next_frame(
    env: &Env,
    reader: &mut FrameReader,
    idle_timeout: Duration,
) -> Result<Option<Frame>, ConnError> {
    loop {
        if let Some(frame) = reader.next_buffered()? {
            return Ok(Some(frame));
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
