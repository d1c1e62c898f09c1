//! Variables and root keys.

use std::collections::BTreeMap;

use super::is_zero;
use super::time::DurationString;

wire! {
    /// A variable. Lists do not contain its items.
    pub struct Variable {
        pub create_index: u64,
        pub create_time: i64,
        #[serde(skip_serializing_if = "Option::is_none")]
        pub items: Option<BTreeMap<String, String>>,
        #[serde(skip_serializing_if = "Option::is_none")]
        pub lock: Option<VariableLock>,
        pub modify_index: u64,
        pub modify_time: i64,
        pub namespace: String,
        pub path: String,
    }

    /// The lock on a variable.
    pub struct VariableLock {
        #[serde(rename = "TTL")]
        pub ttl: DurationString,
        pub lock_delay: DurationString,
        #[serde(rename = "ID")]
        pub id: String,
    }

    /// What the cluster knows about a root key.
    pub struct RootKeyMeta {
        pub algorithm: String,
        pub create_index: u64,
        pub create_time: i64,
        #[serde(rename = "KeyID")]
        pub key_id: String,
        /// Whether no server has the key itself.
        #[serde(skip_serializing_if = "is_zero")]
        pub missing: bool,
        pub modify_index: u64,
        pub publish_time: i64,
        /// `active`, `inactive`, `rekeying` or `prepublished`
        pub state: String,
    }

    /// `PUT /v1/operator/keyring/rotate`
    pub struct KeyringRotateResponse {
        pub index: u64,
        pub key: RootKeyMeta,
    }
}
