//! The hashes of passwords that `htpasswd` makes.
//!
//! Pure.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest, Md5};
use sha1::Sha1;

use tumen_model::text::secrets::constant_time_eq;

/// The letters that stand for six bits each.
const LETTERS: &[u8; 64] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
/// How often the hash of Apache's MD5 is hashed again.
const ROUNDS: usize = 1000;
/// The highest cost of bcrypt: about a second for each password that anybody tries. Each step doubles it.
const COST_MAX: u32 = 14;

/// The hash of a password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hash {
    Bcrypt(String),
    /// Apache's own: the salt and the whole text.
    Apr1(String, String),
    Sha1([u8; 20]),
}

/// Why a text is not taken as a hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HashError {
    #[error("the cost of a bcrypt hash must be at most {COST_MAX}")]
    Cost,
    #[error("the hash of a password is neither bcrypt nor MD5 nor SHA-1 of htpasswd")]
    Kind,
}

impl Hash {
    pub(super) fn parse(text: &str) -> Result<Self, HashError> {
        // In other files, a `$` is written twice.
        let text = text.replace("$$", "$");
        if ["$2a$", "$2b$", "$2y$"]
            .iter()
            .any(|kind| text.starts_with(kind))
        {
            let cost = text
                .split('$')
                .nth(2)
                .and_then(|cost| cost.parse::<u32>().ok());
            return match cost {
                Some(..=COST_MAX) => Ok(Self::Bcrypt(text)),
                _ => Err(HashError::Cost),
            };
        }
        if let Some((salt, _)) = text
            .strip_prefix("$apr1$")
            .and_then(|rest| rest.split_once('$'))
        {
            return Ok(Self::Apr1(salt.to_string(), text));
        }
        let sha = text
            .strip_prefix("{SHA}")
            .and_then(|sha| STANDARD.decode(sha).ok());
        if let Some(sha) = sha.and_then(|sha| sha.try_into().ok()) {
            return Ok(Self::Sha1(sha));
        }
        Err(HashError::Kind)
    }

    /// Whether this is the hash of `password`. With bcrypt it takes a large part of a second.
    pub fn is_of(&self, password: &str) -> bool {
        match self {
            Self::Bcrypt(hash) => bcrypt::verify(password, hash).unwrap_or(false),
            Self::Apr1(salt, hash) => {
                constant_time_eq(apr1(password, salt).as_bytes(), hash.as_bytes())
            }
            Self::Sha1(hash) => constant_time_eq(&Sha1::digest(password), hash),
        }
    }
}

/// The hash that Apache calls MD5.
fn apr1(password: &str, salt: &str) -> String {
    let (password, salt) = (password.as_bytes(), salt.as_bytes());
    let inner = Md5::new_with_prefix(password)
        .chain_update(salt)
        .chain_update(password)
        .finalize();
    let mut first = Md5::new_with_prefix(password)
        .chain_update(b"$apr1$")
        .chain_update(salt);
    for at in 0..password.len() {
        first.update([inner[at % 16]]);
    }
    let mut bits = password.len();
    while bits > 0 {
        first.update([if bits & 1 == 1 { 0 } else { password[0] }]);
        bits >>= 1;
    }
    let mut hash = first.finalize();
    for round in 0..ROUNDS {
        let mut next = Md5::new();
        let parts: [(bool, &[u8]); 4] = [
            (true, if round % 2 == 1 { password } else { &hash }),
            (round % 3 != 0, salt),
            (round % 7 != 0, password),
            (true, if round % 2 == 1 { &hash } else { password }),
        ];
        for (_, part) in parts.iter().filter(|(is_used, _)| *is_used) {
            next.update(part);
        }
        hash = next.finalize();
    }
    let mut text = format!("$apr1${}$", String::from_utf8_lossy(salt));
    let mut add = |mut value: u32, letters: usize| {
        for _ in 0..letters {
            text.push(char::from(LETTERS[(value & 0x3f) as usize]));
            value >>= 6;
        }
    };
    for (a, b, c) in [(0, 6, 12), (1, 7, 13), (2, 8, 14), (3, 9, 15), (4, 10, 5)] {
        let [a, b, c] = [hash[a], hash[b], hash[c]].map(u32::from);
        add(a << 16 | b << 8 | c, 4);
    }
    add(u32::from(hash[11]), 2);
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Made with `openssl passwd -apr1` and `htpasswd`.
    #[test]
    fn hashes_of_htpasswd_are_verified() {
        for hash in [
            "$apr1$lZL6V/ci$eIMz/iKDkbtys/uU7LEK00",
            "{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=",
            "$2y$04$abcdefghijklmnopqrstuughE8Ev8uGFaUgY2cNEySvxngrb/Jzdm",
        ] {
            let parsed = Hash::parse(hash).unwrap();
            assert!(parsed.is_of("password"), "{hash}");
            assert!(!parsed.is_of("passwore"), "{hash}");
            assert!(!parsed.is_of(""), "{hash}");
        }
        Hash::parse("password").unwrap_err();
    }

    /// Threat: ingress-abuse
    #[test]
    fn the_cost_of_bcrypt_is_limited() {
        let hash =
            |cost| format!("$2y${cost}$abcdefghijklmnopqrstuughE8Ev8uGFaUgY2cNEySvxngrb/Jzdm");
        Hash::parse(&hash("14")).unwrap();
        for cost in ["15", "31", "+31", "$31", ""] {
            Hash::parse(&hash(cost)).unwrap_err();
        }
    }
}
