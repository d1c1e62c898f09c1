//! What one agent finds when it probes the ports of another, for `tumen doctor`.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

/// The addresses that an agent advertises to the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentPorts {
    pub rpc: SocketAddr,
    pub serf: SocketAddr,
}

/// The outcome of a new connection to a port. Append only.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Probe {
    Open,
    /// The machine says that nothing listens.
    Refused,
    /// No answer, or no route.
    Blocked,
    /// Something listens, but the agents did not get along.
    Failed(String),
}

/// The largest IP packets of a probe over UDP, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PacketSizes {
    /// The MTU of the sender's interface.
    pub sent: u16,
    /// `None`: not even a small one was answered.
    pub arrived: Option<u16>,
}

/// The probes in one direction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reach {
    pub rpc: Probe,
    pub serf: Probe,
    /// `None`: the other agent is too old to answer.
    pub udp: Option<PacketSizes>,
    /// The name of the sender's interface.
    pub interface: String,
    /// What manages the sender's firewall.
    pub firewall: Firewall,
}

/// The program that manages the firewall of a machine. Append only.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Firewall {
    Unknown,
    Ufw,
    Firewalld,
}
