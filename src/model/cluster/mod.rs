//! The agents and nodes of a cluster, and the settings and keys that they share.

pub mod autopilot;
pub mod cores;
pub mod device;
pub mod host_network;
pub mod join_token;
pub mod member;
pub mod member_name;
pub mod node;
pub mod pool;
pub mod replication;
pub mod root_key;
pub mod trust;
pub mod workers;
