//! Join tokens: what a new machine needs to join a secure cluster.

use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use sha2::{Digest, Sha256};

use crate::Timestamp;
use crate::variable::Items;

/// What every token starts with.
const PREFIX: &str = "tumen-join-";
const VERSION: u8 = 1;
const AUTHORITY_LEN: usize = 32;
const SECRET_LEN: usize = 16;

/// A line of text with which an agent joins.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    /// The SHA-256 hash of the authority's certificate: by it, a new agent knows the cluster.
    pub authority: [u8; AUTHORITY_LEN],
    /// By it, the cluster knows the agent.
    pub secret: [u8; SECRET_LEN],
    /// Whether the agent may become a server.
    pub server: bool,
    /// The rpc addresses of servers.
    pub servers: Vec<SocketAddr>,
}

/// Why a text is not a join token.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("it is not a join token: one is printed by `tumen operator join-token create`")]
pub struct InvalidJoinToken;

impl JoinToken {
    /// The name of the token, which is not secret.
    pub fn id(&self) -> String {
        id(&self.secret)
    }
}

/// The name of the token with this secret.
pub fn id(secret: &[u8]) -> String {
    hash(secret)[..16].to_owned()
}

/// Whether a text can be the name of a token.
pub fn is_id(text: &str) -> bool {
    text.len() == 16 && text.chars().all(|c| c.is_ascii_hexdigit())
}

fn hash(secret: &[u8]) -> String {
    let hash = Sha256::digest(secret);
    hash.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Shows the secret: only for the user who created it.
impl fmt::Display for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut bytes = vec![VERSION, self.server.into()];
        bytes.extend(self.authority);
        bytes.extend(self.secret);
        let servers: Vec<_> = self.servers.iter().map(SocketAddr::to_string).collect();
        bytes.extend(servers.join(",").into_bytes());
        write!(f, "{PREFIX}{}", BASE64_URL_SAFE_NO_PAD.encode(bytes))
    }
}

impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JoinToken({})", self.id())
    }
}

impl FromStr for JoinToken {
    type Err = InvalidJoinToken;

    fn from_str(text: &str) -> Result<Self, InvalidJoinToken> {
        let parse = || {
            let bytes = BASE64_URL_SAFE_NO_PAD
                .decode(text.trim().strip_prefix(PREFIX)?)
                .ok()?;
            let (&[VERSION, server @ (0 | 1)], rest) = bytes.split_first_chunk::<2>()? else {
                return None;
            };
            let (authority, rest) = rest.split_first_chunk()?;
            let (secret, rest) = rest.split_first_chunk()?;
            let servers = std::str::from_utf8(rest).ok()?.split(',');
            let servers: Result<Vec<SocketAddr>, _> = servers.map(str::parse).collect();
            Some(Self {
                authority: *authority,
                secret: *secret,
                server: server == 1,
                servers: servers.ok()?,
            })
        };
        parse().ok_or(InvalidJoinToken)
    }
}

/// The directory of the variables that hold the tokens.
pub const DIRECTORY: &str = "nomad/join-tokens/";

/// The path of the variable that holds a token.
pub fn path(id: &str) -> String {
    format!("{DIRECTORY}{id}")
}

/// What the cluster knows about a token. It is stored as a variable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredToken {
    /// The hash of the secret, in hexadecimal.
    hash: String,
    pub server: bool,
    /// How many agents may still join with it.
    pub uses: u32,
    pub expires: Timestamp,
    /// The requests that have used it lately: a hash, and the time.
    used_by: Vec<(String, Timestamp)>,
}

/// How many requests are remembered: a variable has a maximum size.
const REQUESTS_MAX: usize = 1000;
/// How long an agent that has used a token may ask again, because it did not get the response.
const RETRY_MAX: Duration = Duration::from_secs(3600);

impl StoredToken {
    pub fn new(secret: &[u8], server: bool, uses: u32, expires: Timestamp) -> Self {
        Self {
            hash: hash(secret),
            server,
            uses,
            expires,
            used_by: Vec::new(),
        }
    }

    /// Uses the token for the agent with this request. One that asks again does not use it again. Returns
    /// whether it may join.
    pub fn use_for(&mut self, request: &str, now: Timestamp) -> bool {
        self.used_by.retain(|(_, at)| now.since(*at) < RETRY_MAX);
        let request = hash(request.as_bytes())[..16].to_owned();
        if self.used_by.iter().any(|(known, _)| *known == request) {
            return true;
        }
        let Some(left) = self.uses.checked_sub(1) else {
            return false;
        };
        self.uses = left;
        let extra = (self.used_by.len() + 1).saturating_sub(REQUESTS_MAX);
        self.used_by.drain(..extra);
        self.used_by.push((request, now));
        true
    }

    pub fn matches(&self, secret: &[u8]) -> bool {
        self.hash == hash(secret)
    }

    pub fn items(&self) -> Items {
        let role = if self.server { "server" } else { "client" };
        let used_by = self
            .used_by
            .iter()
            .map(|(hash, at)| format!("{hash}@{}", at.0));
        let items = [
            ("hash", self.hash.clone()),
            ("role", role.to_owned()),
            ("uses", self.uses.to_string()),
            ("expires", self.expires.0.to_string()),
            ("used_by", used_by.collect::<Vec<_>>().join(" ")),
        ];
        Items(items.map(|(key, value)| (key.to_owned(), value)).into())
    }

    pub fn read(items: &Items) -> Option<Self> {
        let used = |text: &str| {
            let (hash, at) = text.split_once('@')?;
            Some((hash.to_owned(), Timestamp(at.parse().ok()?)))
        };
        let used_by = items.get("used_by").map_or("", String::as_str);
        Some(Self {
            hash: items.get("hash")?.clone(),
            server: items.get("role")? == "server",
            uses: items.get("uses")?.parse().ok()?,
            expires: Timestamp(items.get("expires")?.parse().ok()?),
            used_by: used_by.split(' ').filter_map(used).collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_agent_that_asks_again_uses_a_token_once() {
        let at = |minutes: u32| Timestamp(7).plus(Duration::from_secs(60) * minutes);
        let mut token = StoredToken::new(&[9; 16], false, 1, at(600));
        assert!(token.use_for("first", at(0)));
        assert_eq!(token.uses, 0);
        let mut token = StoredToken::read(&token.items()).unwrap();
        assert!(!token.use_for("second", at(1)));
        assert!(token.use_for("first", at(59)));
        assert!(!token.use_for("first", at(61)), "it was removed meanwhile");
    }

    #[test]
    fn a_token_is_one_word_with_everything_to_join() {
        let token = JoinToken {
            authority: [7; 32],
            secret: [9; 16],
            server: true,
            servers: vec!["10.0.0.1:4647".parse().unwrap(), "[::1]:7".parse().unwrap()],
        };
        let text = token.to_string();
        assert!(
            text.chars()
                .all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
        );
        assert_eq!(format!(" {text}\n").parse(), Ok(token.clone()));
        let stored = StoredToken::new(&token.secret, true, 3, Timestamp(5));
        assert_eq!(StoredToken::read(&stored.items()), Some(stored.clone()));
        assert!(stored.matches(&[9; 16]) && !stored.matches(&[8; 16]));
        assert_eq!(format!("{token:?}"), format!("JoinToken({})", token.id()));
        for wrong in ["", "tumen-join-", "tumen-join-AQ", &text[1..], &text[..70]] {
            assert_eq!(wrong.parse::<JoinToken>(), Err(InvalidJoinToken), "{wrong}");
        }
    }
}
