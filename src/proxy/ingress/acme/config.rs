//! What the operator says about ACME, and which names may be ordered with that.
//!
//! Pure.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use sha2::{Digest, Sha256};

use crate::ingress::Challenge;

/// The domains of the directories of CAs that browsers trust.
const PUBLIC_CAS: [&str; 7] = [
    "letsencrypt.org",
    "zerossl.com",
    "pki.goog",
    "buypass.com",
    "buypass.no",
    "acme.ssl.com",
    "acme-api.actalis.com",
];

/// Domains that nobody owns: those for special use (RFC 6761, 6762, 7686, 8375 and 9476), `internal`,
/// and those that private networks and their programs commonly take.
const PRIVATE_DOMAINS: [&str; 22] = [
    "alt",
    "arpa",
    "example",
    "example.com",
    "example.net",
    "example.org",
    "internal",
    "invalid",
    "local",
    "localhost",
    "onion",
    "test",
    "consul",
    "corp",
    "docker",
    "home",
    "intranet",
    "lan",
    "localdomain",
    "nomad",
    "private",
    "svc",
];

/// The authority and the account there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AcmeConfig {
    /// The URL of the authority's directory.
    pub directory: String,
    /// Where the authority sends warnings; empty: nowhere.
    pub email: String,
    /// The certificates that the authority's own server has, in PEM format. Empty: one that the machine
    /// trusts.
    pub trusted: Vec<String>,
    pub challenge: Challenge,
    pub external_account: Option<ExternalAccount>,
    /// Whether the authority signs names in domains that nobody owns.
    pub private_names: bool,
    /// Whether only routers with a `certresolver` get certificates.
    pub needs_resolver: bool,
}

/// The operator's account at the authority, to which a new one of ACME is bound (RFC 8555, 7.3.4).
#[derive(Clone, PartialEq, Eq)]
pub struct ExternalAccount {
    pub(super) id: String,
    pub(super) key: Vec<u8>,
}

impl ExternalAccount {
    /// `None`: the key is not in Base64, with either alphabet.
    pub fn new(id: String, key: &str) -> Option<Self> {
        let key = key
            .trim_end_matches('=')
            .replace('+', "-")
            .replace('/', "_");
        let key = URL_SAFE_NO_PAD.decode(key).ok()?;
        (!key.is_empty()).then_some(Self { id, key })
    }
}

impl fmt::Debug for ExternalAccount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ExternalAccount({})", self.id)
    }
}

/// Why no certificate is ordered for a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Unfit {
    #[error("it is not a name in DNS")]
    Malformed,
    #[error("it is a private name, which a public CA does not sign")]
    Private,
    #[error("a wildcard needs the challenge dns-01")]
    Wildcard,
}

impl AcmeConfig {
    /// `host`: in small letters.
    pub(super) fn check(&self, host: &str) -> Result<(), Unfit> {
        let is_label = |label: &str| {
            let fits = |c: u8| c.is_ascii_alphanumeric() || b"-_".contains(&c);
            (1..=63).contains(&label.len()) && label.bytes().all(fits)
        };
        let name = host.strip_prefix("*.").unwrap_or(host);
        if host.len() > 253 || !name.split('.').all(is_label) {
            Err(Unfit::Malformed)
        } else if !self.private_names && is_in(name, &PRIVATE_DOMAINS) {
            Err(Unfit::Private)
        } else if !self.challenge.can_prove(host) {
            Err(Unfit::Wildcard)
        } else {
            Ok(())
        }
    }

    /// Changes with each setting that can be the cause of a failure.
    pub(super) fn digest(&self) -> String {
        let login = match &self.challenge {
            Challenge::Dns(webhook) => webhook.credentials.as_ref(),
            Challenge::Http | Challenge::TlsAlpn => None,
        };
        let key = self.external_account.as_ref().map(|one| &one.key);
        let hash = Sha256::digest(format!("{self:?} {login:?} {key:?}"));
        format!("{hash:x}")[..16].to_string()
    }
}

/// Whether a directory is known to be that of a public CA.
pub fn is_public_directory(directory: &str) -> bool {
    let url = url::Url::parse(directory).ok();
    let host = url.as_ref().and_then(|url| url.host_str());
    host.is_some_and(|host| is_in(host.trim_end_matches('.'), &PUBLIC_CAS))
}

fn is_in(name: &str, domains: &[&str]) -> bool {
    let mut rests = domains
        .iter()
        .filter_map(|domain| name.strip_suffix(domain));
    rests.any(|rest| rest.is_empty() || rest.ends_with('.'))
}
