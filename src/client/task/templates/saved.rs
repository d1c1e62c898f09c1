//! What a task's process has seen of its rendered files, for the next run of the agent.

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// Digests of a file and of what it was rendered from. Not their text: it may be secret.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SavedFile {
    /// Of the template and of everything that it read. Some functions give another text each time.
    pub(super) inputs: [u8; 32],
    pub(super) text: [u8; 32],
    /// For the same random values again.
    pub(super) seed: [u8; 32],
}

pub(super) fn digest(bytes: impl AsRef<[u8]>) -> [u8; 32] {
    Sha256::digest(bytes).into()
}
