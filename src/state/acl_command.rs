//! The part of commands that changes tokens, policies and roles.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use tumen_model::Index;
use tumen_model::acl::access::Secret;
use tumen_model::acl::sign_in::{AuthMethod, BindingRule};
use tumen_model::acl::{AclPolicy, AclRole, AclToken, OneTimeToken};
use tumen_model::level::VariantSince;

/// A change of access control. Objects without a create index are new.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AclChange {
    /// Stores the first management token. It can be done again if `reset` is the index of the last
    /// time.
    Bootstrap {
        token: AclToken,
        reset: Index,
    },
    PutToken(AclToken),
    PutPolicy(AclPolicy),
    PutRole(AclRole),
    PutOneTimeToken(OneTimeToken),
    /// Removes a one-time token, which must exist.
    TakeOneTimeToken(Secret),
    /// Removes objects. They need not exist.
    Delete(AclGarbage),
    PutAuthMethod(Box<AuthMethod>),
    PutBindingRule(BindingRule),
    SetEnabled(#[serde(with = "VariantSince::<6>")] bool),
    /// Replaces objects by the same ones with newly encrypted secrets, unless they have changed.
    Reseal {
        #[serde(with = "VariantSince::<6>")]
        tokens: Vec<AclToken>,
        methods: Vec<AuthMethod>,
    },
}

/// Objects to remove.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclGarbage {
    pub tokens: Vec<Uuid>,
    pub policies: Vec<String>,
    pub roles: Vec<Uuid>,
    pub one_time: Vec<Secret>,
    pub auth_methods: Vec<String>,
    pub binding_rules: Vec<Uuid>,
}
