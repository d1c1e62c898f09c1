//! Access control: the language of policies, and decisions by them.
//!
//! A [`Policy`](policy::Policy) is parsed from HCL or JSON. An [`Acl`] is what several policies
//! permit together. It answers whether an [`Access`](tumen_model::Access) is permitted; `server`
//! asks it for every request.
//!
//! [`jwt`], [`jwk`] and [`claims`] verify the tokens of identity providers, with which users sign
//! in, and [`assertion`] proves to a provider who this cluster is.

mod acl;
pub mod assertion;
pub mod claims;
pub mod jwk;
pub mod jwt;
pub mod name_template;
pub mod policy;
mod rules;
mod syntax;
#[doc(hidden)]
pub mod testing;
#[cfg(test)]
mod tests;

pub use acl::{Acl, Workload};
