//! A cryptographically secure random number generator, seeded by the operating system.

use rand::RngCore;
use ring::signature::RsaKeyPair;
use rsa::RsaPrivateKey;
use rsa::pkcs8::EncodePrivateKey;
use rsa::rand_core::OsRng;

use crate::Entropy;

#[derive(Debug, Clone, Copy)]
pub struct RealEntropy;

impl Entropy for RealEntropy {
    fn fill(&self, bytes: &mut [u8]) {
        rand::rng().fill_bytes(bytes);
    }

    fn rsa_key(&self) -> Vec<u8> {
        loop {
            let key = RsaPrivateKey::new(&mut OsRng, 2048).ok();
            let key = key.and_then(|key| key.to_pkcs8_der().ok());
            // `ring`, which signs with it, is strict about its numbers.
            if let Some(key) = key.filter(|key| RsaKeyPair::from_pkcs8(key.as_bytes()).is_ok()) {
                return key.as_bytes().to_vec();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ring_signs_with_a_new_rsa_key() {
        let pair = RsaKeyPair::from_pkcs8(&RealEntropy.rsa_key()).unwrap();
        assert_eq!(pair.public().modulus_len(), 256);
    }
}
