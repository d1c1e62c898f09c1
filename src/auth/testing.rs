//! Signed tokens for tests.

#![allow(clippy::unwrap_used, reason = "a test that panics fails")]

use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use ring::rand::SystemRandom;
use ring::signature::{
    ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P384_SHA384_FIXED_SIGNING, EcdsaKeyPair,
    EcdsaSigningAlgorithm, Ed25519KeyPair, KeyPair,
};
use serde_json::{Value, json};

/// Signs tokens with one key.
pub struct Issuer {
    key_id: String,
    key: Key,
}

enum Key {
    Ed25519(Ed25519KeyPair),
    P256(EcdsaKeyPair),
    P384(EcdsaKeyPair),
}

impl Issuer {
    /// Its key has the id `k<seed>`.
    pub fn ed25519(seed: u8) -> Self {
        let key = Ed25519KeyPair::from_seed_unchecked(&[seed; 32]);
        Self {
            key_id: format!("k{seed}"),
            key: Key::Ed25519(key.unwrap()),
        }
    }

    pub fn p256() -> Self {
        Self::ecdsa(&ECDSA_P256_SHA256_FIXED_SIGNING, Key::P256)
    }

    pub fn p384() -> Self {
        Self::ecdsa(&ECDSA_P384_SHA384_FIXED_SIGNING, Key::P384)
    }

    fn ecdsa(algorithm: &'static EcdsaSigningAlgorithm, key: fn(EcdsaKeyPair) -> Key) -> Self {
        let random = SystemRandom::new();
        let new = EcdsaKeyPair::generate_pkcs8(algorithm, &random).unwrap();
        let pair = EcdsaKeyPair::from_pkcs8(algorithm, new.as_ref(), &random);
        Self {
            key_id: "ec".to_string(),
            key: key(pair.unwrap()),
        }
    }

    pub fn token(&self, claims: &Value) -> String {
        let algorithm = match self.key {
            Key::Ed25519(_) => "EdDSA",
            Key::P256(_) => "ES256",
            Key::P384(_) => "ES384",
        };
        self.token_with(&json!({"alg": algorithm, "kid": self.key_id}), claims)
    }

    pub fn token_with(&self, header: &Value, claims: &Value) -> String {
        let part = |json: &Value| BASE64_URL_SAFE_NO_PAD.encode(json.to_string());
        let message = format!("{}.{}", part(header), part(claims));
        let bytes = message.as_bytes();
        let signature = match &self.key {
            Key::Ed25519(key) => key.sign(bytes).as_ref().to_vec(),
            Key::P256(key) | Key::P384(key) => {
                let signature = key.sign(&SystemRandom::new(), bytes).unwrap();
                signature.as_ref().to_vec()
            }
        };
        format!("{message}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature))
    }

    /// The public key as a JSON Web Key Set.
    pub fn jwks(&self) -> Value {
        let text = |bytes: &[u8]| BASE64_URL_SAFE_NO_PAD.encode(bytes);
        let point = |key: &EcdsaKeyPair, crv: &str| {
            let point = &key.public_key().as_ref()[1..];
            let (x, y) = point.split_at(point.len() / 2);
            json!({"kty": "EC", "crv": crv, "kid": self.key_id, "x": text(x), "y": text(y)})
        };
        let key = match &self.key {
            Key::Ed25519(key) => {
                let x = text(key.public_key().as_ref());
                json!({"kty": "OKP", "crv": "Ed25519", "kid": self.key_id, "x": x})
            }
            Key::P256(key) => point(key, "P-256"),
            Key::P384(key) => point(key, "P-384"),
        };
        json!({ "keys": [key] })
    }

    /// The public key of Ed25519 in PEM format.
    pub fn pem(&self) -> String {
        let Key::Ed25519(key) = &self.key else {
            panic!("only for Ed25519");
        };
        let head = [0x30, 0x2a, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 3, 0x21, 0];
        let der = [&head, key.public_key().as_ref()].concat();
        let text = BASE64_STANDARD.encode(der);
        format!("-----BEGIN PUBLIC KEY-----\n{text}\n-----END PUBLIC KEY-----\n")
    }
}
