//! Encrypts the items of variables: AES-256-GCM, `nonce 12 | ciphertext | tag 16`.
//!
//! Namespace and path are authenticated too, so encrypted items cannot be moved to another
//! variable. Nonces are random: a key is replaced long before one is likely to repeat.

use aes_gcm::aead::{AeadInPlace, KeyInit};
use aes_gcm::{Aes256Gcm, Nonce, Tag};

use tumen_env::Entropy;
use tumen_model::cluster::root_key::RootKey;
use tumen_model::variable::{Items, SealedItems};
use tumen_model::{Level, Namespace};

const NONCE: usize = 12;
const TAG: usize = 16;

/// The variable that items belong to.
#[derive(Clone, Copy)]
pub(crate) struct Owner<'a> {
    pub namespace: &'a Namespace,
    pub path: &'a str,
}

impl Owner<'_> {
    fn authenticated(&self) -> Vec<u8> {
        format!("{}\0{}", self.namespace, self.path).into_bytes()
    }
}

/// Encrypts the items of a variable.
pub(crate) fn seal(
    key: &RootKey,
    entropy: &dyn Entropy,
    owner: Owner<'_>,
    items: &Items,
) -> SealedItems {
    let mut nonce = [0; NONCE];
    entropy.fill(&mut nonce);
    let mut bytes = nonce.to_vec();
    let plain = Level::OLDEST.encode(items);
    bytes.extend(plain.expect("a map of strings always encodes"));
    let tag = Aes256Gcm::new(&key.secret.into())
        .encrypt_in_place_detached(
            Nonce::from_slice(&nonce),
            &owner.authenticated(),
            &mut bytes[NONCE..],
        )
        .expect("items are much smaller than the limit of AES-GCM");
    bytes.extend(tag);
    SealedItems {
        key: key.id,
        bytes: bytes.into(),
    }
}

/// Decrypts the items of a variable; `None` if they were changed or belong to another one.
pub(crate) fn open(key: &RootKey, owner: Owner<'_>, sealed: &SealedItems) -> Option<Items> {
    let (nonce, rest) = sealed.bytes.split_at_checked(NONCE)?;
    let (text, tag) = rest.split_at_checked(rest.len().checked_sub(TAG)?)?;
    let mut text = text.to_vec();
    Aes256Gcm::new(&key.secret.into())
        .decrypt_in_place_detached(
            Nonce::from_slice(nonce),
            &owner.authenticated(),
            &mut text,
            Tag::from_slice(tag),
        )
        .ok()?;
    Level::OLDEST.decode(&text).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tumen_env::Env;

    #[test]
    fn items_can_be_read_only_with_their_key_and_at_their_path() {
        let entropy = Env::sim(1).entropy;
        let key = |n: u8| RootKey {
            id: uuid::Uuid::from_u128(n.into()),
            secret: [n; 32],
            rsa: Vec::new(),
        };
        let namespace = Namespace::default();
        let owner = |path| Owner {
            namespace: &namespace,
            path,
        };
        let items = Items([("password".to_string(), "s3cret".to_string())].into());
        let sealed = seal(&key(1), &*entropy, owner("app/db"), &items);
        assert_eq!(open(&key(1), owner("app/db"), &sealed), Some(items.clone()));
        assert_eq!(open(&key(1), owner("app/dc"), &sealed), None);
        assert_eq!(open(&key(2), owner("app/db"), &sealed), None);
        let shown = |bytes: &[u8]| String::from_utf8_lossy(bytes).contains("s3cret");
        assert!(!shown(&sealed.bytes));
        let again = seal(&key(1), &*entropy, owner("app/db"), &items);
        assert_ne!(again, sealed, "a nonce repeats");
        let short = SealedItems {
            bytes: sealed.bytes.slice(..20),
            ..sealed
        };
        assert_eq!(open(&key(1), owner("app/db"), &short), None);
    }
}
