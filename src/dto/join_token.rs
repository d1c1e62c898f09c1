//! Join tokens of secure clusters.

use super::is_zero;
use super::time::{DurationString, Rfc3339Time};

wire! {
    /// `PUT /v1/operator/join-token`
    pub struct JoinTokenRequest {
        /// `client` or `server`
        pub role: String,
        #[serde(rename = "TTL")]
        pub ttl: DurationString,
        pub uses: u32,
    }

    /// A join token.
    pub struct JoinToken {
        pub expiration_time: Rfc3339Time,
        #[serde(rename = "ID")]
        pub id: String,
        /// `client` or `server`
        pub role: String,
        /// What a new agent needs. Only the response to its creation contains it.
        #[serde(skip_serializing_if = "is_zero")]
        pub token: String,
        /// How many agents may still join with it.
        pub uses: u32,
    }
}
