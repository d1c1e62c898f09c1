//! Anti-entropy: two members exchange over TCP the state that one of them lacks (push/pull).
//!
//! An exchange starts with the digests, and usually ends there if they are equal:
//!
//! ```text
//! caller → Hello { info, digest }
//! server → InSync { info } | OutOfSync { info } | Refused
//! caller → Summary | Refused
//! server → Delta { summary, newer records, wanted ids }
//! caller → Records
//! ```
//!
//! Either side refuses an agent that must not join; see [`handshake`](super::handshake).
//!
//! The same port accepts single datagrams, for members that UDP does not reach:
//!
//! ```text
//! caller → Datagram
//! server → Replies { the datagrams that it would have sent back }
//! ```
//!
//! A server that was refused for its region asks for the other's record, to go on at its rpc port:
//!
//! ```text
//! caller → Records { none }
//! server → Records { its own one }
//! ```
//!
//! Frames are `version u8 | length u32 | postcard`, encrypted where a key is set. [`FRAME_MAX`] and
//! [`TIMEOUT`] are their limits.

use std::{collections::BTreeMap, io, net::SocketAddr, time::Duration};

use foca::Member as SwimMember;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use uuid::Uuid;

use super::{
    handle::Handle,
    handshake::{AgentInfo, JoinRefusal},
    identity::Identity,
    keyring::{Keyring, SEAL},
    records::{MemberEntry, Stamp},
};
use tumen_env::{Conn, Metrics};
use tumen_model::MemberRecord;

const VERSION: u8 = 1;

/// The version byte of an encrypted frame.
const ENCRYPTED: u8 = 2;

/// The response to a frame that cannot be decrypted, or is not encrypted although it should be.
const KEY_MISMATCH: u8 = 3;

/// No version byte will ever be above this. Text, for example, starts above it.
const VERSIONS_MAX: u8 = 31;

/// The largest frame: enough for some 30,000 members.
const FRAME_MAX: u32 = 8 << 20;

/// The timeout of an exchange.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);

/// The state of one member, without the records themselves.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Summary {
    pub(super) members: Vec<SwimMember<Identity>>,
    pub(super) stamps: Vec<(Uuid, Stamp)>,
}

/// The state that was received from the other side of an exchange.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct RemoteState {
    pub(super) members: Vec<SwimMember<Identity>>,
    pub(super) records: Vec<MemberEntry>,
}

/// Append only: the order of the variants is the wire format.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum Frame {
    Hello {
        info: AgentInfo,
        digest: u64,
    },
    InSync {
        info: AgentInfo,
    },
    OutOfSync {
        info: AgentInfo,
    },
    Refused {
        reason: Box<JoinRefusal>,
    },
    Summary {
        summary: Summary,
    },
    Delta {
        summary: Summary,
        newer: Vec<MemberEntry>,
        wanted: Vec<Uuid>,
    },
    Records {
        records: Vec<MemberEntry>,
    },
    Datagram {
        /// The caller's member address; the source address of the connection is another one.
        from: SocketAddr,
        datagram: Vec<u8>,
    },
    Replies {
        datagrams: Vec<Vec<u8>>,
    },
}

/// Why an exchange failed.
#[derive(Debug, thiserror::Error)]
pub enum PushPullError {
    #[error("the connection failed: {0}")]
    Io(#[from] io::Error),
    #[error("this address is not the serf port of a member")]
    NotMember,
    #[error("{0}")]
    Refused(Box<JoinRefusal>),
    #[error("the `encrypt` keys of that agent and this one differ, or one of them has none")]
    Keys,
    #[error("this is the agent's own address")]
    OwnAddress,
    #[error("the other agent uses version {0} of the gossip protocol over TCP")]
    Version(u8),
    #[error("a frame of {0} bytes is too large")]
    TooLarge(u32),
    #[error("a frame is malformed")]
    Codec(#[from] postcard::Error),
    #[error("the other agent sent an unexpected frame")]
    UnexpectedFrame,
    #[error("the exchange took longer than {TIMEOUT:?}")]
    Timeout,
    #[error("this agent has left the cluster")]
    Stopped,
}

/// The calling side. `always`: exchange state even if the digests are equal, as a first contact
/// must.
pub(super) async fn call(
    handle: &Handle,
    conn: &mut Conn,
    always: bool,
) -> Result<(), PushPullError> {
    let frames = &mut Frames::new(handle, conn);
    let (info, digest) = handle.info().await?;
    let own = (info.id, info.addr);
    frames.write(&Frame::Hello { info, digest }).await?;
    let (remote, in_sync) = match frames.read_first().await? {
        Frame::InSync { info } => (info, true),
        Frame::OutOfSync { info } => (info, false),
        Frame::Refused { reason } => return Err(PushPullError::Refused(reason)),
        _ => return Err(PushPullError::UnexpectedFrame),
    };
    if (remote.id, remote.addr) == own {
        return Err(PushPullError::OwnAddress);
    }
    check_join(handle, frames, remote).await?;
    if in_sync && !always {
        return Ok(());
    }
    let summary = handle.summary().await?;
    frames.write(&Frame::Summary { summary }).await?;
    let Frame::Delta {
        summary,
        newer,
        wanted,
    } = frames.read().await?
    else {
        return Err(PushPullError::UnexpectedFrame);
    };
    let records = handle.records_of(wanted).await?;
    frames.write(&Frame::Records { records }).await?;
    frames.conn.shutdown().await?;
    let remote = RemoteState {
        members: summary.members,
        records: newer,
    };
    handle.merge(remote).await
}

/// Sends one datagram to `to` over TCP, and passes the replies on to the core.
pub(super) async fn send_datagram(
    handle: &Handle,
    conn: &mut Conn,
    to: SocketAddr,
    datagram: Vec<u8>,
) -> Result<(), PushPullError> {
    let frames = &mut Frames::new(handle, conn);
    let (info, _) = handle.info().await?;
    let from = info.addr;
    frames.write(&Frame::Datagram { from, datagram }).await?;
    let Frame::Replies { datagrams } = frames.read_first().await? else {
        return Err(PushPullError::UnexpectedFrame);
    };
    for datagram in datagrams {
        handle.tcp_datagram(to, datagram).await?;
    }
    Ok(())
}

/// Asks the other side for its own record. Versions without regions close the connection.
pub(super) async fn identify(
    handle: &Handle,
    conn: &mut Conn,
) -> Result<MemberRecord, PushPullError> {
    let frames = &mut Frames::new(handle, conn);
    let records = Vec::new();
    frames.write(&Frame::Records { records }).await?;
    let Frame::Records { mut records } = frames.read_first().await? else {
        return Err(PushPullError::UnexpectedFrame);
    };
    let own = records.pop().ok_or(PushPullError::UnexpectedFrame)?;
    Ok(own.record)
}

/// The called side.
pub(super) async fn serve(handle: &Handle, conn: &mut Conn) -> Result<(), PushPullError> {
    let frames = &mut Frames::new(handle, conn);
    match frames.read_first().await {
        Ok(Frame::Hello { info, digest }) => serve_exchange(handle, frames, info, digest).await,
        Ok(Frame::Datagram { from, datagram }) => {
            let datagrams = handle.tcp_datagram(from, datagram).await?;
            frames.write(&Frame::Replies { datagrams }).await?;
            Ok(frames.conn.shutdown().await?)
        }
        Ok(Frame::Records { .. }) => {
            let (info, _) = handle.info().await?;
            let records = handle.records_of(vec![info.id]).await?;
            frames.write(&Frame::Records { records }).await?;
            Ok(frames.conn.shutdown().await?)
        }
        Ok(_) => Err(PushPullError::UnexpectedFrame),
        Err(PushPullError::Keys) => {
            frames.conn.write_all(&[KEY_MISMATCH]).await?;
            frames.conn.shutdown().await?;
            Err(PushPullError::Keys)
        }
        Err(error) => Err(error),
    }
}

async fn serve_exchange(
    handle: &Handle,
    frames: &mut Frames<'_>,
    remote: AgentInfo,
    remote_digest: u64,
) -> Result<(), PushPullError> {
    let (info, digest) = handle.info().await?;
    if remote.id == info.id && remote.addr == info.addr {
        // The agent has called itself, and detects that by this response.
        return frames.write(&Frame::InSync { info }).await;
    }
    check_join(handle, frames, remote).await?;
    let response = if digest == remote_digest {
        Frame::InSync { info }
    } else {
        Frame::OutOfSync { info }
    };
    frames.write(&response).await?;
    let remote = match frames.read().await {
        Ok(Frame::Summary { summary }) => summary,
        Ok(Frame::Refused { reason }) => return Err(PushPullError::Refused(reason)),
        Ok(_) => return Err(PushPullError::UnexpectedFrame),
        Err(PushPullError::Io(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {
            return Ok(()); // in sync: the caller needs nothing more
        }
        Err(error) => return Err(error),
    };
    let summary = handle.summary().await?;
    let stamps: BTreeMap<Uuid, Stamp> = remote.stamps.into_iter().collect();
    let (newer, wanted) = handle.compare(stamps).await?;
    let delta = Frame::Delta {
        summary,
        newer,
        wanted,
    };
    frames.write(&delta).await?;
    let Frame::Records { records } = frames.read().await? else {
        return Err(PushPullError::UnexpectedFrame);
    };
    let remote = RemoteState {
        members: remote.members,
        records,
    };
    handle.merge(remote).await
}

/// Ends the exchange with a refusal if the two agents must not be in one cluster.
async fn check_join(
    handle: &Handle,
    frames: &mut Frames<'_>,
    remote: AgentInfo,
) -> Result<(), PushPullError> {
    let Err(reason) = handle.check_join(remote).await? else {
        return Ok(());
    };
    let refused = Frame::Refused {
        reason: reason.clone(),
    };
    frames.write(&refused).await?;
    frames.conn.shutdown().await?;
    Err(PushPullError::Refused(reason))
}

/// Counts the bytes that the gossip sends and receives.
pub(super) fn count_bytes(metrics: &Metrics, transport: &str, direction: &str, bytes: usize) {
    let labels = [("transport", transport), ("direction", direction)];
    metrics.count("tumen.gossip.bytes", &labels, bytes as f64);
}

/// Reads and writes frames on a connection, encrypted if there is a key.
struct Frames<'a> {
    conn: &'a mut Conn,
    keys: &'a Keyring,
    metrics: &'a Metrics,
}

impl<'a> Frames<'a> {
    fn new(handle: &'a Handle, conn: &'a mut Conn) -> Self {
        Self {
            conn,
            keys: &handle.keys,
            metrics: &handle.metrics,
        }
    }

    /// Reads the first frame from the other side, which may not be a member at all.
    async fn read_first(&mut self) -> Result<Frame, PushPullError> {
        match self.read().await {
            Err(PushPullError::Version(version)) if version > VERSIONS_MAX => {
                Err(PushPullError::NotMember)
            }
            Err(PushPullError::Io(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {
                Err(PushPullError::NotMember)
            }
            Err(PushPullError::Codec(_)) => Err(PushPullError::NotMember),
            result => result,
        }
    }

    async fn write(&mut self, frame: &Frame) -> Result<(), PushPullError> {
        let mut body = postcard::to_stdvec(frame)?;
        let encrypts = self.keys.encrypts();
        let length = body.len() + if encrypts { SEAL } else { 0 };
        let length = u32::try_from(length).unwrap_or(u32::MAX);
        if length > FRAME_MAX {
            return Err(PushPullError::TooLarge(length));
        }
        let mut bytes = vec![if encrypts { ENCRYPTED } else { VERSION }];
        bytes.extend_from_slice(&length.to_le_bytes());
        if encrypts {
            body = self.keys.seal(&bytes, &body).ok_or(PushPullError::Keys)?;
        }
        bytes.extend_from_slice(&body);
        count_bytes(self.metrics, "tcp", "out", bytes.len());
        self.conn.write_all(&bytes).await?;
        Ok(self.conn.flush().await?)
    }

    async fn read(&mut self) -> Result<Frame, PushPullError> {
        let version = self.conn.read_u8().await?;
        match version {
            VERSION | ENCRYPTED if self.keys.accepts(version == ENCRYPTED) => {}
            VERSION | ENCRYPTED | KEY_MISMATCH => return Err(PushPullError::Keys),
            other => return Err(PushPullError::Version(other)),
        }
        let length = self.conn.read_u32_le().await?;
        if length > FRAME_MAX {
            return Err(PushPullError::TooLarge(length));
        }
        // The buffer grows with the received bytes, not with the announced length.
        let mut body = Vec::new();
        let mut limited = (&mut *self.conn).take(length.into());
        limited.read_to_end(&mut body).await?;
        if body.len() as u64 != u64::from(length) {
            return Err(PushPullError::Io(io::ErrorKind::UnexpectedEof.into()));
        }
        count_bytes(self.metrics, "tcp", "in", body.len() + 5);
        if version == ENCRYPTED {
            let aad = [&[ENCRYPTED][..], &length.to_le_bytes()].concat();
            body = self.keys.open(&aad, &body).ok_or(PushPullError::Keys)?;
        }
        Ok(postcard::from_bytes(&body)?)
    }
}
