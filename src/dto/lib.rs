//! The JSON types of Nomad's API: a struct for each request and response.
//!
//! **Owns** the names of keys, the format of times, and which values are `null` or left out.
//! [`convert`] converts domain types to these types.
//!
//! Conventions: fields are in the order of the JSON (by key); an id that is not set is the empty
//! string; a list or map marked [`nullable`] is `null` when empty; a field marked
//! [`is_zero`] is left out when zero. Missing fields are read as zero.

/// Declares structs with the derives and serde attributes that all of them share.
macro_rules! wire {
    ($($(#[$meta:meta])* pub struct $name:ident $(<$param:ident = $default:ty>)? {
        $($body:tt)*
    })*) => {$(
        $(#[$meta])*
        #[derive(Clone, Debug, Default, PartialEq, serde::Serialize, serde::Deserialize)]
        #[serde(default, rename_all = "PascalCase")]
        pub struct $name $(<$param = $default>)? { $($body)* }
    )*};
}

pub mod acl;
pub mod agent;
pub mod alloc;
#[cfg(test)]
mod capture_tests;
pub mod client;
pub mod convert;
pub mod deployment;
pub mod diff;
pub mod doctor;
pub mod eval;
pub mod explain;
pub mod job;
pub mod jobs;
pub mod join_token;
pub mod json;
pub mod misc;
pub mod node;
pub mod operator;
pub mod page;
pub mod quota;
pub mod service;
pub mod sign_in;
pub mod time;
mod unknown_key;
pub mod variable;
pub mod volume;

/// The header in which an agent that speaks TLS names its authority's certificate, a file, to
/// programs on its machine that do not.
pub const AUTHORITY_HEADER: &str = "X-Tumen-Authority";

/// The header that names a part of a successful request which had no effect. It may be repeated.
pub const WARNING_HEADER: &str = "X-Tumen-Warning";

pub use json::read;
pub use time::Rfc3339Time;
pub use unknown_key::UnknownKey;

/// A job inside a response, as clients read it. Servers write a [`job::Job`] instead.
pub type JobJson = serde_json::Value;

/// Serde for a list or map that is `null` when empty.
pub mod nullable {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    /// Writes `null` for the zero value.
    pub fn serialize<T, S>(value: &T, to: S) -> Result<S::Ok, S::Error>
    where
        T: Serialize + Default + PartialEq,
        S: Serializer,
    {
        if *value == T::default() {
            to.serialize_none()
        } else {
            value.serialize(to)
        }
    }

    /// Reads `null` as the zero value.
    pub fn deserialize<'de, T, D>(from: D) -> Result<T, D::Error>
    where
        T: Deserialize<'de> + Default,
        D: Deserializer<'de>,
    {
        Ok(Option::<T>::deserialize(from)?.unwrap_or_default())
    }
}

/// Whether a field has its zero value.
pub fn is_zero<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
