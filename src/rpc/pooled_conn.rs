//! One connection of the [pool](super::pool): matches responses with the calls that wait for them.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use super::{
    call_error::CallError,
    frame::{Frame, FrameKind, FrameReader, RESPONSE_MAX},
    frame_io::{ConnError, IDLE_TIMEOUT, count_error, next_frame, write_frames},
    handshake::Connection,
};
use tumen_env::Env;
use tumen_model::Level;

/// The maximum number of calls in flight on one connection, including long polls. Further calls
/// fail as busy.
pub(super) const IN_FLIGHT_MAX: usize = 4096;

/// The length of the write queue, in frames.
const WRITE_QUEUE: usize = 256;

/// One open connection, shared by its callers.
pub(super) struct PooledConn {
    addr: SocketAddr,
    pub(super) level: Level,
    next_id: AtomicU64,
    queue: mpsc::Sender<Frame>,
    pending: Mutex<Pending>,
    /// Cancelled when the connection has ended.
    pub(super) closed: CancellationToken,
}

#[derive(Default)]
struct Pending {
    calls: BTreeMap<u64, PendingCall>,
    /// Why the connection ended; further calls fail.
    ended: Option<String>,
}

/// A call that waits for its response.
struct PendingCall {
    reply: oneshot::Sender<Result<Bytes, CallError>>,
    /// The first parts of a response that arrives in several frames.
    partial: BytesMut,
}

impl PooledConn {
    pub(super) fn new(
        addr: SocketAddr,
        level: Level,
        closed: CancellationToken,
    ) -> (Self, mpsc::Receiver<Frame>) {
        let (queue, waiting) = mpsc::channel(WRITE_QUEUE);
        let conn = Self {
            addr,
            level,
            next_id: AtomicU64::new(1),
            queue,
            pending: Mutex::default(),
            closed,
        };
        (conn, waiting)
    }

    pub(super) async fn call(&self, request: Bytes) -> Result<Bytes, CallError> {
        let correlation = self.next_id.fetch_add(1, Ordering::Relaxed);
        let (reply, response) = oneshot::channel();
        {
            let mut pending = self.pending.lock();
            if let Some(reason) = &pending.ended {
                return Err(CallError::Lost {
                    addr: self.addr,
                    reason: reason.clone(),
                });
            }
            if pending.calls.len() >= IN_FLIGHT_MAX {
                return Err(CallError::Busy { addr: self.addr });
            }
            let call = PendingCall {
                reply,
                partial: BytesMut::new(),
            };
            pending.calls.insert(correlation, call);
        }
        let _cancel = CancelOnDrop {
            conn: self,
            correlation,
        };
        let frame = Frame::new(FrameKind::Request, correlation, request);
        // If the queue is closed, `close` fails the call.
        drop(self.queue.send(frame).await);
        response.await.unwrap_or_else(|_| {
            Err(CallError::Lost {
                addr: self.addr,
                reason: "it was closed".to_owned(),
            })
        })
    }

    fn finish(&self, correlation: u64, result: Result<Bytes, CallError>) {
        if let Some(mut call) = self.pending.lock().calls.remove(&correlation) {
            let whole = result.map(|rest| {
                if call.partial.is_empty() {
                    return rest;
                }
                call.partial.extend_from_slice(&rest);
                call.partial.freeze()
            });
            // The caller may have stopped waiting.
            drop(call.reply.send(whole));
        }
    }

    /// Keeps a part of a response until the rest arrives.
    fn add_part(&self, correlation: u64, part: &Bytes) -> Result<(), ConnError> {
        match self.pending.lock().calls.get_mut(&correlation) {
            Some(call) if call.partial.len() + part.len() > RESPONSE_MAX => {
                Err(ConnError::ResponseTooLarge)
            }
            Some(call) => {
                call.partial.extend_from_slice(part);
                Ok(())
            }
            None => Ok(()), // the caller no longer waits
        }
    }

    /// Fails every pending call and every later one.
    fn close(&self, reason: &str) {
        self.closed.cancel();
        let mut pending = self.pending.lock();
        pending.ended = Some(reason.to_owned());
        for (_, call) in std::mem::take(&mut pending.calls) {
            let lost = CallError::Lost {
                addr: self.addr,
                reason: reason.to_owned(),
            };
            drop(call.reply.send(Err(lost)));
        }
    }
}

/// Cancels a call, here and at the other end, when its caller stops waiting.
struct CancelOnDrop<'a> {
    conn: &'a PooledConn,
    correlation: u64,
}

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        let unfinished = self.conn.pending.lock().calls.remove(&self.correlation);
        if unfinished.is_some() {
            let cancel = Frame::bare(FrameKind::Cancel, self.correlation);
            // If the queue is full, the other end finishes the request, and its response is
            // discarded.
            drop(self.conn.queue.try_send(cancel));
        }
    }
}

/// Runs a connection until it breaks or is cancelled, or until `removal` of the other end.
pub(super) async fn run(
    env: Env,
    connection: Connection,
    conn: Arc<PooledConn>,
    queue: mpsc::Receiver<Frame>,
    removal: impl Future<Output = ()>,
) {
    let Connection {
        kind,
        reader,
        writer,
        ..
    } = connection;
    let ended = tokio::select! {
        biased;
        ended = read_responses(&env, reader, &conn) => ended,
        ended = write_frames(&env, writer, queue) => ended,
        () = conn.closed.cancelled() => Err(ConnError::Closed),
        () = removal => Err(ConnError::Removed),
    };
    let reason = match ended {
        Ok(()) => "it was closed by the other end".to_owned(),
        Err(error) => {
            count_error(&env, kind, &error);
            error.to_string()
        }
    };
    let addr = conn.addr;
    tracing::debug!(target: "rpc", %addr, kind = kind.as_str(), reason, "connection closed");
    conn.close(&reason);
}

async fn read_responses(
    env: &Env,
    mut reader: FrameReader,
    conn: &PooledConn,
) -> Result<(), ConnError> {
    loop {
        let Some(frame) = next_frame(env, &mut reader, IDLE_TIMEOUT).await? else {
            return Ok(());
        };
        match frame.kind {
            FrameKind::Part => conn.add_part(frame.correlation, &frame.payload)?,
            FrameKind::Reply => conn.finish(frame.correlation, Ok(frame.payload)),
            FrameKind::Reject => {
                let reason = String::from_utf8_lossy(&frame.payload).into_owned();
                let rejected = CallError::Rejected {
                    addr: conn.addr,
                    reason,
                };
                conn.finish(frame.correlation, Err(rejected));
            }
            FrameKind::Ping | FrameKind::Pong => {}
            other => return Err(ConnError::UnexpectedFrame(other)),
        }
    }
}
