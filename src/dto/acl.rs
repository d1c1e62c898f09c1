//! Tokens, policies and roles.

use std::time::Duration;

use serde::{Deserialize, Deserializer, Serializer};

use super::time::{DurationString, Rfc3339Time};
use super::{is_zero, nullable};

/// The description of the policy that permits requests without a token until `tumen operator secure`
/// has turned an open cluster into a secure one, and deletes it.
pub const OPEN_POLICY: &str = "until `tumen operator secure` is complete";

wire! {
    /// A token. Lists do not contain its secret.
    pub struct AclToken {
        #[serde(rename = "ExpirationTTL", with = "ttl", skip_serializing_if = "Option::is_none")]
        pub expiration_ttl: Option<Duration>,
        #[serde(rename = "AccessorID")]
        pub accessor_id: String,
        #[serde(rename = "SecretID", skip_serializing_if = "Option::is_none")]
        pub secret_id: Option<String>,
        pub name: String,
        /// `client` or `management`
        #[serde(rename = "Type")]
        pub kind: String,
        #[serde(with = "nullable")]
        pub policies: Vec<String>,
        #[serde(with = "nullable")]
        pub roles: Vec<AclTokenRole>,
        pub global: bool,
        pub hash: Option<String>,
        pub create_time: Rfc3339Time,
        pub expiration_time: Option<Rfc3339Time>,
        pub create_index: u64,
        pub modify_index: u64,
    }

    /// Asks for a token with which a new node may register.
    pub struct IntroductionRequest {
        pub node_name: String,
        pub node_pool: String,
        #[serde(rename = "TTL")]
        pub ttl: DurationString,
    }

    pub struct IntroductionResponse {
        #[serde(rename = "JWT")]
        pub jwt: String,
    }

    /// A role of a token.
    pub struct AclTokenRole {
        #[serde(rename = "ID")]
        pub id: String,
        pub name: String,
    }

    /// A policy. Lists do not contain its rules.
    pub struct AclPolicy {
        pub create_index: u64,
        pub description: String,
        pub hash: Option<String>,
        #[serde(rename = "JobACL")]
        pub job_acl: Option<JobAcl>,
        pub modify_index: u64,
        pub name: String,
        #[serde(skip_serializing_if = "is_zero")]
        pub rules: String,
        #[serde(rename = "RulesJSON", skip_serializing_if = "Option::is_none")]
        pub rules_json: Option<RulesJson>,
    }

    /// The tasks that have a policy without a token.
    pub struct JobAcl {
        pub group: String,
        #[serde(rename = "JobID")]
        pub job_id: String,
        pub namespace: String,
        pub task: String,
    }

    /// The rules of a policy.
    pub struct RulesJson {
        pub agent: Option<Grade>,
        #[serde(rename = "ExtraKeysHCL")]
        pub extra_keys_hcl: Option<Vec<String>>,
        #[serde(with = "nullable")]
        pub host_volumes: Vec<Rule>,
        #[serde(with = "nullable")]
        pub namespaces: Vec<NamespaceRule>,
        pub node: Option<Grade>,
        #[serde(with = "nullable")]
        pub node_pools: Vec<Rule>,
        pub operator: Option<Grade>,
        pub plugin: Option<Grade>,
        pub quota: Option<Grade>,
        pub raw: String,
        pub sentinel: Option<Grade>,
    }

    /// `policy` of a rule without a label.
    pub struct Grade {
        pub policy: String,
    }

    /// A rule with a label.
    pub struct Rule {
        #[serde(with = "nullable")]
        pub capabilities: Vec<String>,
        pub name: String,
        pub policy: String,
    }

    /// The rule for a namespace.
    pub struct NamespaceRule {
        #[serde(with = "nullable")]
        pub capabilities: Vec<String>,
        pub name: String,
        pub policy: String,
        pub variables: Option<VariablesRule>,
    }

    /// The rules for the variables of a namespace.
    pub struct VariablesRule {
        pub paths: Vec<PathRule>,
    }

    /// The rule for the variables at a path.
    pub struct PathRule {
        pub capabilities: Vec<String>,
        pub path_spec: String,
    }

    /// A role.
    pub struct AclRole {
        pub create_index: u64,
        pub description: String,
        pub hash: Option<String>,
        #[serde(rename = "ID")]
        pub id: String,
        pub modify_index: u64,
        pub name: String,
        #[serde(with = "nullable")]
        pub policies: Vec<AclRolePolicy>,
    }

    /// A policy of a role.
    pub struct AclRolePolicy {
        pub name: String,
    }

    /// `PUT /v1/acl/bootstrap`
    pub struct BootstrapRequest {
        pub bootstrap_secret: String,
    }

    /// A secret that can be exchanged once.
    pub struct OneTimeToken {
        #[serde(rename = "AccessorID")]
        pub accessor_id: String,
        pub create_index: u64,
        pub expires_at: Rfc3339Time,
        pub modify_index: u64,
        #[serde(rename = "OneTimeSecretID")]
        pub one_time_secret_id: String,
    }

    /// `PUT /v1/acl/token/onetime`
    pub struct OneTimeTokenResponse {
        pub index: u64,
        pub one_time_token: OneTimeToken,
    }

    /// `PUT /v1/acl/token/onetime/exchange`
    pub struct ExchangeRequest {
        #[serde(rename = "OneTimeSecretID")]
        pub one_time_secret_id: String,
    }

    /// Its response.
    pub struct ExchangeResponse {
        pub index: u64,
        pub token: AclToken,
    }
}

/// A duration that is an empty string when it is zero.
mod ttl {
    use super::*;

    pub(super) fn serialize<S: Serializer>(
        value: &Option<Duration>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        match value.filter(|ttl| !ttl.is_zero()) {
            Some(ttl) => to.collect_str(&DurationString(ttl)),
            None => to.serialize_str(""),
        }
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Option<Duration>, D::Error> {
        Ok(Option::<DurationString>::deserialize(from)?.map(|ttl| ttl.0))
    }
}
