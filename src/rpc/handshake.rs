//! The handshake that starts each connection: its kind, the protocol version, and a proof that both
//! ends belong to the same cluster.

use std::time::Duration;

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::sync::watch;

use super::{
    codec::{self, CodecError},
    frame::{
        FRAME_MAX, Frame, FrameError, FrameKind, FrameReader, FrameWriter, HELLO_MAX,
        SNAPSHOT_FRAME_MAX,
    },
};
use tumen_env::{Conn, Env, timeout};
use tumen_model::Level;
use tumen_model::level::{UnitSince, VariantSince};
use tumen_model::text::secrets::constant_time_eq;

const MAGIC: [u8; 4] = *b"TMN1";

/// The timeout of the handshake, on both ends.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Proves that both ends belong to the same cluster; empty without `encrypt`.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ClusterToken(pub Vec<u8>);

impl std::fmt::Debug for ClusterToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "ClusterToken({} bytes)", self.0.len())
    }
}

/// The accepted tokens; the first is the one to send. They change when the key is rotated.
#[derive(Clone, Debug)]
pub struct Tokens(watch::Receiver<Vec<ClusterToken>>);

impl Tokens {
    pub fn new(tokens: watch::Receiver<Vec<ClusterToken>>) -> Self {
        Self(tokens)
    }

    pub fn current(&self) -> ClusterToken {
        self.0.borrow().first().cloned().unwrap_or_default()
    }

    fn accepts(&self, token: &ClusterToken) -> bool {
        let tokens = self.0.borrow();
        let matches = |known: &ClusterToken| constant_time_eq(&known.0, &token.0);
        tokens.is_empty() && token.0.is_empty() || tokens.iter().any(matches)
    }
}

impl From<ClusterToken> for Tokens {
    fn from(token: ClusterToken) -> Self {
        Self(watch::Sender::new(vec![token]).subscribe())
    }
}

/// The purpose of a connection. Append only: the order is the wire format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ConnKind {
    /// Handled by the accept loop, to show that the process is alive.
    Ping,
    /// Raft messages between servers.
    Raft,
    /// Raft snapshots, which have a larger frame limit.
    Snapshot,
    /// Requests to the cluster ([`Api`](super::Api)).
    Api,
    /// Requests to one client ([`NodeApi`](super::NodeApi)).
    Node,
    /// Requests to one agent ([`AgentApi`](super::AgentApi)).
    Agent,
    /// One stream: an opening request, then data in both directions.
    Stream,
    /// Requests between the servers of different regions, and those of clients about regions.
    #[serde(with = "UnitSince::<5>")]
    Region,
    /// An opening request, then HTTP to the API of another region.
    #[serde(with = "UnitSince::<5>")]
    Tunnel,
}

impl ConnKind {
    /// The name in metrics and errors.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ping => "ping",
            Self::Raft => "raft",
            Self::Snapshot => "snapshot",
            Self::Api => "api",
            Self::Node => "node",
            // Dashboards select this label.
            Self::Agent => "local",
            Self::Stream => "stream",
            Self::Region => "region",
            Self::Tunnel => "tunnel",
        }
    }

    /// Whether the servers of other regions may open it.
    pub(super) fn crosses_regions(self) -> bool {
        matches!(self, Self::Region | Self::Tunnel)
    }

    pub fn frame_max(self) -> usize {
        match self {
            // Responses of clients contain files.
            Self::Snapshot | Self::Node => SNAPSHOT_FRAME_MAX,
            Self::Ping
            | Self::Raft
            | Self::Api
            | Self::Agent
            | Self::Stream
            | Self::Region
            | Self::Tunnel => FRAME_MAX,
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Hello {
    magic: [u8; 4],
    kind: ConnKind,
    versions: (u16, u16),
    token: ClusterToken,
}

/// Why the accepting end refused a connection. Append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ConnRefusal {
    #[error("it belongs to another cluster: the `encrypt` keys differ")]
    OtherCluster,
    #[error("it supports protocol versions {0} to {1}, not {2} to {3}")]
    Version(u16, u16, u16, u16),
    #[error("it does not serve {0} requests")]
    NotServed(String),
    #[error("it has reached its limit with {0} connections")]
    Full(u64),
    #[error("it is shutting down")]
    Stopping,
    /// What the certificate of the connecting end does not allow.
    #[error("{0}")]
    Certificate(#[serde(with = "VariantSince::<3>")] String),
}

/// Why a handshake failed.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    #[error("refused: {0}")]
    Refused(ConnRefusal),
    #[error("no handshake within {HANDSHAKE_TIMEOUT:?}")]
    TimedOut,
    #[error("the other end uses another protocol")]
    OtherProtocol,
    #[error("the connection was closed during the handshake")]
    Closed,
    #[error("could not complete the handshake")]
    Frame(#[from] FrameError),
    #[error("could not decode the handshake")]
    Codec(#[from] CodecError),
}

/// A connection after its handshake.
pub struct Connection {
    pub kind: ConnKind,
    /// The newest level that both ends support.
    pub level: Level,
    pub reader: FrameReader,
    pub writer: FrameWriter,
}

impl Connection {
    /// Sends one message, on a connection that is not shared.
    pub async fn send<T: Serialize>(
        &mut self,
        what: &'static str,
        message: &T,
    ) -> Result<(), HandshakeError> {
        let frame = Frame::new(
            FrameKind::Data,
            0,
            codec::encode(self.level, what, message)?,
        );
        Ok(self.writer.send(&frame).await?)
    }

    /// Receives what the other end has [sent](Self::send).
    pub async fn receive<T: DeserializeOwned>(
        &mut self,
        what: &'static str,
    ) -> Result<T, HandshakeError> {
        let frame = self.reader.next().await?.ok_or(HandshakeError::Closed)?;
        Ok(codec::decode(self.level, what, &frame.payload)?)
    }

    /// Goes on without frames.
    pub fn into_conn(self) -> Conn {
        self.reader.reunite(self.writer)
    }
}

/// The handshake of the connecting end.
pub async fn connect(
    env: &Env,
    conn: Conn,
    kind: ConnKind,
    token: &ClusterToken,
) -> Result<Connection, HandshakeError> {
    let (read, write) = tokio::io::split(conn);
    let mut reader = FrameReader::new(read, HELLO_MAX);
    let mut writer = FrameWriter::new(write, HELLO_MAX);
    let hello = Hello {
        magic: MAGIC,
        kind,
        versions: env.level.supported(),
        token: token.clone(),
    };
    let hello = Frame::new(
        FrameKind::Hello,
        0,
        codec::encode(env.level, "hello", &hello)?,
    );
    let exchange = async {
        writer.send(&hello).await?;
        reader.next().await?.ok_or(HandshakeError::Closed)
    };
    let response = timeout(&*env.clock, HANDSHAKE_TIMEOUT, exchange)
        .await
        .map_err(|_| HandshakeError::TimedOut)??;
    let level = match response.kind {
        FrameKind::Welcome => codec::decode(Level::OLDEST, "welcome", &response.payload)?,
        FrameKind::Refuse => {
            let refusal = codec::decode(env.level, "refusal", &response.payload)?;
            return Err(HandshakeError::Refused(refusal));
        }
        _ => return Err(HandshakeError::OtherProtocol),
    };
    let level = Level::new(level).map_err(|_| HandshakeError::OtherProtocol)?;
    reader.set_max(kind.frame_max());
    writer.set_max(kind.frame_max());
    Ok(Connection {
        kind,
        level,
        reader,
        writer,
    })
}

/// The handshake of the accepting end; `serves` decides whether a kind of connection is accepted, and
/// its result is returned. `tokens`: `None` if the other end has proved in another way that it belongs
/// to the cluster.
pub async fn accept<T>(
    env: &Env,
    conn: Conn,
    tokens: Option<&Tokens>,
    serves: impl Fn(ConnKind) -> Result<T, ConnRefusal>,
) -> Result<(Connection, T), HandshakeError> {
    let (read, write) = tokio::io::split(conn);
    let mut reader = FrameReader::new(read, HELLO_MAX);
    let mut writer = FrameWriter::new(write, HELLO_MAX);
    let exchange = async {
        let frame = reader.next().await?.ok_or(HandshakeError::Closed)?;
        if frame.kind != FrameKind::Hello {
            return Err(HandshakeError::OtherProtocol);
        }
        let hello: Hello = codec::decode(env.level, "hello", &frame.payload)?;
        match negotiate(env.level, &hello, tokens)
            .and_then(|level| serves(hello.kind).map(|served| (level, served)))
        {
            Ok((level, served)) => {
                let payload = codec::encode(Level::OLDEST, "welcome", &level.number())?;
                writer
                    .send(&Frame::new(FrameKind::Welcome, 0, payload))
                    .await?;
                Ok((hello.kind, level, served))
            }
            Err(refusal) => {
                let level = common_level(env.level, &hello).unwrap_or(Level::OLDEST);
                let payload = codec::encode(level, "refusal", &refusal)?;
                writer
                    .send(&Frame::new(FrameKind::Refuse, 0, payload))
                    .await?;
                writer.finish().await?;
                Err(HandshakeError::Refused(refusal))
            }
        }
    };
    let (kind, level, served) = timeout(&*env.clock, HANDSHAKE_TIMEOUT, exchange)
        .await
        .map_err(|_| HandshakeError::TimedOut)??;
    reader.set_max(kind.frame_max());
    writer.set_max(kind.frame_max());
    let connection = Connection {
        kind,
        level,
        reader,
        writer,
    };
    Ok((connection, served))
}

/// The newest level that both ends support.
fn negotiate(newest: Level, hello: &Hello, tokens: Option<&Tokens>) -> Result<Level, ConnRefusal> {
    if hello.magic != MAGIC || tokens.is_some_and(|tokens| !tokens.accepts(&hello.token)) {
        return Err(ConnRefusal::OtherCluster);
    }
    let (theirs, ours) = (hello.versions, newest.supported());
    common_level(newest, hello).ok_or(ConnRefusal::Version(ours.0, ours.1, theirs.0, theirs.1))
}

fn common_level(newest: Level, hello: &Hello) -> Option<Level> {
    let (theirs, ours) = (hello.versions, newest.supported());
    let newest = theirs.1.min(ours.1);
    let level = Level::new(newest).ok();
    level.filter(|_| newest >= theirs.0.max(ours.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hello(versions: (u16, u16), token: &[u8]) -> Hello {
        Hello {
            magic: MAGIC,
            kind: ConnKind::Api,
            versions,
            token: ClusterToken(token.to_vec()),
        }
    }

    #[test]
    fn versions_must_overlap_and_tokens_match() {
        let tokens = Tokens::from(ClusterToken(b"secret".to_vec()));
        let ours = Some(&tokens);
        let newer = negotiate(Level::NEWEST, &hello((1, 99), b"secret"), ours);
        assert_eq!(newer, Ok(Level::NEWEST));
        let older = negotiate(Level::NEWEST, &hello((1, 1), b"secret"), ours);
        assert_eq!(older, Ok(Level::OLDEST));
        let refused = negotiate(Level::NEWEST, &hello((98, 99), b"secret"), ours);
        let (oldest, newest) = Level::NEWEST.supported();
        assert_eq!(refused, Err(ConnRefusal::Version(oldest, newest, 98, 99)));
        assert_eq!(
            negotiate(Level::NEWEST, &hello((1, 1), b"secreT"), ours),
            Err(ConnRefusal::OtherCluster)
        );
        assert_eq!(
            negotiate(Level::NEWEST, &hello((1, 1), b""), ours),
            Err(ConnRefusal::OtherCluster)
        );
    }
}
