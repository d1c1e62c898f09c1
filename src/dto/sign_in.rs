//! Auth methods, binding rules, and requests to sign in.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::nullable;
use super::time::{DurationString, Rfc3339Time, nanos};
use tumen_model::text::duration;

wire! {
    /// An auth method.
    pub struct AuthMethod {
        #[serde(rename = "MaxTokenTTL")]
        pub max_token_ttl: DurationString,
        pub name: String,
        /// `JWT` or `OIDC`
        #[serde(rename = "Type")]
        pub kind: String,
        /// `local` or `global`
        pub token_locality: String,
        pub token_name_format: String,
        pub default: bool,
        pub config: Option<AuthMethodConfig>,
        pub create_time: Rfc3339Time,
        pub modify_time: Rfc3339Time,
        pub create_index: u64,
        pub modify_index: u64,
    }

    /// An auth method in a list.
    pub struct AuthMethodStub {
        pub create_index: u64,
        pub default: bool,
        pub hash: Option<String>,
        pub modify_index: u64,
        pub name: String,
        #[serde(rename = "Type")]
        pub kind: String,
    }

    /// How an auth method verifies identities.
    pub struct AuthMethodConfig {
        #[serde(rename = "JWTValidationPubKeys", with = "nullable")]
        pub jwt_validation_pub_keys: Vec<String>,
        #[serde(rename = "JWKSURL")]
        pub jwks_url: String,
        #[serde(rename = "JWKSCACert")]
        pub jwks_ca_cert: String,
        #[serde(rename = "OIDCDiscoveryURL")]
        pub oidc_discovery_url: String,
        #[serde(rename = "OIDCClientID")]
        pub oidc_client_id: String,
        #[serde(rename = "OIDCClientSecret")]
        pub oidc_client_secret: String,
        #[serde(rename = "OIDCClientAssertion")]
        pub oidc_client_assertion: Option<ClientAssertion>,
        #[serde(rename = "OIDCEnablePKCE")]
        pub oidc_enable_pkce: Option<bool>,
        #[serde(rename = "OIDCDisableUserInfo")]
        pub oidc_disable_user_info: bool,
        #[serde(rename = "OIDCScopes", with = "nullable")]
        pub oidc_scopes: Vec<String>,
        #[serde(with = "nullable")]
        pub bound_audiences: Vec<String>,
        #[serde(with = "nullable")]
        pub bound_issuer: Vec<String>,
        #[serde(rename = "AllowedRedirectURIs", with = "nullable")]
        pub allowed_redirect_uris: Vec<String>,
        #[serde(with = "nullable")]
        pub discovery_ca_pem: Vec<String>,
        #[serde(with = "nullable")]
        pub signing_algs: Vec<String>,
        pub expiration_leeway: SignedDuration,
        pub not_before_leeway: SignedDuration,
        pub clock_skew_leeway: SignedDuration,
        #[serde(with = "nullable")]
        pub claim_mappings: BTreeMap<String, String>,
        #[serde(with = "nullable")]
        pub list_claim_mappings: BTreeMap<String, String>,
        pub verbose_logging: bool,
    }

    /// How this cluster proves to a provider that it is the registered client.
    pub struct ClientAssertion {
        #[serde(with = "nullable")]
        pub audience: Vec<String>,
        #[serde(with = "nullable")]
        pub extra_headers: BTreeMap<String, String>,
        pub key_algorithm: String,
        /// `nomad`, `private_key` or `client_secret`
        pub key_source: String,
        pub private_key: Option<AssertionKey>,
    }

    /// The private key that signs it.
    pub struct AssertionKey {
        #[serde(rename = "KeyID")]
        pub key_id: String,
        #[serde(rename = "KeyIDHeader")]
        pub key_id_header: String,
        pub pem_cert: String,
        pub pem_cert_file: String,
        pub pem_key: String,
        pub pem_key_file: String,
    }

    /// A binding rule.
    pub struct BindingRule {
        pub auth_method: String,
        pub bind_name: String,
        /// `role`, `policy` or `management`
        pub bind_type: String,
        pub create_index: u64,
        pub create_time: Rfc3339Time,
        pub description: String,
        #[serde(rename = "ID")]
        pub id: String,
        pub modify_index: u64,
        pub modify_time: Rfc3339Time,
        pub selector: String,
    }

    /// A binding rule in a list.
    pub struct BindingRuleStub {
        pub auth_method: String,
        pub create_index: u64,
        pub description: String,
        pub hash: Option<String>,
        #[serde(rename = "ID")]
        pub id: String,
        pub modify_index: u64,
    }

    /// `PUT /v1/acl/login`
    pub struct LoginRequest {
        pub auth_method_name: String,
        pub login_token: String,
    }

    /// `PUT /v1/acl/oidc/auth-url`
    pub struct OidcUrlRequest {
        pub auth_method_name: String,
        pub client_nonce: String,
        #[serde(rename = "RedirectURI")]
        pub redirect_uri: String,
    }

    /// Its response.
    pub struct OidcUrlResponse {
        #[serde(rename = "AuthURL")]
        pub auth_url: String,
    }

    /// `PUT /v1/acl/oidc/complete-auth`
    pub struct OidcLoginRequest {
        pub auth_method_name: String,
        pub client_nonce: String,
        pub code: String,
        pub iss: String,
        #[serde(rename = "RedirectURI")]
        pub redirect_uri: String,
        pub state: String,
    }
}

/// A duration that may be negative, in nanoseconds. It is written as a string.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SignedDuration(pub i64);

impl Serialize for SignedDuration {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let sign = if self.0 < 0 { "-" } else { "" };
        let text = duration::format(std::time::Duration::from_nanos(self.0.unsigned_abs()));
        to.collect_str(&format_args!("{sign}{text}"))
    }
}

impl<'de> Deserialize<'de> for SignedDuration {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        nanos(from).map(Self)
    }
}
