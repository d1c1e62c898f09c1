//! What all regions have in common, if access is controlled: the authoritative region writes it, and the
//! others keep a copy.

use serde::{Deserialize, Serialize};

use super::pool::NodePool;
use crate::acl::sign_in::{AuthMethod, BindingRule};
use crate::acl::{AclPolicy, AclRole, AclToken};
use crate::namespace::NamespaceSpec;

/// Replicated objects, with their secrets. Their indexes are 0: each region has its own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replicated {
    /// Only global ones.
    pub tokens: Vec<AclToken>,
    pub policies: Vec<AclPolicy>,
    pub roles: Vec<AclRole>,
    pub auth_methods: Vec<AuthMethod>,
    pub binding_rules: Vec<BindingRule>,
    pub namespaces: Vec<NamespaceSpec>,
    pub pools: Vec<NodePool>,
}
