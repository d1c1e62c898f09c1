//! Permits: how one agent proves to another that the caller of a request has the right to it.
//!
//! The caller's token is never passed on, since root on the receiving machine could keep it. The
//! sender shows it to the servers, which issue a permit for one right on one agent. The receiver has
//! the servers verify that permit.

use std::fmt;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::access::{Access, Capability};
use crate::{AllocId, Timestamp};

/// What a permit is for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PermitScope {
    /// The advertised rpc address of the agent that receives the request.
    pub agent: SocketAddr,
    pub right: AgentRight,
}

/// The right that a request to an agent needs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AgentRight {
    Access(Access),
    /// A capability in the namespaces of these allocations.
    Allocs(Vec<AllocId>, Capability),
    /// To run a command in this task.
    Exec(AllocId, String),
    /// To read an ephemeral disk: with `read-fs`, or as the node to which it migrates.
    EphemeralDisk(AllocId),
    /// To delete the host volume with this id.
    DeleteVolume(Uuid),
}

/// The servers' word that somebody has the right of a [`PermitScope`].
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Permit {
    /// The root key that has made `code`.
    pub key: Uuid,
    pub expires: Timestamp,
    /// The HMAC of the scope and the expiry.
    pub code: [u8; 32],
}

impl fmt::Debug for Permit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Permit")
    }
}
