//! The keys that encrypt the gossip: AES-GCM with keys of 16, 24 or 32 bytes.
//!
//! The primary key encrypts; every key of the ring decrypts. A sealed text is `key id 1 | nonce 12
//! | ciphertext | tag 16`; what precedes it on the wire is authenticated as well (`aad`). A nonce
//! consists of eight random bytes, drawn at the agent's start, and a counter, so that none repeats
//! however many agents share a key.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use aes_gcm::aead::{AeadInPlace, KeyInit, consts::U12};
use aes_gcm::aes::{Aes128, Aes192, Aes256};
use aes_gcm::{AesGcm, Nonce, Tag};
use base64::{Engine, prelude::BASE64_STANDARD};
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use tokio::time::Instant;

use tumen_env::Entropy;

/// How much longer the sealed text is: key id, nonce and tag.
pub(super) const SEAL: usize = 1 + NONCE + TAG;
const NONCE: usize = 12;
const TAG: usize = 16;

/// The maximum number of keys in a keyring.
const KEYS_MAX: usize = 16;

/// The shortest time between two warnings about traffic that cannot be decrypted.
const WARN_INTERVAL: Duration = Duration::from_secs(60);

/// Why an operation on the keyring failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    #[error("the key is not base64: {0}")]
    Base64(String),
    #[error("a key must have 16, 24 or 32 bytes, but this one has {0}")]
    Length(usize),
    #[error("the gossip is not encrypted: set `encrypt` in every agent's server block first")]
    NotEncrypted,
    #[error("the key is not in the keyring: install it first")]
    NotInstalled,
    #[error("the key is in use: use another one first")]
    InUse,
    #[error("the keyring holds {KEYS_MAX} keys already: remove one first")]
    Full,
}

/// One key.
#[derive(Clone)]
pub struct Key {
    bytes: Vec<u8>,
    cipher: Arc<Cipher>,
}

enum Cipher {
    Aes128(AesGcm<Aes128, U12>),
    Aes192(AesGcm<Aes192, U12>),
    Aes256(AesGcm<Aes256, U12>),
}

impl Key {
    /// Parses a key in the format of `encrypt`.
    pub fn parse(text: &str) -> Result<Self, KeyError> {
        let bytes = BASE64_STANDARD
            .decode(text.trim())
            .map_err(|e| KeyError::Base64(e.to_string()))?;
        Self::new(bytes)
    }

    pub fn new(bytes: Vec<u8>) -> Result<Self, KeyError> {
        let length = |_| KeyError::Length(bytes.len());
        let cipher = match bytes.len() {
            16 => Cipher::Aes128(AesGcm::new_from_slice(&bytes).map_err(length)?),
            24 => Cipher::Aes192(AesGcm::new_from_slice(&bytes).map_err(length)?),
            32 => Cipher::Aes256(AesGcm::new_from_slice(&bytes).map_err(length)?),
            other => return Err(KeyError::Length(other)),
        };
        Ok(Self {
            bytes,
            cipher: Arc::new(cipher),
        })
    }

    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The key in the format of `encrypt`.
    pub fn text(&self) -> String {
        BASE64_STANDARD.encode(&self.bytes)
    }

    /// Identifies the key in sealed text, without revealing anything about it.
    fn id(&self) -> u8 {
        Sha256::digest(&self.bytes)[0]
    }

    fn encrypt(&self, nonce: &[u8; NONCE], aad: &[u8], text: &mut [u8]) -> Option<Tag> {
        let nonce = Nonce::from_slice(nonce);
        match &*self.cipher {
            Cipher::Aes128(c) => c.encrypt_in_place_detached(nonce, aad, text),
            Cipher::Aes192(c) => c.encrypt_in_place_detached(nonce, aad, text),
            Cipher::Aes256(c) => c.encrypt_in_place_detached(nonce, aad, text),
        }
        .ok()
    }

    fn decrypt(&self, nonce: &[u8], aad: &[u8], text: &mut [u8], tag: &[u8]) -> bool {
        let (nonce, tag) = (Nonce::from_slice(nonce), Tag::from_slice(tag));
        match &*self.cipher {
            Cipher::Aes128(c) => c.decrypt_in_place_detached(nonce, aad, text, tag),
            Cipher::Aes192(c) => c.decrypt_in_place_detached(nonce, aad, text, tag),
            Cipher::Aes256(c) => c.decrypt_in_place_detached(nonce, aad, text, tag),
        }
        .is_ok()
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        self.bytes == other.bytes
    }
}

impl Eq for Key {}

impl std::fmt::Debug for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Key({} bytes)", self.bytes.len())
    }
}

/// What a member with keys does without them, while a running cluster begins to encrypt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PlainGossip {
    /// It is refused.
    #[default]
    Refused,
    /// It is accepted from others.
    Accepted,
    /// It is accepted and sent: others may have no key yet.
    Sent,
}

/// A shared set of keys. Without a key, nothing is encrypted.
#[derive(Clone)]
pub struct Keyring {
    inner: Arc<Mutex<Inner>>,
}

struct Inner {
    /// The first one is the primary key.
    keys: Vec<Key>,
    plain: PlainGossip,
    entropy: Arc<dyn Entropy>,
    prefix: [u8; 8],
    counter: u32,
    warned_at: Option<Instant>,
}

impl Keyring {
    /// A ring of `keys`, the first of which is the primary one.
    pub fn new(keys: Vec<Key>, entropy: Arc<dyn Entropy>) -> Self {
        let mut prefix = [0; 8];
        entropy.fill(&mut prefix);
        let inner = Inner {
            keys,
            plain: PlainGossip::default(),
            entropy,
            prefix,
            counter: 0,
            warned_at: None,
        };
        Self {
            inner: Arc::new(Mutex::new(inner)),
        }
    }

    /// All keys, the primary one first.
    pub fn keys(&self) -> Vec<Key> {
        self.inner.lock().keys.clone()
    }

    /// Whether this member encrypts what it sends.
    pub fn encrypts(&self) -> bool {
        let inner = self.inner.lock();
        !inner.keys.is_empty() && inner.plain != PlainGossip::Sent
    }

    /// What happens without encryption.
    pub fn plain(&self) -> PlainGossip {
        self.inner.lock().plain
    }

    /// Sets what happens without encryption, if there are keys.
    pub fn set_plain(&self, plain: PlainGossip) {
        self.inner.lock().plain = plain;
    }

    /// Whether text is accepted that is encrypted, or not.
    pub(super) fn accepts(&self, encrypted: bool) -> bool {
        let inner = self.inner.lock();
        if inner.keys.is_empty() {
            !encrypted
        } else {
            encrypted || inner.plain != PlainGossip::Refused
        }
    }

    /// Adds a key for decryption.
    pub fn install(&self, key: Key) -> Result<(), KeyError> {
        let mut inner = self.inner.lock();
        if inner.keys.is_empty() {
            return Err(KeyError::NotEncrypted);
        }
        if inner.keys.contains(&key) {
            return Ok(());
        }
        if inner.keys.len() >= KEYS_MAX {
            return Err(KeyError::Full);
        }
        inner.keys.push(key);
        Ok(())
    }

    /// Makes an installed key the primary one.
    pub fn use_key(&self, key: &Key) -> Result<(), KeyError> {
        let mut inner = self.inner.lock();
        if inner.keys.is_empty() {
            return Err(KeyError::NotEncrypted);
        }
        let at = inner.keys.iter().position(|k| k == key);
        let key = inner.keys.remove(at.ok_or(KeyError::NotInstalled)?);
        inner.keys.insert(0, key);
        Ok(())
    }

    /// Removes a key other than the primary one. Removing a key that is not installed succeeds.
    pub fn remove(&self, key: &Key) -> Result<(), KeyError> {
        let mut inner = self.inner.lock();
        match inner.keys.iter().position(|k| k == key) {
            _ if inner.keys.is_empty() => Err(KeyError::NotEncrypted),
            Some(0) => Err(KeyError::InUse),
            Some(at) => {
                inner.keys.remove(at);
                Ok(())
            }
            None => Ok(()),
        }
    }

    /// Replaces all keys; the first one encrypts.
    pub fn replace(&self, keys: Vec<Key>) {
        self.inner.lock().keys = keys;
    }

    /// Encrypts `text` and authenticates it together with `aad`; `None` if nothing is encrypted.
    pub(super) fn seal(&self, aad: &[u8], text: &[u8]) -> Option<Vec<u8>> {
        let mut inner = self.inner.lock();
        if inner.plain == PlainGossip::Sent {
            return None;
        }
        let nonce = inner.nonce();
        let key = inner.keys.first()?;
        let mut sealed = Vec::with_capacity(SEAL + text.len());
        sealed.push(key.id());
        sealed.extend(nonce);
        sealed.extend(text);
        let tag = key.encrypt(&nonce, aad, &mut sealed[1 + NONCE..])?;
        sealed.extend(tag);
        Some(sealed)
    }

    /// Decrypts what was sealed with one of our keys and the same `aad`.
    pub(super) fn open(&self, aad: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        let (id, rest) = sealed.split_first()?;
        let (nonce, rest) = rest.split_at_checked(NONCE)?;
        let (text, tag) = rest.split_at_checked(rest.len().checked_sub(TAG)?)?;
        let inner = self.inner.lock();
        let mut candidates = inner.keys.iter().filter(|key| key.id() == *id);
        candidates.find_map(|key| {
            let mut text = text.to_vec();
            key.decrypt(nonce, aad, &mut text, tag).then_some(text)
        })
    }

    /// Warns, at most once a minute, about an agent whose traffic cannot be decrypted.
    pub(super) fn warn_undecryptable(&self, from: SocketAddr, now: Instant) {
        let mut inner = self.inner.lock();
        let recently = |at: Instant| now.saturating_duration_since(at) < WARN_INTERVAL;
        if inner.warned_at.is_some_and(recently) {
            return;
        }
        inner.warned_at = Some(now);
        let encrypted = !inner.keys.is_empty();
        tracing::warn!(
            target: "gossip", %from, encrypted_here = encrypted,
            "ignored gossip from an agent with another `encrypt` key (logged once a minute)"
        );
    }
}

impl Inner {
    fn nonce(&mut self) -> [u8; NONCE] {
        if self.counter == u32::MAX {
            self.counter = 0;
            self.entropy.fill(&mut self.prefix);
        }
        self.counter += 1;
        let mut nonce = [0; NONCE];
        nonce[..8].copy_from_slice(&self.prefix);
        nonce[8..].copy_from_slice(&self.counter.to_le_bytes());
        nonce
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tumen_env::Env;

    fn key(length: usize, fill: u8) -> Key {
        Key::new(vec![fill; length]).unwrap()
    }

    fn ring(keys: Vec<Key>) -> Keyring {
        Keyring::new(keys, Env::sim(1).entropy)
    }

    #[test]
    fn only_the_same_key_decrypts() {
        for length in [16, 24, 32] {
            let ours = ring(vec![key(length, 1)]);
            let sealed = ours.seal(b"head", b"text").unwrap();
            assert_eq!(sealed.len(), SEAL + 4);
            assert_eq!(ours.open(b"head", &sealed).unwrap(), b"text");
            assert_ne!(
                sealed,
                ours.seal(b"head", b"text").unwrap(),
                "a nonce repeats"
            );
            assert_eq!(ours.open(b"heat", &sealed), None);
            assert_eq!(ring(vec![key(length, 2)]).open(b"head", &sealed), None);
            assert_eq!(ring(Vec::new()).open(b"head", &sealed), None);
            for at in 0..sealed.len() {
                let mut broken = sealed.clone();
                broken[at] ^= 1;
                assert_eq!(ours.open(b"head", &broken), None, "byte {at}");
                assert_eq!(ours.open(b"head", &sealed[..at]), None, "{at} bytes");
            }
        }
        assert_eq!(ring(Vec::new()).seal(b"", b"text"), None);
    }

    #[test]
    fn a_key_is_rotated_in_three_steps() {
        let (old, new) = (key(16, 1), key(32, 2));
        let (one, two) = (ring(vec![old.clone()]), ring(vec![old.clone()]));
        let delivered = |from: &Keyring, to: &Keyring| {
            let sealed = from.seal(b"", b"x").unwrap();
            to.open(b"", &sealed).is_some()
        };
        assert_eq!(one.use_key(&new), Err(KeyError::NotInstalled));
        one.install(new.clone()).unwrap();
        two.install(new.clone()).unwrap();
        one.use_key(&new).unwrap();
        assert!(delivered(&one, &two) && delivered(&two, &one));
        assert_eq!(one.remove(&new), Err(KeyError::InUse));
        two.use_key(&new).unwrap();
        one.remove(&old).unwrap();
        one.remove(&old).unwrap();
        assert!(delivered(&two, &one));
        assert_eq!(one.keys(), [new]);
        assert_eq!(ring(Vec::new()).install(old), Err(KeyError::NotEncrypted));
    }

    #[test]
    fn members_begin_to_encrypt_one_after_the_other() {
        let with = |plain| {
            let ring = ring(vec![key(16, 1)]);
            ring.set_plain(plain);
            ring
        };
        // Neighbours in this list understand each other in both directions.
        let steps = [
            ring(Vec::new()),
            with(PlainGossip::Sent),
            with(PlainGossip::Accepted),
            with(PlainGossip::Refused),
        ];
        for pair in steps.windows(2) {
            for (from, to) in [(&pair[0], &pair[1]), (&pair[1], &pair[0])] {
                assert!(to.accepts(from.encrypts()));
                assert_eq!(from.seal(b"", b"x").is_some(), from.encrypts());
            }
        }
        assert!(!steps[3].accepts(steps[1].encrypts()));
    }

    #[test]
    fn a_key_has_one_of_three_lengths() {
        let fails = |text: &str| Key::parse(text).unwrap_err().to_string();
        assert!(fails("abc").starts_with("the key is not base64"));
        assert_eq!(
            fails("AAAA"),
            "a key must have 16, 24 or 32 bytes, but this one has 3"
        );
        let text = "MoSbiodG1DObCdjPvHXLdpao68/7vXz50y5g0M4TBmM=";
        assert_eq!(Key::parse(text).unwrap().text(), text);
    }
}
