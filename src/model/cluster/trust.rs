//! What the agents of a secure cluster trust: authorities, gossip keys, and which agents were removed.
//!
//! The cluster keeps it in variables. Their paths tell every agent what to trust; their values are
//! secrets, which only servers read. An agent whose own certificates and keys differ asks a server for
//! new ones.

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::join_token;
use super::member_name::REMOVED;

/// The directory of the authorities, each with its key: [`id`] of the certificate. The newest one issues
/// certificates, all are trusted.
pub const AUTHORITIES: &str = "nomad/secure/authorities/";
/// The directory of the keys that encrypt the gossip: [`id`] of the key. The one that was written first is in use, all are
/// installed.
pub const GOSSIP_KEYS: &str = "nomad/secure/gossip-keys/";
/// The directory of the valid certificates: the id of the authority, then the name of the member.
pub const CERTIFICATES: &str = "nomad/secure/certificates/";
/// The directory of what the leader is to do: [`Order::path`].
pub const ORDERS: &str = "nomad/secure/orders/";
/// The variable with the name of the server that makes the authority of an open cluster.
pub const FIRST_SERVER: &str = "nomad/secure/first-server";

/// Everything that the cluster stores for itself.
const ALL: &str = "nomad/secure/";

/// Something that the leader replaces, also if it is interrupted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    Authority,
    GossipKey,
}

impl Order {
    pub fn path(self) -> String {
        let name = match self {
            Self::Authority => "authority",
            Self::GossipKey => "gossip-key",
        };
        format!("{ORDERS}{name}")
    }
}

/// What agents trust. Empty lists say nothing: the cluster has not stored any yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trust {
    /// The names of removed members, or the ids of the join tokens of several.
    pub removed: Vec<String>,
    /// The authorities, the newest first.
    pub authorities: Vec<String>,
    /// The keys of the gossip, the one in use first.
    pub gossip_keys: Vec<String>,
}

/// The name of a certificate or key, which reveals nothing about it.
pub fn id(bytes: &[u8]) -> String {
    let hash = Sha256::digest(bytes);
    hash[..8].iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Whether the variable belongs to the cluster itself: only managers may change or read it.
pub fn is_internal(path: &str) -> bool {
    [ALL, REMOVED, join_token::DIRECTORY]
        .iter()
        .any(|dir| path.starts_with(dir) || path == dir.trim_end_matches('/'))
}

/// Whether nobody but the servers themselves may read the variable.
pub fn is_secret(path: &str) -> bool {
    path.starts_with(AUTHORITIES) || path.starts_with(GOSSIP_KEYS)
}

/// Whether lists leave the variable out unless they are for these.
pub fn is_hidden(path: &str, prefix: &str) -> bool {
    path.starts_with(ALL) && !prefix.starts_with(ALL)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_of_the_cluster_are_not_those_of_users() {
        for path in [
            "nomad/join-tokens/0a",
            "nomad/removed-agents/x",
            "nomad/secure/authorities/1",
            "nomad/secure",
            &Order::GossipKey.path(),
        ] {
            assert!(is_internal(path), "{path}");
            crate::variable::check_path(path).unwrap();
        }
        for path in ["nomad/jobs/web", "nomad/securex", "secure/authorities/1"] {
            assert!(!is_internal(path) && !is_secret(path), "{path}");
        }
        assert!(is_secret(&format!("{AUTHORITIES}1")) && !is_secret(&format!("{CERTIFICATES}1")));
        assert!(is_hidden("nomad/secure/orders/x", "") && !is_hidden("nomad/jobs", ""));
        assert!(!is_hidden("nomad/secure/orders/x", ORDERS));
    }
}
