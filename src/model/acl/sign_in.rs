//! Single sign-on (OIDC, JWT): auth methods, binding rules, and the requests for
//! them.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::client_assertion::ClientAssertion;
use crate::level::Since;
use crate::variable::SealedItems;
use crate::{Index, Timestamp};

pub use super::secret_text::{REDACTED, SecretText};

/// How an identity is proved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AuthKind {
    /// With a signed token (JWT) that the user has already.
    Jwt,
    /// At an OpenID Connect provider, in the user's browser.
    Oidc,
}

impl AuthKind {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Jwt => "JWT",
            Self::Oidc => "OIDC",
        }
    }

    pub fn named(name: &str) -> Option<Self> {
        let mut all = [Self::Jwt, Self::Oidc].into_iter();
        all.find(|kind| kind.as_str().eq_ignore_ascii_case(name))
    }
}

/// A way to sign in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuthMethod {
    pub name: String,
    pub kind: AuthKind,
    /// Whether its tokens are for all regions.
    pub global: bool,
    /// The template for the names of its tokens.
    pub token_name: String,
    /// How long its tokens are valid.
    pub ttl: Duration,
    /// Whether it is used where none is named.
    pub is_default: bool,
    pub config: AuthConfig,
    pub create_time: Timestamp,
    pub modify_time: Timestamp,
    pub create_index: Index,
    pub modify_index: Index,
    /// The encrypted secrets of `config`, which has [`REDACTED`] in their place.
    #[serde(with = "Since::<6>")]
    pub sealed: Option<SealedItems>,
}

impl AuthMethod {
    /// The method without its secrets, for responses.
    pub fn redacted(mut self) -> Self {
        for (_, secret) in self.secrets() {
            *secret = REDACTED.to_string();
        }
        self.sealed = None;
        self
    }

    /// The secrets that it has, with names.
    pub fn secrets(&mut self) -> Vec<(&'static str, &mut String)> {
        let config = &mut self.config;
        let secret = Some(&mut config.client_secret.0).filter(|secret| !secret.is_empty());
        let key = config.assertion.as_mut().and_then(ClientAssertion::pem);
        let all = [("client_secret", secret), ("private_key", key)].into_iter();
        all.filter_map(|(name, text)| Some((name, text?))).collect()
    }
}

/// How the tokens of an identity provider are verified, and what is taken from them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuthConfig {
    /// Public keys in PEM format.
    pub public_keys: Vec<String>,
    /// Where the public keys are, as a JSON Web Key Set.
    pub jwks_url: String,
    /// The certificate authority of `jwks_url`; empty: those of the machine.
    pub jwks_authority: String,
    /// The address of the provider, below which it describes itself.
    pub discovery_url: String,
    /// The certificate authorities of the provider; empty: those of the machine.
    pub discovery_authorities: Vec<String>,
    pub client_id: String,
    pub client_secret: SecretText,
    /// Whether the provider gets a challenge that only the same server can answer (PKCE).
    pub pkce: bool,
    /// Whether the provider is not asked for more claims about the user.
    pub without_user_info: bool,
    pub scopes: Vec<String>,
    /// The token must be for one of these; empty: for anybody.
    pub audiences: Vec<String>,
    /// The token must be from one of these; empty: from anybody whose signature is valid.
    pub issuers: Vec<String>,
    /// Where the provider may send the user's browser.
    pub redirects: Vec<String>,
    /// Empty: RS256.
    pub algorithms: Vec<String>,
    pub leeway: Leeway,
    /// The names of attributes by claim.
    pub claims: BTreeMap<String, String>,
    /// The names of attributes that are lists, by claim.
    pub list_claims: BTreeMap<String, String>,
    /// Whether the claims of those who sign in are logged.
    pub verbose: bool,
    /// What proves to the provider who this cluster is, instead of the secret itself.
    pub assertion: Option<ClientAssertion>,
}

/// Tolerance for times in tokens, in nanoseconds. 0: the default; negative: none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leeway {
    /// The life of a token that does not say when it expires.
    pub expiration: i64,
    /// How long before its expiry a token is valid that does not say since when it is.
    pub not_before: i64,
    /// For clocks that differ.
    pub clock_skew: i64,
}

/// What the holder of a token from an auth method may do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BindingRule {
    pub id: Uuid,
    pub description: String,
    /// The name of its auth method.
    pub method: String,
    /// Selects identities by their attributes; empty: all.
    pub selector: String,
    pub kind: BindKind,
    /// The template for the name of the role or policy.
    pub name: String,
    pub create_time: Timestamp,
    pub modify_time: Timestamp,
    pub create_index: Index,
    pub modify_index: Index,
}

/// What a binding rule gives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BindKind {
    Role,
    Policy,
    /// Everything.
    Management,
}

impl BindKind {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Role => "role",
            Self::Policy => "policy",
            Self::Management => "management",
        }
    }

    pub fn named(name: &str) -> Option<Self> {
        let mut all = [Self::Role, Self::Policy, Self::Management].into_iter();
        all.find(|kind| kind.as_str() == name)
    }
}

/// Changes how users sign in, or signs somebody in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SignInWrite {
    /// → [`SignInObjects::Method`]
    PutMethod(Box<AuthMethodRequest>),
    DeleteMethod(String),
    /// → [`SignInObjects::Rule`]
    PutRule(BindingRuleRequest),
    DeleteRule(Uuid),
    /// Signs in with a token of somebody else. → [`AclObjects::Token`](super::AclObjects)
    Login {
        method: String,
        token: SecretText,
    },
    /// Begins to sign in with a browser. → [`SignInObjects::Url`]
    OidcUrl(OidcRequest),
    /// Signs in with the code that the browser has brought.
    /// → [`AclObjects::Token`](super::AclObjects)
    OidcLogin(Box<OidcAnswer>),
}

/// An attempt to sign in with a browser.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OidcRequest {
    /// The name of the auth method.
    pub method: String,
    /// Where the provider sends the browser back to.
    pub redirect: String,
    /// A random text of the client. It proves that the same client begins and ends the attempt.
    pub nonce: String,
}

/// What the provider has given to the browser.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OidcAnswer {
    pub request: OidcRequest,
    pub state: String,
    pub code: SecretText,
    /// Who has given it, if the provider says so.
    pub issuer: String,
}

/// An auth method to create or change. What is empty stays as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuthMethodRequest {
    pub name: String,
    pub kind: String,
    /// `local` or `global`.
    pub locality: String,
    pub token_name: String,
    pub ttl: Duration,
    pub is_default: bool,
    pub config: Option<AuthConfig>,
}

/// A binding rule to create or change. What is empty stays as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BindingRuleRequest {
    /// `None`: a new one.
    pub id: Option<Uuid>,
    pub description: String,
    pub method: String,
    pub selector: String,
    pub kind: String,
    pub name: String,
}

/// What can be read about signing in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SignInRead {
    /// By name. → [`SignInObjects::Methods`]
    Methods,
    /// → [`SignInObjects::Method`]
    Method(String),
    /// In the order of their creation. → [`SignInObjects::Rules`]
    Rules,
    /// → [`SignInObjects::Rule`]
    Rule(Uuid),
}

/// The result of a [`SignInRead`] or a [`SignInWrite`]. It has no secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SignInObjects {
    Method(Option<Box<AuthMethod>>),
    Methods(Vec<AuthMethod>),
    Rule(Option<BindingRule>),
    Rules(Vec<BindingRule>),
    /// The address to open in the browser.
    Url(String),
}
