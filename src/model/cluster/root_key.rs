//! Root keys, which encrypt the variables in the replicated state.
//!
//! The state contains only [`RootKeyMeta`]. The keys themselves are files on the servers.

use std::fmt;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{Index, Timestamp};

/// A root key: encrypts variables, and signs the identities of workloads.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RootKey {
    pub id: Uuid,
    /// For AES-256-GCM.
    pub secret: [u8; 32],
    /// The RSA key that signs (PKCS#8). Empty: an Ed25519 key signs, which is derived from
    /// the secret.
    pub rsa: Vec<u8>,
}

impl fmt::Debug for RootKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RootKey({})", self.id)
    }
}

/// What the cluster knows about a root key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RootKeyMeta {
    pub id: Uuid,
    pub state: RootKeyState,
    pub create_time: Timestamp,
    /// When a [prepublished](RootKeyState::Prepublished) key becomes active.
    pub publish_time: Timestamp,
    pub create_index: Index,
    pub modify_index: Index,
}

/// A root key, and whether the cluster still has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RootKeyInfo {
    pub meta: RootKeyMeta,
    /// Whether no server that responds has the key itself.
    pub missing: bool,
}

/// How a root key is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RootKeyState {
    /// Encrypts everything that is written. At most one key is active.
    Active,
    /// Only decrypts.
    Inactive,
    /// Only decrypts, until everything is encrypted with the active key.
    Rekeying,
    /// Becomes active at its publish time.
    Prepublished,
}

impl RootKeyState {
    /// The name in Nomad's API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Inactive => "inactive",
            Self::Rekeying => "rekeying",
            Self::Prepublished => "prepublished",
        }
    }
}
