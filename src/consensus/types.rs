//! The types that openraft is instantiated with.

use std::{fmt, io, sync::Arc};

use bytes::Bytes;
use openraft_rt::deterministic_rng::DeterministicRng;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use tumen_model::level::{DecodeError, EncodeError};
use tumen_state::{Applied, Command};

/// The id of a server, for the life of its Raft directory. A server whose directory was wiped gets
/// a new one.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ServerId(pub Uuid);

impl fmt::Display for ServerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for ServerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// openraft's storage test suite numbers its servers.
#[cfg(test)]
impl From<u64> for ServerId {
    fn from(n: u64) -> Self {
        Self(Uuid::from_u128(n.into()))
    }
}

/// A server as the Raft membership stores it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    pub name: String,
    /// Its rpc address when it joined. The gossip knows the current one.
    pub rpc: String,
    pub build: String,
}

/// A command with its encoding, which is made once by the proposer and used for every disk and
/// every connection.
#[derive(Clone)]
pub(super) struct Proposal(Arc<Parts>);

struct Parts {
    /// `None` once it is applied: the log's cache keeps proposals for long, and a command takes
    /// several times the memory of its encoding.
    command: Mutex<Option<Command>>,
    bytes: Bytes,
}

impl Proposal {
    pub(super) fn new(command: Command) -> Result<Self, EncodeError> {
        let mut bytes = command.encode()?;
        // The log's cache keeps them for long.
        bytes.shrink_to_fit();
        let bytes = Bytes::from(bytes);
        // The leader applies `command`, the other servers apply what they decode.
        let decoded = || Command::decode(&bytes).ok();
        debug_assert!(decoded().is_none_or(|decoded| decoded == command));
        Ok(Self::from_parts(command, bytes))
    }

    fn from_parts(command: Command, bytes: Bytes) -> Self {
        let command = Mutex::new(Some(command));
        Self(Arc::new(Parts { command, bytes }))
    }

    /// Returns the command to apply.
    pub(super) fn take_command(&self) -> io::Result<Command> {
        let command = self.0.command.lock().take();
        let decode = || Command::decode(self.bytes());
        command
            .map_or_else(decode, Ok)
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    }

    pub(super) fn bytes(&self) -> &Bytes {
        &self.0.bytes
    }
}

impl TryFrom<Bytes> for Proposal {
    type Error = DecodeError;

    fn try_from(bytes: Bytes) -> Result<Self, DecodeError> {
        Ok(Self::from_parts(Command::decode(&bytes)?, bytes))
    }
}

impl fmt::Debug for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "command of {} bytes", self.bytes().len())
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The result of applying an entry; `None` for entries without a command.
pub(super) type Response = Option<Applied>;

/// openraft's runtime. The seed of its random numbers (election timeouts) is drawn from
/// [`Entropy`](tumen_env::Entropy) when the server starts.
pub(super) type Runtime = DeterministicRng<super::runtime::Tokio>;

mod config {
    use super::{Peer, Proposal, Response, Runtime, ServerId};

    openraft::declare_raft_types!(
        pub(crate) TypeConfig:
            D = Proposal,
            R = Response,
            NodeId = ServerId,
            Node = Peer,
            AsyncRuntime = Runtime,
    );
}

pub(super) use config::TypeConfig;

pub(super) type LeaderId = openraft::alias::LeaderIdOf<TypeConfig>;
pub(super) type LogId = openraft::alias::LogIdOf<TypeConfig>;
pub(super) type Vote = openraft::alias::VoteOf<TypeConfig>;
pub(super) type Entry = openraft::alias::EntryOf<TypeConfig>;
pub(super) type Payload = openraft::alias::PayloadOf<TypeConfig>;
pub(super) type Membership = openraft::Membership<ServerId, Peer>;
pub(super) type StoredMembership = openraft::alias::StoredMembershipOf<TypeConfig>;
pub(super) type SnapshotMeta = openraft::alias::SnapshotMetaOf<TypeConfig>;
pub(super) type Raft = openraft::Raft<TypeConfig, super::state_machine::StateMachine>;
