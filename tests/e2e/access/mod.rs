//! Who may do what: ACLs, identities, single sign-on, namespaces, quotas and the audit log.

mod acl;
mod audit;
mod identities;
mod namespaces;
mod quotas;
mod single_sign_on;
