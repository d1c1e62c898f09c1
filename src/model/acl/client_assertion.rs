//! How a cluster proves to an OpenID Connect provider that it is the client which is registered
//! there: with a signed token (RFC 7523) instead of the client's secret.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::secret_text::SecretText;

/// How the token is made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientAssertion {
    /// Who is to accept it; empty: the provider, by its address.
    pub audiences: Vec<String>,
    pub key: AssertionKey,
    /// Empty: that of the cluster's key.
    pub algorithm: String,
    /// More fields of its header.
    pub headers: BTreeMap<String, String>,
}

/// What signs the token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AssertionKey {
    /// The key for the identities of tasks. Providers find the public one in the cluster's JSON Web
    /// Key Set.
    Cluster,
    /// The secret that the provider has given to the client.
    ClientSecret,
    Private(Box<PrivateKey>),
}

/// An RSA key that the provider knows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrivateKey {
    /// In PEM format.
    pub pem: SecretText,
    /// Its file on the servers, instead.
    pub pem_file: String,
    /// By which header the provider finds the public key: `kid`, `x5t` or `x5t#S256`.
    pub id_header: String,
    pub id: String,
    /// The certificate that the other headers identify, in PEM format.
    pub certificate: String,
    /// Its file on the servers, instead.
    pub certificate_file: String,
}

impl ClientAssertion {
    /// The algorithms that the kind of its key has; the first one is the default.
    pub fn algorithms(&self) -> &'static [&'static str] {
        match self.key {
            AssertionKey::Cluster => &["RS256"],
            AssertionKey::ClientSecret => &["HS256", "HS384", "HS512"],
            AssertionKey::Private(_) => &["RS256", "RS384", "RS512"],
        }
    }

    /// The private key, if it is part of the configuration.
    pub fn pem(&mut self) -> Option<&mut String> {
        match &mut self.key {
            AssertionKey::Private(key) if !key.pem.0.is_empty() => Some(&mut key.pem.0),
            AssertionKey::Private(_) | AssertionKey::Cluster | AssertionKey::ClientSecret => None,
        }
    }
}
