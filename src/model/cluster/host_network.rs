//! Host networks: addresses of a node on which jobs can publish ports by name.

use serde::{Deserialize, Serialize};

/// An address that a node offers: `host_network` in the agent's configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostNetwork {
    pub address: String,
    /// The interface that has the address.
    pub interface: String,
    /// The addresses that the operator allowed, such as `10.0.0.0/8`; empty: all of the interface.
    pub cidr: String,
    /// Ports of the address that no job gets.
    pub reserved_ports: Vec<u16>,
}
