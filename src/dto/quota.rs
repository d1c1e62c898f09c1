//! Quotas.

use std::collections::BTreeMap;

use super::{is_zero, nullable};

wire! {
    /// A quota.
    pub struct QuotaSpec {
        pub create_index: u64,
        pub description: String,
        #[serde(with = "nullable")]
        pub limits: Vec<QuotaLimit>,
        pub modify_index: u64,
        pub name: String,
    }

    /// The limits in one region, or what is used of them.
    pub struct QuotaLimit {
        /// Identifies the limit in a [`QuotaUsage`].
        pub hash: String,
        pub region: String,
        pub region_limit: QuotaResources,
        pub variables_limit: Option<i64>,
    }

    /// Amounts. In limits, 0 is no limit, and less than 0 permits nothing.
    pub struct QuotaResources {
        #[serde(rename = "CPU")]
        pub cpu: i64,
        #[serde(skip_serializing_if = "is_zero")]
        pub cores: i64,
        /// The number of allocations. Nomad's quotas do not have it.
        pub count: i64,
        #[serde(skip_serializing_if = "is_zero", with = "nullable")]
        pub devices: Vec<serde_json::Value>,
        #[serde(rename = "MemoryMB")]
        pub memory_mb: i64,
        #[serde(rename = "MemoryMaxMB", skip_serializing_if = "is_zero")]
        pub memory_max_mb: i64,
        #[serde(skip_serializing_if = "Option::is_none")]
        pub storage: Option<serde_json::Value>,
    }

    /// What the namespaces of a quota use.
    pub struct QuotaUsage {
        pub create_index: u64,
        pub modify_index: u64,
        pub name: String,
        /// By the hash of the limit.
        #[serde(deserialize_with = "nullable::deserialize")]
        pub used: BTreeMap<String, QuotaLimit>,
    }
}
