//! Servers that stand in for other systems, on loopback ports.

pub mod oidc;
pub mod relay;
pub mod vault;
pub mod zone;
