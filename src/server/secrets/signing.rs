//! Signs the tokens of workloads, and authenticates what a server gets back from elsewhere. The keys
//! come from a root key, so they are rotated with it and every server has them.

use hkdf::Hkdf;
use ring::hmac;
use ring::rand::SystemRandom;
use ring::rsa::PublicKeyComponents;
use ring::signature::{
    ED25519, Ed25519KeyPair, KeyPair, RSA_PKCS1_2048_8192_SHA256, RSA_PKCS1_SHA256, RsaKeyPair,
    UnparsedPublicKey,
};
use sha2::Sha256;

use tumen_model::acl::identity::{KeyAlgorithm, PublicKey};
use tumen_model::cluster::root_key::RootKey;

/// Separates this use of a root key from the encryption of variables.
const PURPOSE: &[u8] = b"tumen workload identities v1";

/// The same for messages that only servers verify.
const MESSAGES: &[u8] = b"tumen messages to itself v1";

/// The same for the authority of the service mesh.
const MESH: &[u8] = b"tumen service mesh v1";

fn derived(key: &RootKey, purpose: &[u8]) -> [u8; 32] {
    let mut derived = [0; 32];
    Hkdf::<Sha256>::new(None, &key.secret)
        .expand(purpose, &mut derived)
        .expect("HKDF gives up to 8160 bytes");
    derived
}

/// The seed of the authority for the certificates of the service mesh.
pub(crate) fn mesh_seed(key: &RootKey) -> [u8; 32] {
    derived(key, MESH)
}

/// A code for a message that only this cluster can compute.
pub(crate) fn authenticate(key: &RootKey, message: &[u8]) -> [u8; 32] {
    let key = hmac::Key::new(hmac::HMAC_SHA256, &derived(key, MESSAGES));
    let code = hmac::sign(&key, message);
    code.as_ref().try_into().expect("codes have 32 bytes")
}

/// The names of the signatures in tokens.
const RSA: &str = "RS256";
const EDWARDS: &str = "EdDSA";

/// The private key of a root key.
enum SigningKey {
    Rsa(Box<RsaKeyPair>),
    Ed25519(Ed25519KeyPair),
}

impl SigningKey {
    fn of(key: &RootKey) -> Self {
        // One that is damaged has no signatures that others could verify.
        if let Ok(pair) = RsaKeyPair::from_pkcs8(&key.rsa) {
            return Self::Rsa(Box::new(pair));
        }
        let pair = Ed25519KeyPair::from_seed_unchecked(&derived(key, PURPOSE));
        Self::Ed25519(pair.expect("every seed of 32 bytes is a key"))
    }
}

/// The name of the signatures by a root key, as tokens have it.
pub(crate) fn algorithm(key: &RootKey) -> &'static str {
    match SigningKey::of(key) {
        SigningKey::Rsa(_) => RSA,
        SigningKey::Ed25519(_) => EDWARDS,
    }
}

/// What verifies the signatures by this root key.
pub(crate) fn public_key(key: &RootKey) -> PublicKey {
    let algorithm = match SigningKey::of(key) {
        SigningKey::Rsa(pair) => {
            let public = PublicKeyComponents::<Vec<u8>>::from(pair.public());
            KeyAlgorithm::Rsa {
                modulus: public.n,
                exponent: public.e,
            }
        }
        SigningKey::Ed25519(pair) => {
            let bytes = pair.public_key().as_ref().try_into();
            KeyAlgorithm::Ed25519(bytes.expect("public keys have 32 bytes"))
        }
    };
    PublicKey {
        id: key.id,
        algorithm,
    }
}

pub(crate) fn sign(key: &RootKey, message: &[u8]) -> Vec<u8> {
    match SigningKey::of(key) {
        SigningKey::Rsa(pair) => {
            let mut signature = vec![0; pair.public().modulus_len()];
            // The random numbers only blind the calculation: the signature is always the same.
            pair.sign(
                &RSA_PKCS1_SHA256,
                &SystemRandom::new(),
                message,
                &mut signature,
            )
            .expect("the signature has the length of the modulus");
            signature
        }
        SigningKey::Ed25519(pair) => pair.sign(message).as_ref().to_vec(),
    }
}

/// Whether this root key has signed the message, with the [`algorithm`] of this name.
pub(crate) fn verify(key: &RootKey, algorithm: &str, message: &[u8], signature: &[u8]) -> bool {
    let verified = match (SigningKey::of(key), algorithm) {
        (SigningKey::Rsa(pair), RSA) => {
            let public = UnparsedPublicKey::new(&RSA_PKCS1_2048_8192_SHA256, pair.public());
            public.verify(message, signature)
        }
        (SigningKey::Ed25519(pair), EDWARDS) => {
            UnparsedPublicKey::new(&ED25519, pair.public_key()).verify(message, signature)
        }
        _ => return false,
    };
    verified.is_ok()
}
