//! The errors of this module, one enum per operation, and the conversions from openraft's errors.

use std::{io, path::PathBuf, time::Duration};

use openraft::error::{
    ClientWriteError, Fatal, ForwardReason, ForwardToLeader, InitializeError,
    LinearizableReadError, RaftError,
};

use super::{
    identity::IdentityError,
    log::LogError,
    types::{Peer, ServerId, TypeConfig},
};
use tumen_env::files::atomic_file::AtomicFileError;
use tumen_model::Level;

/// The leader's id and address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leader {
    pub id: ServerId,
    /// Its rpc address.
    pub rpc: String,
}

/// Why Raft did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("could not {what} the Raft directory `{}`", .dir.display())]
    Dir {
        what: &'static str,
        dir: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("the Raft directory `{}` is used by another process", .dir.display())]
    InUse { dir: PathBuf },
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error(transparent)]
    BootstrapPlan(#[from] AtomicFileError),
    #[error(transparent)]
    Log(#[from] LogError),
    #[error("the Raft timers are invalid: {0}")]
    Timers(String),
    #[error("could not recover the Raft state: {0}")]
    Recover(String),
}

/// Why a command was not applied, or may not have been.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Not applied: send the command to the leader.
    #[error("this server is not the leader")]
    NotLeader { hint: Option<Leader> },
    /// Leadership was lost before the command was committed: it may be applied or not. Repeat it
    /// only with the same request id.
    #[error("leadership was lost; whether the command was applied is unknown")]
    Unknown,
    #[error("a command of {bytes} bytes is too large: {max} are allowed")]
    TooLarge { bytes: usize, max: usize },
    #[error("the command cannot be encoded: {0}")]
    Encode(String),
    /// Some servers do not have everything in the command yet.
    #[error("not all servers support format level {0} yet")]
    NeedsLevel(Level),
    /// The disk failed and this server has left Raft. The command may have reached other servers.
    #[error("{0}")]
    Storage(String),
    #[error("Raft is shut down on this server")]
    Stopped,
}

/// Why a linearizable read failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    #[error("this server is not the leader")]
    NotLeader { hint: Option<Leader> },
    #[error("a majority of servers did not respond")]
    NoQuorum,
    #[error("{0}")]
    Storage(String),
    #[error("Raft is shut down on this server")]
    Stopped,
}

/// Why the membership was not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    #[error("this server is not the leader")]
    NotLeader { hint: Option<Leader> },
    #[error("the cluster already has members")]
    Initialized,
    #[error("the change is not possible now: {0}")]
    Refused(String),
    #[error("leadership was lost; whether the change was made is unknown")]
    Unknown,
    #[error("the Raft log of this server has failed: {0}")]
    Storage(String),
    #[error("Raft is shut down on this server")]
    Stopped,
}

/// Why leadership was not transferred.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    #[error("this server is not the leader")]
    NotLeader,
    #[error("there is no other voter to transfer leadership to")]
    NoOtherVoter,
    #[error("server {0} is not a voter")]
    NotVoter(ServerId),
    #[error("the other server did not take over within {0:?}")]
    TimedOut(Duration),
    #[error("Raft is shut down on this server")]
    Stopped,
}

fn hint(forward: ForwardToLeader<TypeConfig>) -> Option<Leader> {
    let node: Option<Peer> = forward.leader_node;
    forward
        .leader_id
        .zip(node)
        .map(|(id, peer)| Leader { id, rpc: peer.rpc })
}

/// Why openraft did not carry out a write.
pub(super) enum WriteFailure {
    /// No quorum has confirmed the leader yet, or not recently. For a few milliseconds after each
    /// election this is normal: try again.
    Lease,
    Other(ProposeError),
}

impl From<ClientWriteError<TypeConfig>> for WriteFailure {
    fn from(error: ClientWriteError<TypeConfig>) -> Self {
        match error {
            ClientWriteError::ForwardToLeader(forward) => match forward.reason {
                ForwardReason::LeaseExpired => Self::Lease,
                _ => Self::Other(ProposeError::NotLeader {
                    hint: hint(forward),
                }),
            },
            ClientWriteError::LogEntryDiscarded(_) => Self::Other(ProposeError::Unknown),
            // Only membership changes are refused with these.
            other @ (ClientWriteError::ChangeMembershipError(_)
            | ClientWriteError::PreconditionFailed(_)) => {
                Self::Other(ProposeError::Encode(other.to_string()))
            }
        }
    }
}

impl From<Fatal<TypeConfig>> for WriteFailure {
    fn from(fatal: Fatal<TypeConfig>) -> Self {
        Self::Other(match fatal {
            Fatal::StorageError(e) => ProposeError::Storage(e.to_string()),
            Fatal::Panicked => ProposeError::Storage("openraft panicked".to_owned()),
            Fatal::Stopped => ProposeError::Stopped,
        })
    }
}

impl From<RaftError<TypeConfig, ClientWriteError<TypeConfig>>> for WriteFailure {
    fn from(error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> Self {
        match error {
            RaftError::APIError(e) => e.into(),
            RaftError::Fatal(fatal) => fatal.into(),
        }
    }
}

impl From<RaftError<TypeConfig, LinearizableReadError<TypeConfig>>> for ReadError {
    fn from(error: RaftError<TypeConfig, LinearizableReadError<TypeConfig>>) -> Self {
        match error {
            RaftError::APIError(LinearizableReadError::ForwardToLeader(forward)) => {
                Self::NotLeader {
                    hint: hint(forward),
                }
            }
            RaftError::APIError(LinearizableReadError::QuorumNotEnough(_)) => Self::NoQuorum,
            RaftError::Fatal(Fatal::Stopped) => Self::Stopped,
            RaftError::Fatal(fatal) => Self::Storage(fatal.to_string()),
        }
    }
}

impl From<RaftError<TypeConfig, ClientWriteError<TypeConfig>>> for MembershipError {
    fn from(error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> Self {
        match error {
            RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => Self::NotLeader {
                hint: hint(forward),
            },
            RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) => Self::Unknown,
            RaftError::APIError(other) => Self::Refused(other.to_string()),
            RaftError::Fatal(Fatal::Stopped) => Self::Stopped,
            RaftError::Fatal(fatal) => Self::Storage(fatal.to_string()),
        }
    }
}

impl From<RaftError<TypeConfig, InitializeError<TypeConfig>>> for MembershipError {
    fn from(error: RaftError<TypeConfig, InitializeError<TypeConfig>>) -> Self {
        match error {
            RaftError::APIError(InitializeError::NotAllowed(_)) => Self::Initialized,
            RaftError::APIError(e @ InitializeError::NotInMembers(_)) => {
                Self::Refused(e.to_string())
            }
            RaftError::Fatal(Fatal::Stopped) => Self::Stopped,
            RaftError::Fatal(fatal) => Self::Storage(fatal.to_string()),
        }
    }
}
