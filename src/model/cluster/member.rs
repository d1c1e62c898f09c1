//! Members: the agents in the gossip pool.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

/// What an agent announces about itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberRecord {
    /// The agent's id: the server id in the Raft directory, or the node id of a client.
    pub id: uuid::Uuid,
    pub name: String,
    pub region: String,
    pub datacenter: String,
    /// Set on servers.
    pub server: Option<ServerRole>,
    /// Whether it runs allocations.
    pub client: bool,
    pub http_addr: SocketAddr,
    pub rpc_addr: SocketAddr,
    pub serf_addr: SocketAddr,
    /// The program's version.
    pub build: String,
    pub revision: String,
    /// The oldest and newest protocol version that it supports.
    pub protocol: (u16, u16),
    /// Incremented with every change of the record, so that the newest one wins.
    pub version: u64,
}

impl MemberRecord {
    /// `<name>.<region>`, which is unique among the servers of all regions.
    pub fn full_name(&self) -> String {
        format!("{}.{}", self.name, self.region)
    }
}

/// The part of a record that only servers have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerRole {
    /// Its `bootstrap_expect`; 0: not set.
    pub expect: u32,
    /// The id of its cluster; `None` until it has bootstrapped or joined one.
    pub cluster: Option<uuid::Uuid>,
}

/// The status of a member in the gossip pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum MemberStatus {
    Alive,
    Leaving,
    Left,
    Failed,
}

impl MemberStatus {
    pub const ALL: [Self; 4] = [Self::Alive, Self::Leaving, Self::Left, Self::Failed];

    /// The name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Alive => "alive",
            Self::Leaving => "leaving",
            Self::Left => "left",
            Self::Failed => "failed",
        }
    }
}

/// A member's record with its status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub record: MemberRecord,
    pub status: MemberStatus,
}

/// All known members by id.
pub type Members = BTreeMap<uuid::Uuid, Member>;
