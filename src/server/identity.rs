//! Signed identities (JWT): what they say, their signatures, and when they are valid.

use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{Ctx, secrets};
use tumen_auth::jwt;
use tumen_model::acl::access::Jwt;
use tumen_model::acl::claims::ExtraClaims;
use tumen_model::acl::identity::{AUDIENCE, Identity};
use tumen_model::cluster::root_key::RootKey;
use tumen_model::{Caller, Timestamp};
use tumen_state::Snapshot;

/// How much the clocks of two servers may differ, in seconds.
const CLOCK_SKEW: i64 = 60;

/// How identities are signed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IdentityConfig {
    /// The region that identities of nodes name.
    pub region: String,
    /// The address below which other programs find the public keys. Empty: tokens do not name one.
    pub issuer: String,
    /// With which tasks log in to Vault, unless they have an identity for that.
    pub vault: Identity,
    /// Additional claims in that.
    pub vault_claims: ExtraClaims,
    pub introductions: IntroductionConfig,
}

/// How new nodes are introduced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IntroductionConfig {
    pub enforcement: Enforcement,
    /// How long a token is valid unless its request says so, and at most.
    pub ttl: Duration,
    pub ttl_max: Duration,
}

impl Default for IntroductionConfig {
    fn default() -> Self {
        Self {
            enforcement: Enforcement::None,
            ttl: Duration::from_secs(5 * 60),
            ttl_max: Duration::from_secs(30 * 60),
        }
    }
}

/// What happens to a new node without an introduction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Enforcement {
    None,
    /// It registers, and the servers log it.
    Warn,
    Strict,
}

/// The header of a token.
#[derive(Serialize, Deserialize)]
struct Header {
    alg: String,
    kid: Uuid,
    typ: String,
}

/// What a token says. Times are in seconds since the epoch.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Claims {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) aud: Option<Audience>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) exp: Option<i64>,
    #[serde(default, skip_serializing_if = "ExtraClaims::is_empty")]
    pub(super) extra_claims: ExtraClaims,
    pub(super) iat: i64,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(super) iss: String,
    pub(super) jti: Uuid,
    pub(super) nbf: i64,
    pub(super) nomad_allocation_id: Uuid,
    pub(super) nomad_job_id: String,
    pub(super) nomad_namespace: String,
    pub(super) nomad_task: String,
    pub(super) sub: String,
    /// What the `vault` block of the task says; only in identities for Vault.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(super) vault_namespace: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(super) vault_role: String,
}

/// Who is to accept a token.
#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum Audience {
    One(String),
    Several(Vec<String>),
}

impl Audience {
    /// `None` for a token that is for everybody.
    pub(super) fn new(all: &[String]) -> Option<Self> {
        match all {
            [] => None,
            [one] => Some(Self::One(one.clone())),
            several => Some(Self::Several(several.to_vec())),
        }
    }

    fn contains(&self, name: &str) -> bool {
        match self {
            Self::One(one) => one == name,
            Self::Several(all) => all.iter().any(|one| one == name),
        }
    }
}

/// Signs claims with a root key.
pub(super) fn encode(key: &RootKey, claims: &impl Serialize) -> String {
    let header = Header {
        alg: secrets::algorithm(key).to_string(),
        kid: key.id,
        typ: "JWT".to_string(),
    };
    jwt::encode(&header, claims, |message| secrets::sign(key, message))
}

fn read<T: DeserializeOwned>(part: &str) -> Option<T> {
    let json = BASE64_URL_SAFE_NO_PAD.decode(part).ok()?;
    serde_json::from_slice(&json).ok()
}

fn header(token: &str) -> Option<Header> {
    read(token.split_once('.')?.0)
}

/// The claims in a token that this key has signed.
fn decode<T: DeserializeOwned>(key: &RootKey, token: &str) -> Option<T> {
    let (signed, signature) = token.rsplit_once('.')?;
    let signature = BASE64_URL_SAFE_NO_PAD.decode(signature).ok()?;
    let algorithm = header(token)?.alg;
    let is_signed = secrets::verify(key, &algorithm, signed.as_bytes(), &signature);
    is_signed.then(|| read(signed.split_once('.')?.1)).flatten()
}

impl Claims {
    /// Whether the API accepts the token now: others may pass on the tokens that are meant for them.
    fn is_valid(&self, now: Timestamp) -> bool {
        let now = seconds(now);
        let for_us = self.aud.as_ref().is_none_or(|aud| aud.contains(AUDIENCE));
        for_us && self.nbf <= now + CLOCK_SKEW && self.exp.is_none_or(|end| now < end)
    }
}

/// Gets the key that has signed the caller's identity, for [`verify`]. This server may not have it
/// yet.
pub(super) async fn load_key(ctx: &Ctx, caller: &Caller) {
    let (Caller::Workload(token) | Caller::Introduced(token)) = caller else {
        return;
    };
    let id = header(&token.0).map(|header| header.kid);
    if let Some(id) = id.filter(|id| ctx.snapshot().root_keys().any(|key| key.id == *id)) {
        secrets::key(ctx, id).await;
    }
}

/// The claims of a token that the API accepts.
pub(super) fn verify(ctx: &Ctx, view: &Snapshot, token: &Jwt) -> Option<Claims> {
    verified(ctx, view, token).filter(|claims: &Claims| claims.is_valid(ctx.now()))
}

/// What a token says that the cluster has signed. It may have expired.
pub(super) fn verified<T: DeserializeOwned>(ctx: &Ctx, view: &Snapshot, token: &Jwt) -> Option<T> {
    let id = header(&token.0)?.kid;
    view.root_keys().find(|key| key.id == id)?;
    let key = ctx.secrets.keystore.loaded(id)?;
    decode(&key, &token.0)
}

/// A time in seconds since the epoch.
pub(super) fn seconds(time: Timestamp) -> i64 {
    time.0.div_euclid(1_000_000_000)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tumen_env::Env;

    fn key(n: u8) -> RootKey {
        RootKey {
            id: Uuid::from_u128(n.into()),
            secret: [n; 32],
            rsa: Vec::new(),
        }
    }

    fn rsa_key() -> RootKey {
        RootKey {
            rsa: Env::sim(1).entropy.rsa_key(),
            ..key(3)
        }
    }

    fn claims(audience: &[&str]) -> Claims {
        let audience: Vec<String> = audience.iter().map(|one| (*one).to_string()).collect();
        Claims {
            aud: Audience::new(&audience),
            exp: Some(2000),
            iat: 1000,
            iss: String::new(),
            jti: Uuid::nil(),
            nbf: 1000,
            nomad_allocation_id: Uuid::from_u128(1),
            nomad_job_id: "web".to_string(),
            nomad_namespace: "default".to_string(),
            nomad_task: "server".to_string(),
            sub: "global:default:web:web:server:default".to_string(),
            extra_claims: ExtraClaims::new(),
            vault_namespace: String::new(),
            vault_role: String::new(),
        }
    }

    #[test]
    fn a_changed_token_is_refused() {
        for key in [key(1), rsa_key()] {
            check_forgeries(&key);
        }
    }

    fn check_forgeries(own: &RootKey) {
        let token = encode(own, &claims(&[AUDIENCE]));
        assert_eq!(decode::<Claims>(own, &token).unwrap().nomad_task, "server");
        assert!(decode::<Claims>(&key(2), &token).is_none());
        let mut other = claims(&[AUDIENCE]);
        other.nomad_task = "admin".to_string();
        let other = encode(&key(2), &other);
        let parts: Vec<&str> = token.split('.').collect();
        let others: Vec<&str> = other.split('.').collect();
        let none = serde_json::json!({"alg": "none", "kid": own.id, "typ": "JWT"});
        let none = BASE64_URL_SAFE_NO_PAD.encode(none.to_string());
        for forged in [
            [parts[0], others[1], parts[2]].join("."),
            [parts[0], others[1], others[2]].join("."),
            [&none, parts[1], parts[2]].join("."),
            [&none, parts[1], ""].join("."),
            [parts[0], parts[1]].join("."),
            "..".to_string(),
            String::new(),
        ] {
            assert!(decode::<Claims>(own, &forged).is_none(), "{forged}");
        }
    }

    #[test]
    fn a_token_is_valid_for_its_time_and_audience() {
        let at = |seconds: i64| Timestamp(seconds * 1_000_000_000);
        for (audience, seconds, valid) in [
            (&[AUDIENCE][..], 1000, true),
            (&[AUDIENCE], 1999, true),
            (&[AUDIENCE], 2000, false),
            (&[AUDIENCE], 900, false),
            (&["vault.io", AUDIENCE], 1500, true),
            (&["vault.io"], 1500, false),
            (&[], 1500, true),
        ] {
            let is_valid = claims(audience).is_valid(at(seconds));
            assert_eq!(is_valid, valid, "{audience:?} at {seconds}");
        }
    }
}
