//! Identities of workloads: signed tokens by which other programs know a task.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::job::template::ChangeMode;
use crate::{AllocId, NodeId, Timestamp};

/// The name of the identity that every task has.
pub const DEFAULT: &str = "default";
/// The audience of the default identity.
pub const AUDIENCE: &str = "nomadproject.io";

/// The environment variable of an agent with the token that introduces its node.
pub const INTRO_TOKEN: &str = "NOMAD_CLIENT_INTRO_TOKEN";

/// An `identity` block of a task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    pub name: String,
    /// Who is to accept the token.
    pub audience: Vec<String>,
    /// How long a token is valid; zero: as long as its key exists.
    pub ttl: Duration,
    /// Whether the task has the token in its environment.
    pub env: bool,
    /// Whether the task has the token in a file.
    pub file: bool,
    /// The path of the file; empty: in `secrets/`.
    pub filepath: String,
    /// What happens to the running task when the token is replaced.
    pub change_mode: ChangeMode,
    /// For [`ChangeMode::Signal`].
    pub change_signal: String,
    /// The optional claims of its namespace that the token has.
    pub extra_claims: Vec<String>,
}

impl Identity {
    pub fn is_default(&self) -> bool {
        self.name == DEFAULT
    }

    /// The environment variable with the token.
    pub fn variable(&self) -> String {
        if self.is_default() {
            return "NOMAD_TOKEN".to_string();
        }
        format!("NOMAD_TOKEN_{}", self.name.replace('-', "_"))
    }

    /// The path of the file with the token, relative to the task's directory.
    pub fn path(&self) -> String {
        match (self.filepath.as_str(), self.is_default()) {
            ("", true) => "secrets/nomad_token".to_string(),
            ("", false) => format!("secrets/nomad_{}.jwt", self.name),
            (path, _) => path.to_string(),
        }
    }
}

/// A client asks for the token of a task that it runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenRequest {
    pub node: NodeId,
    pub secret: Uuid,
    pub alloc: AllocId,
    pub task: String,
    /// The name of the identity.
    pub identity: String,
}

/// Asks for a token with which a new node may register.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IntroductionRequest {
    /// Zero: the default of the servers.
    pub ttl: Duration,
    /// Empty: any.
    pub node_name: String,
    pub node_pool: String,
}

/// A signed token (JWT).
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    pub text: String,
    /// When there is a newer one.
    pub renew_at: Timestamp,
}

impl std::fmt::Debug for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Token(renew at {:?})", self.renew_at)
    }
}

/// What verifies the signatures of tokens.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublicKey {
    pub id: Uuid,
    pub algorithm: KeyAlgorithm,
}

/// A public key by its kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyAlgorithm {
    Ed25519([u8; 32]),
    /// Both numbers begin with the highest byte.
    Rsa {
        modulus: Vec<u8>,
        exponent: Vec<u8>,
    },
}

/// What other programs need to verify tokens.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublicKeys {
    /// The address at which they find the keys; empty: none is configured.
    pub issuer: String,
    pub keys: Vec<PublicKey>,
}
