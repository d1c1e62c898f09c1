//! The access of tasks to Vault.

use serde::{Deserialize, Serialize};

use super::template::ChangeMode;

/// The name of the cluster that `vault` blocks mean unless they name another one.
pub const DEFAULT_CLUSTER: &str = "default";
/// Who accepts the identities with which tasks log in, unless it is configured.
pub const AUDIENCE: &str = "vault.io";

/// A `vault` block of a task. Where the agent does not use Vault, it has no effect.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VaultAccess {
    /// Empty: that of the agent's configuration.
    pub role: String,
    pub cluster: String,
    /// Empty: that of the agent's configuration.
    pub namespace: String,
    /// Only shown: the role decides.
    pub policies: Vec<String>,
    /// Whether the task has the token in its environment.
    pub env: bool,
    /// Whether the task has no file with the token.
    pub disable_file: bool,
    /// What happens to the running task when it gets another token.
    pub change_mode: ChangeMode,
    /// For [`ChangeMode::Signal`].
    pub change_signal: String,
    /// Whether the token is not renewed.
    pub allow_token_expiration: bool,
}

impl VaultAccess {
    /// The name of the identity with which the task logs in.
    pub fn identity(&self) -> String {
        format!("vault_{}", self.cluster)
    }
}
